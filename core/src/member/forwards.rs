//! Commands of one member's clients on their way into another member's log.
//!
//! ```text
//!   origin                        leader of term t
//!   Forward @t -----------------> admits each id once ----> log
//!                                 hands over: holds it -----> the hand-over fails: log
//!   waits for a term above t <--- Returned of t <------------ another member leads
//! ```
//! A command that is lost, or dropped because the leader is overloaded, stays without an answer: the
//! origin cannot know whether it reached a log, until the log itself shows it (`proposals.rs`). A
//! leader that has handed over knows earlier. It did not propose the commands that it held, and its
//! term is over. The same is true of a forward that arrives later, unless it had admitted a copy of
//! that before. So it returns both, and the origin forwards them to the next leader, if the client
//! still waits.
//!
//! This keeps M1 because a member never leads the same term twice, not even after a restart: a
//! command that it has not put into the log of that term never gets there.
//!
//! Not here: which forwards were admitted (`admission.rs`), what the origin does with a command before
//! and after (`proposals.rs`).

use bytes::Bytes;
use prost::Message as _;

use super::Member;
use crate::api::wire::Command;
use crate::api::wire::command::Action;
use crate::raft::Message;
use crate::request::{self, requester_of};
use crate::types::{NodeId, RequestId, Term};

impl Member {
    /// M1: only the leader of exactly that term, and each id once.
    pub(super) fn on_forward(&mut self, from: NodeId, term: Term, command: Bytes) {
        let genuine = requester_of(&command).filter(|id| id.member == from);
        let Some(id) = genuine else { return };
        if !self.leads_term(term) {
            if self.admission.never_admitted(term, id) {
                self.raft.send_custom(from, Message::Returned { term, command });
            }
        } else if !self.is_overloaded() && is_sound(&command) && self.admission.admit(term, id) {
            if self.raft.is_transferring() {
                self.held.push_back((from, term, command));
            } else {
                self.append(command);
            }
        }
    }

    /// Whether this member leads that term. Once it does not, it never will again.
    fn leads_term(&self, term: Term) -> bool {
        self.raft.is_leader() && self.raft.current_term() == term
    }

    /// M1: a command that the leader returned may be forwarded to the next one. The term in which
    /// it was forwarded is over, even if this member does not know of a later one yet.
    pub(super) fn on_returned(&mut self, term: Term, command: Bytes) {
        let own = |id: &RequestId| (id.member, id.boot) == (self.raft.id(), self.boot);
        let Some(RequestId { n, .. }) = requester_of(&command).filter(own) else { return };
        let Some(pending) = self.pending.get_mut(n) else { return };
        if pending.proposed == Some(term) && is_sound(&command) {
            pending.withdraw();
            self.ended_term = self.ended_term.max(term);
            self.unsent.insert(n, command);
        }
    }

    /// Handles the forwards that were held during a hand-over. If that failed, they are proposed
    /// here; otherwise they are returned, for the next leader.
    pub(super) fn release_held(&mut self) {
        if self.held.is_empty() || self.raft.is_transferring() {
            return;
        }
        for (from, term, command) in core::mem::take(&mut self.held) {
            if self.leads_term(term) {
                self.append(command);
            } else {
                self.raft.send_custom(from, Message::Returned { term, command });
            }
        }
    }
}

/// Whether a foreign command is valid: one that the members cannot apply must never get into a log.
fn is_sound(command: &Bytes) -> bool {
    match Command::decode(command.clone()) {
        // Only the founding entry holds a configuration, and it is never proposed.
        Ok(Command { action: Some(Action::Configuration(_)), .. }) => false,
        // Only the leader itself proposes these.
        Ok(Command {
            action:
                Some(
                    Action::LeaseEnd(_)
                    | Action::LeaseCheckpoint(_)
                    | Action::Voters(_)
                    | Action::Running(_),
                ),
            ..
        }) => false,
        // The member that forwards a grant has already chosen its id and checked its TTL.
        Ok(Command { action: Some(Action::LeaseGrant(grant)), .. })
            if grant.id == 0 || grant.ttl < 1 =>
        {
            false
        }
        Ok(Command { action: Some(action), .. }) => request::check(&action).is_ok(),
        Ok(Command { action: None, .. }) | Err(_) => false,
    }
}
