//! Membership changes by joint consensus (Raft paper §6; thesis §4.1 to §4.3).
//!
//! ```text
//!   client request --log--> the store's member list --facts--> desired voters
//!                                                                   |
//!   Raft configuration:  {a b c} --> {a b c} joint with {a b d} --> {a b d}
//!                        one entry per step, each after the previous one commits
//! ```
//! Clients change the member list (`store/members.rs`). The leader reconciles the voters with it,
//! which also completes changes that an earlier leader started. An added member becomes a voter
//! only once it has caught up (thesis §4.2.1), so it does not raise the quorum before it can
//! contribute. A leader that is being removed first transfers leadership.
//!
//! A removed member still receives the log for a grace period, so that it learns of its removal and
//! can respond to its clients.
//!
//! Unlike in the thesis, one entry may change several voters. Difference from etcd: there, a change
//! takes effect when it is applied, and an added member is a voter immediately.
//!
//! Invariants:
//! - The leader starts a change only after committing an entry of its own term and the previous
//!   change (Ongaro on raft-dev, July 2015). It must also have applied every member list change in
//!   its log, or it could promote a member that an earlier entry removes.
//! - Any two quorums of consecutive configurations intersect, because one configuration is joint
//!   and contains the other.
//! - A leader never proposes a configuration that excludes itself.
//! - A change starts only while a quorum of the new voters is responsive. Otherwise nothing could
//!   commit, not even a rollback. The member list's checks do not ensure this, because they include
//!   members that are still catching up.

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
    /// The end of each recently removed member's grace period.
    farewells: BTreeMap<NodeId, Ticks>,
    /// Whether the voters may differ from the list.
    is_open: bool,
    /// The last member list change that this member appended as leader. A later leader may have
    /// overwritten it.
    asked: LogId,
    /// The earliest time for a departing leader's next transfer attempt.
    next_handover: Ticks,
}

/// The next step in reconciling the voters with the member list.
enum Step {
    Wait,
    /// Transfer leadership to one of these voters.
    HandOver(BTreeSet<NodeId>),
    /// Propose this configuration.
    Change(Configuration),
}

impl Membership {
    /// Whether a node was removed, so that its messages are ignored.
    pub fn has_removed(&self, node: NodeId) -> bool {
        self.removed.contains(&node) && !self.farewells.contains_key(&node)
    }

    /// Mirrors an applied change, and returns whether the member list changed. A member that it
    /// removes receives the log until `farewell`.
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

    /// Returns all members, including learners.
    pub fn listed(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.listed.keys().copied()
    }

    /// Returns the desired voters. A new voter must be ready: started and caught up.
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

    /// Whether the configuration matches the member list.
    fn is_settled(&self, present: &Configuration) -> bool {
        let votes = |standing: &Standing| matches!(standing, Standing::Voter { .. });
        !present.is_joint()
            && self.listed.iter().all(|(id, each)| present.voters.contains(id) == votes(each))
    }
}

impl Member {
    /// Mirrors applied changes of the member list.
    pub(super) fn learn_of_members(&mut self, facts: &[Fact]) {
        let farewell = Ticks(self.now.0 + FAREWELLS * self.election.0);
        let news = facts.iter().filter(|fact| self.membership.learn(fact, farewell)).count();
        if news > 0 {
            self.list_members();
        }
    }

    /// Stops replicating to removed members whose grace period is over.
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

    /// Takes the next step toward the desired voters, if a change may start now.
    pub(super) fn steer_membership(&mut self) {
        let may =
            self.raft.can_change_membership() && self.has_applied_all_until(self.membership.asked);
        if !self.membership.is_open || !may {
            return;
        }
        let present = self.raft.membership();
        if !present.counts(self.raft.id()) {
            // A removed member can be elected if the others lacked the entry that removes it.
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
            // Make all other changes first, because the successor may be a new member.
            voters.insert(own);
            if voters == present.voters {
                voters.remove(&own);
                return Step::HandOver(voters);
            }
        }
        if voters == present.voters {
            return Step::Wait; // A new member is still catching up.
        }
        let answers = |node| self.raft.answering().any(|answering| answering == node);
        if !Configuration::of(voters.iter().copied()).is_quorum(answers) {
            return Step::Wait; // The new voters could not commit.
        }
        Step::Change(Configuration { voters, outgoing: present.voters.clone() })
    }

    /// Transfers leadership to one of `successors`, at most once per two election timeouts.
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

    /// Appends a command to the leader's log. A membership change is first annotated with the
    /// active and caught-up members, which its validation needs at apply time.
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
