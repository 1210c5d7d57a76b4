//! Whether a leader still hears a quorum (thesis §6.2).
//!
//! A leader that is cut off must notice that by itself: its clients wait for it, and would be answered
//! elsewhere. Time is counted as a member counts it for elections, so that a pause is one tick, however
//! long it was. Whatever arrives from a voter counts, so a member may be stricter, but never laxer.
//!
//! Not here: when exactly a leader gives up (core's `raft/replication.rs`).

use std::collections::BTreeMap;

use quorate_core::quorum::Configuration;
use quorate_core::types::{NodeId, Ticks};

/// When a leader has heard whom, in ticks of its own.
#[derive(Debug, Default)]
pub struct Contact {
    now: u64,
    heard: BTreeMap<NodeId, u64>,
    /// Since when it leads, and these count.
    since: u64,
    counts: Configuration,
}

impl Contact {
    /// Messages have come from these members.
    pub fn hear(&mut self, senders: impl Iterator<Item = NodeId>) {
        self.heard.extend(senders.map(|sender| (sender, self.now)));
    }

    /// The member does not lead, or has just begun to: it had the votes of a quorum.
    pub fn begin(&mut self) {
        self.since = self.now;
    }

    /// A tick passes for a leader while these count.
    pub fn tick(&mut self, counts: &Configuration) {
        self.now += 1;
        if self.counts != *counts {
            self.counts.clone_from(counts);
            self.since = self.now;
        }
    }

    /// Whether the leader has heard a quorum, itself included, within this time.
    pub fn has_quorum(&self, leader: NodeId, within: Ticks) -> bool {
        let is_recent = |at: u64| self.now - at <= within.0;
        let heard = |node| self.heard.get(&node).is_some_and(|at| is_recent(*at));
        is_recent(self.since) || self.counts.is_quorum(|node| node == leader || heard(node))
    }
}
