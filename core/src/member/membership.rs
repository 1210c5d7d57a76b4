//! How the leader changes who counts in quorums (Raft paper §6; thesis §4.1 to §4.3).
//!
//! ```text
//!   a client's change --log--> the store's list of members --facts--> what is wanted
//!                                                                        |
//!   voters in force:  {a b c} --> {a b d} with {a b c} going out --> {a b d}
//!                             one entry each; the next one when that is committed
//! ```
//! Clients change the list. The leader makes the voters follow it, also the changes that a former
//! leader has begun. An added member gets the log like all others, and counts when it has caught up
//! (thesis §4.2.1): so it never makes a quorum harder to reach before it can help. A leader that is to
//! go hands its leadership over first.
//!
//! A member that was removed gets the log for a while longer. So it learns of that by itself, and its
//! clients get their answers.
//!
//! **Departure** from the thesis: one entry may change several voters. And from etcd, where a change is
//! in force when it is applied, and an added voter counts at once.
//!
//! Invariants:
//! - G1. The leader begins a change only when an entry of its own term is committed, and the change
//!   before it (Ongaro on raft-dev, July 2015); and when it has applied every change of the list that
//!   is in its log. Else it could make somebody count who is removed before that.
//! - G2. Two configurations that follow each other share a voter in any two quorums: one of them is
//!   joint, and contains the other.
//! - G3. Nobody leads by a configuration that it has written and does not belong to.
//! - G4. A change begins only while a quorum of the new voters answers. Else nothing could be committed any more, and
//!   the change not be taken back. The checks of the list do not see to that: they count on members that still catch up.
//!
//! Not here: majorities (`quorum.rs`), the list and its checks (`store/members.rs`).

use alloc::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;

use super::Member;
use crate::api::wire::command::Action;
use crate::api::wire::{Command, Voters};
use crate::quorum::Configuration;
use crate::request::changes_members;
use crate::store::{Fact, Standing};
use crate::types::{LogId, NodeId, Ticks};

/// How long a removed member still gets the log, in election timeouts.
const FAREWELLS: u64 = 2;

/// The list of members, as far as consensus needs it.
#[derive(Clone, Debug, Default)]
pub struct Membership {
    listed: BTreeMap<NodeId, Standing>,
    removed: BTreeSet<NodeId>,
    /// Members that were removed lately, and until when they get the log.
    farewells: BTreeMap<NodeId, Ticks>,
    /// Whether the voters may differ from the list.
    is_open: bool,
    /// The last change of the list that this member has put into its log as the leader. Another leader
    /// may have replaced it since.
    asked: LogId,
    /// A leader that is to go does not try to hand over before this.
    next_handover: Ticks,
}

/// What brings the voters closer to the list.
enum Step {
    /// Nothing, for now.
    Wait,
    /// One of these is to lead.
    HandOver(BTreeSet<NodeId>),
    /// This comes into force.
    Change(Configuration),
}

impl Membership {
    /// Whether a node was removed, so that its messages are ignored.
    pub fn has_removed(&self, node: NodeId) -> bool {
        self.removed.contains(&node) && !self.farewells.contains_key(&node)
    }

    /// The store has applied something. Returns whether the list has changed. Whoever is removed with
    /// that gets the log until `farewell`.
    fn learn(&mut self, fact: &Fact, farewell: Ticks) -> bool {
        match fact {
            Fact::Restored => {
                self.listed.clear();
                self.removed.clear();
            }
            Fact::MemberListed(id, standing) => {
                if self.listed.insert(*id, *standing) == Some(*standing) {
                    return false;
                }
            }
            Fact::MemberRemoved(id) => {
                if self.listed.remove(id).is_some() {
                    self.farewells.insert(*id, farewell);
                }
                if !self.removed.insert(*id) {
                    return false;
                }
            }
            Fact::LeaseGranted(..)
            | Fact::LeaseRevoked(_)
            | Fact::LeaseExpired(_)
            | Fact::LeaseRemaining(..)
            | Fact::Version(_) => return false,
        }
        self.is_open = true;
        true
    }

    /// All members, learners too.
    pub fn listed(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.listed.keys().copied()
    }

    /// Who should count, if `present` counts now. Whoever does not yet must be ready to: started, and
    /// caught up.
    fn wanted(
        &self,
        present: &Configuration,
        is_ready: impl Fn(NodeId, bool) -> bool,
    ) -> BTreeSet<NodeId> {
        let counts = |(id, standing): (&NodeId, &Standing)| match standing {
            Standing::Learner | Standing::Leaving => false,
            Standing::Voter { started } => present.voters.contains(id) || is_ready(*id, *started),
        };
        self.listed.iter().filter(|each| counts(*each)).map(|(id, _)| *id).collect()
    }

