//! Tracks and retries the proposals of local clients, without ever applying one twice.
//!
//! ```text
//!           to the leader of term t
//!   unsent -----------------------> proposed @t ---- its entry reaches the store ---> done
//!     ^                               |  |  |
//!     +--- an entry of a later term --+  |  +--- a snapshot replaces entries ---+
//!     +--- the leader of t returns it ---+                                      v
//!                                                             outcome unknown: times out
//! ```
//! A leader can crash before it has received or replicated a command. The store receives all
//! committed entries in order, terms in a log never decrease, and only the leader of term `t`
//! accepts what was proposed in term `t`. So if an entry of a later term arrives first, the command
//! can never commit, and is proposed again in the current term. A write thus survives a leader
//! change (KV-38). Difference from etcd: there, it times out.
//!
//! A forward can also be lost without a leader change, if a connection closes or an inbox is full.
//! Resending is safe, because the leader admits each ID once. The leader may just be overloaded, so
//! resends back off and share a small bandwidth budget. A command larger than [`MAX_RESEND_BYTES`]
//! is sent only once. Nothing is resent while the link to the leader is congested, because the
//! command or its entry is then probably still in transit.
//!
//! A new leader alone does not justify a retry, because it may have the old entry and commit it.
//! Neither does a snapshot, which does not reveal the commands that it covers.

use bytes::Bytes;

use super::{Member, Output, RETRY_INTERVAL};
use crate::entry::Entry;
use crate::raft::{self, Custom};
use crate::request::{Request, changes_members, requester_of};
use crate::snap::SnapshotTask;
use crate::types::{Term, Ticks};

/// The interval between scans for forwards to resend.
const RESEND_INTERVAL: Ticks = Ticks::from_millis(100);

/// The bytes added to the resend budget at each scan.
const RESEND_BYTES: usize = 64 << 10;
/// The maximum resend budget.
const MAX_RESEND_BYTES: usize = 2 << 20;

/// A token bucket that limits resent forwards.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ResendBudget {
    next_scan: Ticks,
    bytes: usize,
    /// Whether the link to the leader was reported as congested for the next tick.
    pub is_congested: bool,
}

/// A request that awaits its response.
#[derive(Clone, Debug)]
pub(crate) struct Pending {
    /// The term in which the command was proposed, or `None` if it is certainly in no log.
    pub proposed: Option<Term>,
    /// The command, for as long as it can be retried safely.
    command: Option<Bytes>,
    /// When the command was last sent.
    sent_at: Ticks,
    backoff: Ticks,
    /// The number of leader changes that this member had seen when the request arrived.
    pub leader_changes: u64,
    /// Whether the request is queued for ReadIndex.
    pub is_read: bool,
    /// The bytes of its command.
    pub bytes: u64,
}

impl Pending {
    /// Creates the state for a new request.
    pub(crate) fn new(leader_changes: u64, request: &Request) -> Self {
        let is_read = matches!(request, Request::Read | Request::CatchUp);
        let bytes = if let Request::Propose(command) = request { command.len() as u64 } else { 0 };
        let (sent_at, backoff) = (Ticks(0), RETRY_INTERVAL);
        Self { proposed: None, command: None, sent_at, backoff, leader_changes, is_read, bytes }
    }

    /// Marks the command as not proposed, once it is certain never to commit.
    pub(crate) fn withdraw(&mut self) {
        (self.proposed, self.command) = (None, None);
    }

    /// Records that the command was sent to the leader of `term`.
    fn propose(&mut self, term: Term, command: Bytes, now: Ticks) {
        (self.proposed, self.command) = (Some(term), Some(command));
        (self.sent_at, self.backoff) = (now, RETRY_INTERVAL);
    }

    /// Returns the command if a resend is due and fits the budget, and doubles the backoff.
    fn take_resend(&mut self, now: Ticks, budget: &mut usize) -> Option<Bytes> {
        if now.0 < self.sent_at.0 + self.backoff.0 {
            return None;
        }
        let command = self.command.clone()?;
        *budget = budget.checked_sub(command.len())?;
        (self.sent_at, self.backoff) = (now, Ticks(2 * self.backoff.0));
        Some(command)
    }

    fn was_proposed_before(&self, term: Term) -> bool {
        self.proposed.is_some_and(|proposed| proposed < term)
    }
}

