//! Stalled threads, and lost, delayed or duplicated messages. Node IDs start at 1.
//!
//! `quorate-testkit` compiles this file too, so that the harness need not export it. The parent module
//! supplies the message type.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;

use super::{Envelope, NodeId, Random, on_lost};

/// A component of a node that can stall.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Part {
    Clock,
    /// The WAL writer.
    Log,
    /// The thread that applies committed entries.
    Store,
    /// The thread that makes the state machine durable.
    Storage,
    Snapshots,
}

pub(crate) const PARTS: [Part; 5] =
    [Part::Clock, Part::Log, Part::Store, Part::Storage, Part::Snapshots];

/// The stalled components, by zero-based node index.
#[derive(Default)]
pub(crate) struct Stalls(pub(super) BTreeSet<(usize, Part)>);

/// The network between all nodes.
#[derive(Default)]
pub(crate) struct Wire {
    /// The messages in flight, oldest first.
    pub queue: VecDeque<Envelope>,
    /// Delayed or duplicated messages that may still be delivered.
    delayed: Vec<Envelope>,
    partitions: BTreeSet<(NodeId, NodeId)>,
}

pub(crate) fn one_in(random: &mut Random, count: u64) -> bool {
    random.below(count) == 0
}

impl Stalls {
    /// Stalls about a tenth of the components, and resumes about half of the others.
    pub(crate) fn disturb(&mut self, random: &mut Random, nodes: usize) {
        for stall in (0..nodes).flat_map(|at| PARTS.map(|part| (at, part))) {
            if one_in(random, 10) {
                self.0.insert(stall);
            } else if one_in(random, 2) {
                self.0.remove(&stall);
            }
        }
    }

    pub(crate) fn has(&self, at: usize, part: Part) -> bool {
        self.0.contains(&(at, part))
    }
}

impl Wire {
    pub(crate) fn partition(&mut self, one: NodeId, other: NodeId) {
        self.partitions.extend([(one, other), (other, one)]);
    }

    pub(crate) fn heal(&mut self) {
        self.partitions.clear();
    }

    /// Usually heals all partitions, and may then isolate `node` in either or both directions.
    pub(crate) fn disturb(&mut self, random: &mut Random, node: NodeId, nodes: usize) {
        if !one_in(random, 3) {
            self.heal();
        }
        if one_in(random, 2) {
            let (drops_inbound, drops_outbound) = (!one_in(random, 4), !one_in(random, 4));
            for other in (1..=nodes as u64).map(NodeId) {
                self.partitions.extend(drops_inbound.then_some((other, node)));
                self.partitions.extend(drops_outbound.then_some((node, other)));
            }
        }
    }

    /// Returns the next message or a delayed one. Returns `None` if it is lost or the queue is
    /// empty.
    pub(crate) fn next(&mut self, random: &mut Random) -> Option<Envelope> {
        let envelope = if !self.delayed.is_empty() && one_in(random, 40) {
            self.delayed.swap_remove(random.below(self.delayed.len() as u64) as usize)
        } else {
            self.queue.pop_front()?
        };
        let is_lost = self.partitions.contains(&(envelope.from, envelope.to)) || one_in(random, 40);
        if is_lost {
            on_lost(&envelope);
        }
        if one_in(random, if is_lost { 5 } else { 40 }) {
            self.hold(envelope.clone());
        }
        (!is_lost).then_some(envelope)
    }

    /// Holds a message for delivery at an arbitrary later time.
    pub(crate) fn hold(&mut self, envelope: Envelope) {
        self.delayed.push(envelope);
    }
}

impl fmt::Display for Stalls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stalls = self.0.iter().map(|(at, part)| format!("n{} {part:?}", at + 1));
        f.write_str(&stalls.collect::<Vec<_>>().join(", "))
    }
}

/// Lists the partitioned links.
impl fmt::Display for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let links = self.partitions.iter().filter(|(from, to)| from != to);
        let links = links.map(|(from, to)| format!("{from} -> {to}"));
        f.write_str(&links.collect::<Vec<_>>().join(", "))
    }
}
