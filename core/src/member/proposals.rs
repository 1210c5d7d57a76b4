//! Commands of this member's clients, until it is known what became of them (invariant M1).
//!
//! ```text
//!             leader of term t
//!   waits ------------------------> proposed @t ---- its entry is handed to the store ---> answered
//!     ^                               |  |  |
//!     +--- an entry of a later term --+  |  +--- a snapshot in the place of entries ---+
//!     +--- the leader of t returns it ---+                                            v
//!                                                                unknown, until its time is over
//! ```
//! A leader may crash before anybody else has the command in its log, or without ever having got it. But
//! the store is handed all that is committed, in order, and terms never go down in a log (log L1). So when
//! an entry of a later term is handed over and the command was not among those before, it is in no log
//! that counts and never will be: only the leader of term `t` takes what was proposed in term `t`. The
//! command is then proposed again, in the term that this member has come to. So a write outlives its
//! leader (KV-38). **Departure**: in etcd it times out.
//!
//! A forward may also be lost while its leader goes on: a connection ends, or an inbox is full. The leader
//! gets it again, since it admits each id once. It may also be slow because it has much to take. So the pauses
//! become longer and longer, and all repetitions of a member share a small part of the connection. What is
//! larger than [`MOST_REPEATED`] is sent once.
//!
//! A new leader alone is no reason to propose anything again: it may hold the entry of the former one,
//! and commit it. Nor does a snapshot tell which commands led to it.
//!
//! Not here: how a command reaches another member, and what that returns (`forwards.rs`).

use bytes::Bytes;

use super::{ASK_AGAIN, Member, Output};
use crate::entry::Entry;
use crate::raft::{self, Message};
use crate::request::{Request, changes_members, requester_of};
use crate::types::{Term, Ticks};

/// How often a member looks for forwards that are without an answer.
const LOOK_AT_FORWARDS: Ticks = Ticks::from_millis(100);

/// How many bytes may be sent again for each such look,
const REPEATED: usize = 64 << 10;
/// and how many at once, if none were for a while.
const MOST_REPEATED: usize = 2 << 20;

/// What a member may send again, and when.
#[derive(Clone, Copy, Debug, Default)]
pub struct Repetitions {
    next_look: Ticks,
    room: usize,
}

/// A request that waits for its answer.
#[derive(Clone, Debug)]
pub struct Pending {
    /// The term in whose log its command may be; none if it is certainly in none.
    pub proposed: Option<Term>,
    /// That command, as long as the log can still show that it is not there.
    command: Option<Bytes>,
    /// When the leader got it last, and after which pause it gets it again.
    sent: Ticks,
    pause: Ticks,
    /// How many changes of leader this member had seen when the request came.
    pub changes: u64,
    /// Whether it waits among the reads.
    pub is_read: bool,
    /// The bytes of its command.
    pub bytes: u64,
}

impl Pending {
    /// One that has just come.
    pub fn new(changes: u64, request: &Request) -> Self {
        let is_read = matches!(request, Request::Read | Request::CatchUp);
        let bytes = if let Request::Propose(command) = request { command.len() as u64 } else { 0 };
        let (sent, pause) = (Ticks(0), ASK_AGAIN);
        Self { proposed: None, command: None, sent, pause, changes, is_read, bytes }
    }

    /// It is certainly in no log, and goes back to those that wait.
    pub fn withdraw(&mut self) {
        (self.proposed, self.command) = (None, None);
    }

    /// The leader of this term gets the command.
    fn propose(&mut self, term: Term, command: Bytes, now: Ticks) {
        (self.proposed, self.command) = (Some(term), Some(command));
        (self.sent, self.pause) = (now, ASK_AGAIN);
    }

    /// The command, if it is time to send it again and there is room. The next pause is twice as long.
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
    /// Proposes what waits, if there is a leader that takes it.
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

    /// Sends again what the leader may not have got.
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

    /// Learns from what the store is handed. Returns whether something is to be proposed again.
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

    /// The store answers the requests whose entries it was handed: they are no longer pending here. But
    /// the removal of a member is answered only when that counts no more, and may time out before.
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

    /// M1: no entry of a term before this one can still be committed, so what was proposed in one and
    /// has not come by then is proposed again.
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

    /// The store gets a snapshot that ends with an entry of this term. Whatever was proposed up to then
    /// may be in there, or not.
    fn lose_sight(&mut self, term: Term) {
        for (_, pending) in self.pending.iter_mut() {
            if pending.was_proposed_before(term.next()) {
                pending.command = None;
            }
        }
    }
}