impl Member {
    /// Proposes or forwards the queued commands, if a leader can accept them.
    pub(super) fn send_unsent(&mut self) {
        let term = self.raft.node().current_term();
        let must_wait = self.raft.node().is_transferring() || term <= self.ended_term;
        let Some(leader) = self.raft.node().leader_id().filter(|_| !must_wait) else { return };
        while let Some((n, command)) = self.unsent.pop_first() {
            let Some(pending) = self.pending.get_mut(n) else { continue };
            pending.propose(term, command.clone(), self.now);
            if leader == self.raft.node().id() {
                self.append(command);
            } else {
                self.raft.send_custom(leader, Custom::Forward { command });
            }
        }
    }

    /// Resends forwards that may have been lost.
    pub(super) fn resend_forwards(&mut self) {
        let (now, term) = (self.now, self.raft.node().current_term());
        let Some(leader) =
            self.raft.node().leader_id().filter(|leader| *leader != self.raft.node().id())
        else {
            return;
        };
        if !self.raft.is_hard_state_durable() {
            // The forwards of this term are still in the outbox, so their backoff has not begun.
            for (_, pending) in self.pending.iter_mut() {
                pending.sent_at = now;
            }
        }
        if core::mem::take(&mut self.resends.is_congested) {
            self.resends.next_scan = Ticks(now.0 + RETRY_INTERVAL.0);
        }
        if now < self.resends.next_scan {
            return;
        }
        self.resends.next_scan = Ticks(now.0 + RESEND_INTERVAL.0);
        let budget = &mut self.resends.bytes;
        *budget = (*budget + RESEND_BYTES).min(MAX_RESEND_BYTES);
        for (_, pending) in self.pending.iter_mut().filter(|(_, it)| it.proposed == Some(term)) {
            if let Some(command) = pending.take_resend(now, budget) {
                self.raft.send_custom(leader, Custom::Forward { command });
            }
        }
    }

    /// Updates pending proposals from the entries and snapshots passed to the store. Returns
    /// whether any were requeued.
    pub(super) fn track_committed(&mut self, outputs: &[Output]) -> bool {
        let unsent_before = self.unsent.len();
        for output in outputs {
            match output {
                Output::Raft(raft::Output::Apply(entries)) => {
                    entries.iter().for_each(|entry| self.on_committed(entry));
                }
                Output::Raft(raft::Output::Snapshot(SnapshotTask::Install(snapshot))) => {
                    self.disable_retries(snapshot.term);
                }
                Output::Raft(
                    raft::Output::Persist(_) | raft::Output::Send(_) | raft::Output::Snapshot(_),
                )
                | Output::Readable(_)
                | Output::Lease(..)
                | Output::Reply(..)
                | Output::Moved(_) => {}
            }
        }
        self.unsent.len() > unsent_before
    }

    /// Drops the request of a committed entry, to which the store responds. Membership changes stay
    /// pending: a removal completes only when the member stops being a voter, and may time out
    /// first.
    fn on_committed(&mut self, entry: &Entry) {
        if entry.term > self.delivered_term {
            self.delivered_term = entry.term;
            self.propose_again(entry.term);
        }
        let own = requester_of(&entry.command)
            .filter(|id| (id.member, id.boot) == (self.raft.node().id(), self.boot));
        let Some(id) = own else { return };
        if !changes_members(&entry.command) {
            self.pending.remove(id.n);
        } else if let Some(pending) = self.pending.get_mut(id.n) {
            pending.command = None;
        }
    }

    /// Requeues the commands proposed before `term`. An entry of `term` is committed, so they never
    /// will be.
    fn propose_again(&mut self, term: Term) {
        for (n, pending) in self.pending.iter_mut() {
            if pending.was_proposed_before(term)
                && let Some(command) = pending.command.take()
            {
                pending.withdraw();
                self.unsent.insert(n, command);
            }
        }
    }

    /// Disables retries of commands proposed in or before `term`, because a snapshot that ends in
    /// that term may include them.
    fn disable_retries(&mut self, term: Term) {
        for (_, pending) in self.pending.iter_mut() {
            if pending.was_proposed_before(term.next()) {
                pending.command = None;
            }
        }
    }
}
