//! Tracks whether a leader still hears from a quorum (thesis §6.2), and whether its own disk makes
//! progress.
//!
//! A partitioned leader must step down on its own, because its clients could be served elsewhere.
//! Any message from a voter is contact here, so a member may be stricter but never more lenient.
//! The model also runs without a cluster, so it advances a [`MemberTime`] from the reported turns.

use std::collections::BTreeMap;

use quorate_core::member::View;
use quorate_core::quorum::Configuration;
use quorate_core::types::{Index, NodeId, Ticks};

use crate::base::spec;
use crate::base::time::Micros;
use crate::cluster::member_time::MemberTime;

/// When a leader last heard from each peer.
#[derive(Debug, Default)]
pub(crate) struct Contact {
    now: MemberTime,
    heard: BTreeMap<NodeId, MemberTime>,
    /// When it became leader or its configuration last changed.
    since: MemberTime,
    configuration: Configuration,
    /// Its durable index and its applied index, each with the time since which it has been stalled.
    stuck: [Option<(Index, MemberTime)>; 2],
}

impl Contact {
    /// Records messages from these members.
    pub(crate) fn hear(&mut self, senders: impl Iterator<Item = NodeId>) {
        self.heard.extend(senders.map(|sender| (sender, self.now)));
    }

    /// Restarts the timers. This is called while the member is not the leader, and when a quorum
    /// has just elected it.
    pub(crate) fn reset(&mut self) {
        self.since = self.now;
        self.stuck = [None; 2];
    }

    /// Returns how long the leader's WAL and its store have each made no progress despite pending
    /// committed entries.
    pub(crate) fn stall_times(&mut self, view: &View) -> [Micros; 2] {
        let parts = [(view.durable, view.commit), (view.applied, view.commit.min(view.durable))];
        for (stuck, (reached, goal)) in self.stuck.iter_mut().zip(parts) {
            let before = stuck.filter(|(end, _)| *end == reached);
            *stuck = (goal > reached).then(|| before.unwrap_or((reached, self.now)));
        }
        let is_alone = self.configuration.all().count() == 1;
        self.stuck.map(|stuck| {
            stuck.filter(|_| !is_alone).map_or(0, |(_, since)| self.now.usable_since(since))
        })
    }

    /// Advances the leader's time by one tick. Returns whether its configuration has changed.
    pub(crate) fn tick(&mut self, configuration: &Configuration) -> bool {
        self.now.advance(Ticks(1));
        let has_changed = self.configuration != *configuration;
        if has_changed {
            self.configuration.clone_from(configuration);
            self.since = self.now;
        }
        has_changed
    }

    /// Whether the leader has heard from a quorum, including itself, within this time. A new leader
    /// or configuration gets that time as a grace period.
    pub(crate) fn has_quorum(&self, leader: NodeId, within: Micros) -> bool {
        self.now.usable_since(self.since) <= within
            || self.has_heard(&self.configuration, leader, within)
    }

    /// Like `has_quorum`, for the given voters and without a grace period.
    pub(crate) fn has_heard(&self, voters: &Configuration, leader: NodeId, within: Micros) -> bool {
        let heard =
            |node| self.heard.get(&node).is_some_and(|at| self.now.usable_since(*at) <= within);
        spec::is_quorum(voters, |node| node == leader || heard(node))
    }
}
