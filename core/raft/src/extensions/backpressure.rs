//! Bounds the memory of a follower whose state machine is slow or lost.
//!
//! Entries stay in memory until they are applied. A follower with too large a backlog therefore
//! ignores AppendEntries, as if the network had lost them, but still responds to heartbeats. Only
//! committed entries count as backlog, so it drains without help from other nodes. A follower that
//! has lost its state machine resumes once it has installed a snapshot.
//!
//! The driver can also pause a follower in the same way.

use alloc::vec::Vec;

use crate::{AppendEntries, Index, LogEntry, LogId, Node, Term};

/// Remembers enough of the ignored requests to resume without waiting for the leader to retry.
#[derive(Clone, Debug)]
pub(crate) struct Backpressure<E> {
    deferred: Option<Deferred<E>>,
    pub is_paused: bool,
}

/// The first ignored request of a term.
#[derive(Clone, Debug)]
struct Deferred<E> {
    term: Term,
    prev_log: LogId,
    entries: Vec<E>,
    /// The last entry of the most recent ignored request.
    latest: LogId,
}

impl<E: LogEntry> Backpressure<E> {
    pub(crate) fn new() -> Self {
        Self { deferred: None, is_paused: false }
    }

    pub(crate) fn has_deferred(&self) -> bool {
        self.deferred.is_some()
    }

    /// Takes a request that the follower has no capacity for.
    pub(crate) fn defer(&mut self, term: Term, request: AppendEntries<E>) {
        let AppendEntries { prev_log, entries, commit_only, .. } = request;
        if !commit_only {
            let latest = entries.last().map_or(prev_log, E::id);
            self.deferred.take_if(|deferred| deferred.term < term);
            self.deferred.get_or_insert(Deferred { term, prev_log, entries, latest }).latest =
                latest;
        }
    }

    /// Handles the deferred request as a delayed message. If later requests were dropped, rejects
    /// the most recent one, which makes the leader resend them immediately.
    pub(crate) fn resume<M>(&mut self, node: &mut Node<E, M>) {
        let Deferred { term, prev_log, entries, latest } =
            self.deferred.take().expect("a request is deferred");
        let Some(leader) = node.leader_id.filter(|_| term == node.current_term) else { return };
        let request = |prev_log, entries| AppendEntries {
            prev_log,
            entries,
            leader_commit: Index(0),
            commit_only: false,
        };
        node.handle_append_entries(leader, request(prev_log, entries));
        if !node.log.contains(latest) {
            node.handle_append_entries(leader, request(latest, Vec::new()));
        }
    }
}
