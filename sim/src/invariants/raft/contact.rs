//! Whether a leader still hears a quorum (thesis §6.2), and its own disk.
//!
//! A leader that is cut off must notice that by itself: its clients wait for it, and would be answered
//! elsewhere. Any message from a voter is contact, so a member may be stricter, but never laxer.
//! The model also runs without a cluster, so it advances a [`MemberTime`] from the reported turns.
//!
//! Not here: when exactly a leader gives up (core's `extensions/check_quorum.rs`).

use std::collections::BTreeMap;

use quorate_core::quorum::Configuration;
use quorate_core::raft::View;
use quorate_core::types::{Index, NodeId, Ticks};

use crate::base::spec;
use crate::base::time::Micros;
use crate::cluster::member_time::MemberTime;

/// When a leader has heard whom.
#[derive(Debug, Default)]
pub struct Contact {
    now: MemberTime,
    heard: BTreeMap<NodeId, MemberTime>,
    /// Since when it leads, and these count.
    since: MemberTime,
    counts: Configuration,
    /// Where its durable log and its store end, and since when each has had more to do.
    stuck: [Option<(Index, MemberTime)>; 2],
}

impl Contact {
    /// Messages have come from these members.
    pub fn hear(&mut self, senders: impl Iterator<Item = NodeId>) {
        self.heard.extend(senders.map(|sender| (sender, self.now)));
    }

    /// The member does not lead, or has just begun to: it had the votes of a quorum.
    pub fn begin(&mut self) {
        self.since = self.now;
        self.stuck = [None; 2];
    }

    /// For how long the leader's log and its store have stood still before an entry that each could take.
    pub fn standstill(&mut self, view: &View) -> [Micros; 2] {
        let parts = [(view.durable, view.commit), (view.applied, view.commit.min(view.durable))];
        for (stuck, (reached, goal)) in self.stuck.iter_mut().zip(parts) {
            let before = stuck.filter(|(end, _)| *end == reached);
            *stuck = (goal > reached).then(|| before.unwrap_or((reached, self.now)));
        }
        let is_alone = self.counts.all().count() == 1;
        self.stuck.map(|stuck| {
            stuck.filter(|_| !is_alone).map_or(0, |(_, since)| self.now.usable_since(since))
        })
    }

    /// A tick passes for a leader while these count. Returns whether others did before.
    pub fn tick(&mut self, counts: &Configuration) -> bool {
        self.now.advance(Ticks(1));
        let has_changed = self.counts != *counts;
        if has_changed {
            self.counts.clone_from(counts);
            self.since = self.now;
        }
        has_changed
    }

    /// Whether the leader has heard a quorum, itself included, within this time.
    pub fn has_quorum(&self, leader: NodeId, within: Micros) -> bool {
        self.now.usable_since(self.since) <= within || self.has_heard(&self.counts, leader, within)
    }

    /// The same of these voters, however long they have counted.
    pub fn has_heard(&self, voters: &Configuration, leader: NodeId, within: Micros) -> bool {
        let heard =
            |node| self.heard.get(&node).is_some_and(|at| self.now.usable_since(*at) <= within);
        spec::is_quorum(voters, |node| node == leader || heard(node))
    }
}