    /// Whether these voters are what the list says, so that there is nothing left to do.
    fn is_settled(&self, present: &Configuration) -> bool {
        let votes = |standing: &Standing| matches!(standing, Standing::Voter { .. });
        !present.is_joint()
            && self.listed.iter().all(|(id, each)| present.voters.contains(id) == votes(each))
    }
}

impl Member {
    /// The store has applied something.
    pub(super) fn learn_of_members(&mut self, facts: &[Fact]) {
        let farewell = Ticks(self.now.0 + FAREWELLS * self.election.0);
        let news = facts.iter().filter(|fact| self.membership.learn(fact, farewell)).count();
        if news > 0 {
            self.list_members();
        }
    }

    /// Ends the farewells that have lasted long enough.
    pub(super) fn end_farewells(&mut self) {
        let before = self.membership.farewells.len();
        self.membership.farewells.retain(|_, until| *until > self.now);
        if self.membership.farewells.len() < before {
            self.list_members();
        }
    }

    fn list_members(&mut self) {
        let Membership { listed, farewells, .. } = &self.membership;
        self.raft.set_members(listed.keys().chain(farewells.keys()).copied().collect());
    }

    /// Takes the next step towards the voters that the list asks for, if one is due (G1).
    pub(super) fn steer_membership(&mut self) {
        let may =
            self.raft.can_change_membership() && self.has_applied_all_until(self.membership.asked);
        if !self.membership.is_open || !may {
            return;
        }
        let present = self.raft.membership();
        if !present.counts(self.raft.id()) {
            // It had to win because the others lacked this very configuration.
            return self.leave_to(&present.voters.clone());
        }
        if self.membership.is_settled(present) {
            self.membership.is_open = false;
            return;
        }
        match self.next_step(present) {
            Step::Wait => {}
            Step::HandOver(successors) => self.leave_to(&successors),
            Step::Change(next) => self.propose_own(Action::Voters(Voters::from(&next))),
        }
    }

    fn next_step(&self, present: &Configuration) -> Step {
        let own = self.raft.id();
        if present.is_joint() {
            let next = Configuration::of(present.voters.iter().copied());
            return if next.voters.contains(&own) {
                Step::Change(next)
            } else {
                Step::HandOver(next.voters)
            };
        }
        let is_ready = |node, started| started && self.raft.has_caught_up(node);
        let mut voters = self.membership.wanted(present, is_ready);
        if !voters.contains(&own) {
            // It makes all other changes first, since its successor may be new.
            voters.insert(own);
            if voters == present.voters {
                voters.remove(&own);
                return Step::HandOver(voters);
            }
        }
        if voters == present.voters {
            return Step::Wait; // Somebody still catches up.
        }
        let answers = |node| self.raft.answering().any(|answering| answering == node);
        if !Configuration::of(voters.iter().copied()).is_quorum(answers) {
            return Step::Wait; // G4
        }
        Step::Change(Configuration { voters, outgoing: present.voters.clone() })
    }

    /// G3. One of those who stay is to lead.
    fn leave_to(&mut self, successors: &BTreeSet<NodeId>) {
        if self.now < self.membership.next_handover {
            return;
        }
        self.membership.next_handover = Ticks(self.now.0 + 2 * self.election.0);
        let may = |node| successors.contains(&node) && self.raft.is_voter(node);
        if let Some(target) = self.raft.best_successor(may) {
            self.raft.transfer_leadership(target);
        }
    }

    /// Takes a command into the leader's log. To a change of the members it adds what their checks need
    /// to know of the leader.
    pub(super) fn append(&mut self, command: Bytes) {
        if !changes_members(&command) {
            self.raft.propose(command);
        } else if let Some(id) = self.raft.propose(self.with_sight(&command)) {
            self.membership.asked = id;
        }
    }

    fn with_sight(&self, command: &Bytes) -> Bytes {
        let mut command = Command::decode(command.clone()).expect("checked when it came in");
        if let Some(Action::MemberChange(change)) = &mut command.action {
            let ids = |nodes: &mut dyn Iterator<Item = NodeId>| nodes.map(|node| node.0).collect();
            // A paused member may be unable to catch up, so a quorum must not come to depend on it.
            change.heard = ids(&mut self.raft.heard().filter(|id| !self.disks.is_paused(*id)));
            change.in_step = ids(&mut self.raft.in_step());
        }
        Bytes::from(command.encode_to_vec())
    }
}
