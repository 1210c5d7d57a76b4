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
    transit: Option<Transit>,
    /// Whether another source is reachable, as reported for the next tick.
    has_alternative: bool,
    /// The peers that have refused a connection, and have not responded since.
    down: BTreeSet<NodeId>,
    is_source_down: bool,
}

impl Recovery {
    pub(crate) fn new(peers: Vec<NodeId>) -> Self {
        Self {
            peers,
            excluded: BTreeSet::new(),
            source: None,
            elapsed: Ticks(0),
            transit: None,
            has_alternative: false,
            down: BTreeSet::new(),
            is_source_down: false,
        }
    }

    pub(crate) fn source(&self) -> Option<NodeId> {
        self.source
    }

    pub(crate) fn allow_source(&mut self, id: NodeId, allowed: bool) {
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

    pub(crate) fn reset_timer(&mut self) {
        self.elapsed = Ticks(0);
    }

    pub(crate) fn report_down(&mut self, peer: NodeId) {
        self.down.insert(peer);
    }

    pub(crate) fn report_transit(
        &mut self,
        peer: NodeId,
        is_source: bool,
        transit: Option<Transit>,
    ) {
        let responds = transit.is_some_and(|transit| !transit.is_stalled);
        if responds {
            self.down.remove(&peer);
        }
        if is_source {
            (self.transit, self.is_source_down) = (transit, self.down.contains(&peer));
        } else {
            self.has_alternative |= responds && !self.excluded.contains(&peer);
        }
    }

    /// Returns whether it is time for another request.
    pub(crate) fn tick(&mut self, election_timeout: Ticks, has_started: bool) -> Option<Retry> {
        // A process that has exited cannot resume. If every peer refuses, suspect the network.
        let has_exited = core::mem::take(&mut self.has_alternative) && self.is_source_down;
        let transit = self.transit.take().filter(|_| !has_exited).unwrap_or_default();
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
    pub(crate) fn next_source(&mut self) -> Option<NodeId> {
        let current = self.peers.iter().position(|id| Some(*id) == self.source);
        let (before, after) = self.peers.split_at(current.map_or(0, |position| position + 1));
        self.source = after.iter().chain(before).find(|id| !self.excluded.contains(id)).copied();
        self.source
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_source_is_replaced_only_if_it_is_down_and_another_responds() {
        let transit = |is_stalled| Some(Transit { is_stalled, ..Transit::default() });
        for (is_down, other_responds) in [(true, true), (true, false), (false, true)] {
            let mut recovery = Recovery::new([NodeId(1), NodeId(2)].into());
            recovery.next_source().filter(|_| is_down).inspect(|id| recovery.report_down(*id));
            let retry = (0..200).find_map(|_| {
                recovery.report_transit(NodeId(1), true, transit(true));
                recovery.report_transit(NodeId(2), false, transit(!other_responds));
                recovery.tick(Ticks(10), true)
            });
            assert_eq!(retry, (is_down && other_responds).then_some(Retry::NextSource));
        }
    }
}
