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
//! resends back off and share a small bandwidth budget. A command larger than [`MOST_REPEATED`] is
//! sent only once.
//!
//! A new leader alone does not justify a retry, because it may have the old entry and commit it.
//! Neither does a snapshot, which does not reveal the commands that it covers.

use bytes::Bytes;

use super::{ASK_AGAIN, Member, Output};
use crate::entry::Entry;
use crate::raft::{self, Message};
use crate::request::{Request, changes_members, requester_of};
use crate::types::{Term, Ticks};

/// The interval between scans for forwards to resend.
const LOOK_AT_FORWARDS: Ticks = Ticks::from_millis(100);

/// The bytes added to the resend budget at each scan.
const REPEATED: usize = 64 << 10;
/// The maximum resend budget.
const MOST_REPEATED: usize = 2 << 20;

/// A token bucket that limits resent forwards.
#[derive(Clone, Copy, Debug, Default)]
pub struct Repetitions {
    next_look: Ticks,
    room: usize,
}

/// A request that awaits its response.
#[derive(Clone, Debug)]
pub struct Pending {
    /// The term in which the command was proposed, or `None` if it is certainly in no log.
    pub proposed: Option<Term>,
    /// The command, for as long as it can be retried safely.
    command: Option<Bytes>,
    /// When the command was last sent.
    sent: Ticks,
    pause: Ticks,
    /// The number of leader changes that this member had seen when the request arrived.
    pub changes: u64,
    /// Whether the request is queued for ReadIndex.
    pub is_read: bool,
    /// The bytes of its command.
    pub bytes: u64,
}

impl Pending {
    /// Creates the state for a new request.
    pub fn new(changes: u64, request: &Request) -> Self {
        let is_read = matches!(request, Request::Read | Request::CatchUp);
        let bytes = if let Request::Propose(command) = request { command.len() as u64 } else { 0 };
        let (sent, pause) = (Ticks(0), ASK_AGAIN);
        Self { proposed: None, command: None, sent, pause, changes, is_read, bytes }
    }

    /// Marks the command as not proposed, once it is certain never to commit.
    pub fn withdraw(&mut self) {
        (self.proposed, self.command) = (None, None);
    }

    /// Records that the command was sent to the leader of `term`.
    fn propose(&mut self, term: Term, command: Bytes, now: Ticks) {
        (self.proposed, self.command) = (Some(term), Some(command));
        (self.sent, self.pause) = (now, ASK_AGAIN);
    }

    /// Returns the command if a resend is due and fits the budget, and doubles the backoff.
    fn repeat(&mut self, now: Ticks, room: &mut usize) -> Option<Bytes> {
        if now.0 < self.sent.0 + self.pause.0 {
            return None;
        }
        let command = self.command.clone()?;
        *room = room.checked_sub(command.len())?;
        (self.sent, self.pause) = (now, Ticks(2 * self.pause.0));
        Some(command)
    }

    fn was_proposed_before(&self, term: Term) -> bool {
        self.proposed.is_some_and(|proposed| proposed < term)
    }
}

impl Member {
    /// Proposes or forwards the queued commands, if a leader can accept them.
    pub(super) fn send_unsent(&mut self) {
        let term = self.raft.current_term();
        let waits = self.raft.is_transferring() || term <= self.ended_term;
        let Some(leader) = self.raft.leader_id().filter(|_| !waits) else { return };
        while let Some((n, command)) = self.unsent.pop_first() {
            let Some(pending) = self.pending.get_mut(n) else { continue };
            pending.propose(term, command.clone(), self.now);
            if leader == self.raft.id() {
                self.append(command);
            } else {
                self.raft.send_custom(leader, Message::Forward { command });
            }
        }
    }

    /// Resends forwards that may have been lost.
    pub(super) fn forward_again(&mut self) {
        let (now, term) = (self.now, self.raft.current_term());
        let Some(leader) = self.raft.leader_id().filter(|leader| *leader != self.raft.id()) else {
            return;
        };
        if now < self.repetitions.next_look {
            return;
        }
        self.repetitions.next_look = Ticks(now.0 + LOOK_AT_FORWARDS.0);
        let room = &mut self.repetitions.room;
        *room = (*room + REPEATED).min(MOST_REPEATED);
        for (_, pending) in self.pending.iter_mut().filter(|(_, it)| it.proposed == Some(term)) {
            if let Some(command) = pending.repeat(now, room) {
                self.raft.send_custom(leader, Message::Forward { command });
            }
        }
    }

    /// Updates pending proposals from the entries and snapshots passed to the store. Returns
    /// whether any were requeued.
    pub(super) fn learn_of_handed(&mut self, handed: &[Output]) -> bool {
        let waited = self.unsent.len();
        for output in handed {
            match output {
                Output::Raft(raft::Output::Apply(group)) => {
                    group.entries.iter().for_each(|entry| self.on_handed(entry));
                }
                Output::Raft(raft::Output::Install(snapshot)) => self.lose_sight(snapshot.term),
                Output::Raft(
                    raft::Output::Persist(_) | raft::Output::Send(_) | raft::Output::Snapshot(_),
                )
                | Output::Readable(_)
                | Output::Lease(..)
                | Output::Reply(..)
                | Output::Moved(_) => {}
            }
        }
        self.unsent.len() > waited
    }

    /// Drops the request of a committed entry, to which the store responds. Membership changes stay
    /// pending: a removal completes only when the member stops being a voter, and may time out
    /// first.
    fn on_handed(&mut self, entry: &Entry) {
        if entry.term > self.handed_term {
            self.handed_term = entry.term;
            self.propose_again(entry.term);
        }
        let own = requester_of(&entry.command)
            .filter(|id| (id.member, id.boot) == (self.raft.id(), self.boot));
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
    fn lose_sight(&mut self, term: Term) {
        for (_, pending) in self.pending.iter_mut() {
            if pending.was_proposed_before(term.next()) {
                pending.command = None;
            }
        }
    }
}
