//! Recovery of a lost state machine on a node whose log is intact.
//!
//! Everything that the node has promised is in its log, so it keeps voting and acknowledging, and
//! the cluster keeps its quorum. But it cannot replay compacted entries, so it requests a snapshot
//! from each other node in turn, leader or not. The snapshot must reach the log's base, and the log
//! retains all entries after it. If they exceed the limit on unapplied bytes, the node stops
//! accepting more until the snapshot is installed.
//!
//! Meanwhile the node does not campaign, because it has lost the membership too.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::{NodeId, Ticks, Transit};

/// Election timeouts without a chunk after which a transfer in progress is abandoned.
const TRANSFER_TIMEOUTS: u64 = 10;

/// What to do when no chunk has arrived in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Retry {
    /// Something large is arriving from the source. It may be the first chunk, or delay it.
    SameSource,
    NextSource,
}

/// Chooses the node to request a snapshot from.
#[derive(Clone, Debug)]
pub(super) struct Recovery {
    peers: Vec<NodeId>,
    excluded: BTreeSet<NodeId>,
    source: Option<NodeId>,
    /// The time since the request or the latest chunk.
    elapsed: Ticks,
    /// The transport to the source, as reported for the next tick.
    pub transit: Option<Transit>,
}

impl Recovery {
    pub fn new(peers: Vec<NodeId>) -> Self {
        Self { peers, excluded: BTreeSet::new(), source: None, elapsed: Ticks(0), transit: None }
    }

    pub fn source(&self) -> Option<NodeId> {
        self.source
    }

    pub fn allow_source(&mut self, id: NodeId, allowed: bool) {
        if allowed {
            self.excluded.remove(&id);
            // The initial list may come from a lagging node, and lack the only one with the state.
            if !self.peers.contains(&id) {
                self.peers.push(id);
            }
        } else {
            self.excluded.insert(id);
        }
    }

    pub fn reset_timer(&mut self) {
        self.elapsed = Ticks(0);
    }

    /// Returns whether it is time for another request.
    pub fn tick(&mut self, election_timeout: Ticks, has_started: bool) -> Option<Retry> {
        let transit = self.transit.take().unwrap_or_default();
        if has_started && transit.is_stalled {
            self.reset_timer();
        }
        self.elapsed.0 += 1;
        let timeouts = if has_started { TRANSFER_TIMEOUTS } else { 1 };
        if self.elapsed.0 <= timeouts * election_timeout.0 && (has_started || self.source.is_some())
        {
            return None;
        }
        self.reset_timer();
        Some(if transit.is_receiving { Retry::SameSource } else { Retry::NextSource })
    }

    /// Selects the next source in round-robin order.
    pub fn next_source(&mut self) -> Option<NodeId> {
        let current = self.peers.iter().position(|id| Some(*id) == self.source);
        let (before, after) = self.peers.split_at(current.map_or(0, |position| position + 1));
        self.source = after.iter().chain(before).find(|id| !self.excluded.contains(id)).copied();
        self.source
    }
}
