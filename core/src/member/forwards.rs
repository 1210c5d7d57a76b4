//! Handles commands that followers forward to the leader.
//!
//! ```text
//!   origin                        leader of term t
//!   Forward @t -----------------> admits each ID once -----> log
//!                                 holds it in a transfer --> transfer fails: log
//!   waits for a term above t <--- Returned @t <------------- another member leads
//! ```
//! A command that is lost, or dropped by an overloaded leader, gets no response. The origin learns
//! its fate only from the log (`proposals.rs`). A leader that has transferred leadership knows
//! sooner: its term is over, and it never proposed the commands that it held. The same applies to a
//! late forward of which it never admitted a copy. It returns both kinds, and the origin forwards
//! them to the next leader if the client is still waiting.
//!
//! This cannot apply a command twice, because a member never leads the same term again, even after
//! a restart.

use bytes::Bytes;
use prost::Message as _;

use super::Member;
use crate::api::wire::Command;
use crate::api::wire::command::Action;
use crate::raft::Custom;
use crate::request::{self, requester_of};
use crate::types::{NodeId, RequestId, Term};

impl Member {
    /// Handles a forwarded command. Only the leader of exactly `term` admits it, and only once.
    pub(super) fn on_forward(&mut self, from: NodeId, term: Term, command: Bytes) {
        let genuine = requester_of(&command).filter(|id| id.member == from);
        let Some(id) = genuine else { return };
        if !self.leads_term(term) {
            if self.admission.never_admitted(term, id) {
                self.raft.send_custom(from, Custom::Returned { term, command });
            }
        } else if !self.is_overloaded() && is_valid(&command) && self.admission.admit(term, id) {
            if self.raft.node().is_transferring() {
                self.held_forwards.push_back((from, term, command));
            } else {
                self.append(command);
            }
        }
    }

    /// Whether this member leads that term. Once it does not, it never will again.
    fn leads_term(&self, term: Term) -> bool {
        self.raft.node().is_leader() && self.raft.node().current_term() == term
    }

    /// Requeues a returned command for the next leader. `term` is over, even if this member has not
    /// seen a later one yet.
    pub(super) fn on_returned(&mut self, term: Term, command: Bytes) {
        let own = |id: &RequestId| (id.member, id.boot) == (self.raft.node().id(), self.boot);
        let Some(RequestId { n, .. }) = requester_of(&command).filter(own) else { return };
        let Some(pending) = self.pending.get_mut(n) else { return };
        if pending.proposed == Some(term) && is_valid(&command) {
            pending.withdraw();
            self.ended_term = self.ended_term.max(term);
            self.unsent.insert(n, command);
        }
    }

    /// Releases the forwards held during a leadership transfer. They are proposed if it failed, and
    /// returned to their origin otherwise.
    pub(super) fn release_held(&mut self) {
        if self.held_forwards.is_empty() || self.raft.node().is_transferring() {
            return;
        }
        for (from, term, command) in core::mem::take(&mut self.held_forwards) {
            if self.leads_term(term) {
                self.append(command);
            } else {
                self.raft.send_custom(from, Custom::Returned { term, command });
            }
        }
    }
}

/// Validates a command from a peer. A command that members cannot apply must never enter the log.
fn is_valid(command: &Bytes) -> bool {
    match Command::decode(command.clone()) {
        // Only the bootstrap entry holds a configuration, and it is never proposed.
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
