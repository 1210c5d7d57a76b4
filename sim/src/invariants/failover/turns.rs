//! Voters that find their leader down request pre-votes in turns, in order of ID.
//!
//! A turn lasts a quarter of the heartbeat interval. A voter withdraws in favor of a better
//! candidate until that one has had another turn. A mistake here costs only a split vote or an
//! election timeout, which no other invariant would notice.

use quorate_core::raft::RoleKind;
use quorate_core::types::NodeId;

use crate::base::ids::id;
use crate::base::spec;
use crate::base::time::{Micros, Span, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::Check;
use crate::cluster::member_time::MemberTime;
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// When one voter must campaign.
#[derive(Debug)]
pub(crate) struct Turns {
    length: Micros,
    /// The time in which every voter but the leader has one turn.
    cycle: Micros,
    /// The next turn is `wait` after `since`, when `cause` happened.
    since: MemberTime,
    wait: Micros,
    cause: &'static str,
    role: RoleKind,
}

impl Turns {
    /// The turns of a member that has just found `leader` down, if it is able to campaign.
    pub(crate) fn new(cluster: &Cluster, member: usize, leader: NodeId) -> Option<Self> {
        let configuration = cluster.raft_model.configuration_of(member);
        let voters = || configuration.voters.union(&configuration.outgoing);
        let earlier = voters().filter(|it| **it != leader && **it < id(member)).count() as u64;
        let length = (cluster.plan.settings.heartbeat_interval / TICK).max(1).div_ceil(4) * TICK;
        let is_able =
            spec::is_voter(configuration, id(member)) && !cluster.hosts[member].has_lost_data();
        is_able.then(|| Self {
            length,
            cycle: (voters().count() as u64 - 1) * length,
            since: cluster.time_of(member),
            wait: earlier * length + TICK,
            cause: "finding its leader down",
            role: RoleKind::Follower,
        })
    }

    /// A better candidate has requested a pre-vote.
    pub(crate) fn withdraw(&mut self, now: MemberTime) {
        (self.since, self.wait) = (now, self.cycle + self.length + TICK);
        (self.cause, self.role) = ("a better candidate's pre-vote request", RoleKind::Follower);
    }

    pub(crate) fn check(
        &mut self,
        cluster: &Cluster,
        member: usize,
        turn: &Turn,
        has_campaigned: bool,
    ) -> Check {
        let (name, now) = (Name(member), cluster.time_of(member));
        let waited = now.usable_since(self.since);
        if has_campaigned != (waited >= self.wait) {
            let action = if has_campaigned { "requests" } else { "has not requested" };
            let what = format!(
                "{name} {action} pre-votes {} after {}; expected its turn after {}",
                Span(waited),
                self.cause,
                Span(self.wait)
            );
            return Violation::of(Invariant::ElectionTiming, what);
        }
        if has_campaigned {
            (self.since, self.wait) = (now, self.cycle);
            (self.cause, self.role) = ("its last pre-vote request", RoleKind::PreCandidate);
        }
        if turn.after.role != self.role {
            let what = format!(
                "{name} is a {} after {}; expected a {}",
                turn.after.role, self.cause, self.role
            );
            return Violation::of(Invariant::ElectionTiming, what);
        }
        Ok(())
    }
}
