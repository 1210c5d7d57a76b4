//! Loses, delays, duplicates and redelivers messages. Partitions act when a message arrives.

use std::collections::BTreeMap;

use super::faults::Faults;
use super::queue::{Event, Queue};
use crate::keyed_rng::KeyedRng;
use crate::plan::FaultKind;
use crate::protocol::{Message, Millis, NodeId, Report, Role};

/// The copies of old messages that a node gets when its role or term changes.
const OLD_COPIES: u64 = 4;

#[derive(Debug)]
pub(crate) struct Network {
    rng: KeyedRng,
    pub messages: u64,
    /// What was sent to each node, and its role at that time.
    history: BTreeMap<NodeId, Vec<(Role, Message)>>,
}

impl Network {
    pub(crate) fn new(seed: u64) -> Self {
        Self { rng: KeyedRng::new(seed).named("network"), messages: 0, history: BTreeMap::new() }
    }

    /// `position` counts the messages of one step, and `role` is the recipient's.
    pub(crate) fn send(
        &mut self,
        message: Message,
        position: u64,
        role: Role,
        faults: &Faults,
        queue: &mut Queue,
    ) {
        let rng = self.rng.of(message.from).of(message.to).of(message.sent).of(position);
        let (mut copies, mut loss, mut max_delay) = (1, 0, 0);
        for kind in faults.kinds() {
            match kind {
                FaultKind::Loss { percent } => loss = percent,
                FaultKind::Delay { max } => max_delay = max,
                FaultKind::Duplicates if rng.named("duplicate").happens(40) => copies = 2,
                _ => {}
            }
        }
        for rng in (0..copies).map(|copy: u64| rng.of(copy)) {
            let is_late = rng.named("late").happens(40);
            let delay = rng.within(1..=5)
                + if is_late { rng.named("delay").within(0..=max_delay) } else { 0 };
            if !rng.named("loss").happens(loss) {
                queue.push(message.sent + delay, Event::Deliver(message.clone()));
            }
        }
        self.messages += 1;
        self.history.entry(message.to).or_default().push((role, message));
    }

    /// Redelivers messages from when the node last had its new role, such as the votes of an earlier
    /// election. They arrive before any response to what it has just sent.
    pub(crate) fn redeliver(
        &self,
        node: NodeId,
        before: &Report,
        after: &Report,
        now: Millis,
        queue: &mut Queue,
    ) {
        let rng = self.rng.named("old").of(node).of(now);
        let Some(history) = self.history.get(&node) else { return };
        let same_role = history.iter().filter(|(role, _)| *role == after.role);
        let old = Vec::from_iter(same_role.map(|(_, message)| message));
        let count = if (before.role, before.term) == (after.role, after.term) {
            u64::from(rng.happens(30))
        } else {
            OLD_COPIES
        };
        for rng in (0..count).map(|copy| rng.of(copy)) {
            // Recent messages are the likeliest to look valid.
            let age = rng.named("age").pick(&[4, 16, usize::MAX]).unwrap_or(0);
            if let Some(message) = rng.pick(&old[old.len().saturating_sub(age)..]) {
                queue.push(now + 1, Event::Redeliver(message.clone()));
            }
        }
    }
}
