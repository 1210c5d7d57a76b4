//! Loses, delays, holds back, duplicates and redelivers messages. Partitions act when a message arrives.

use std::collections::BTreeMap;

use super::connections::Connections;
use super::faults::Faults;
use super::host::{self, Host};
use super::queue::{Event, Queue};
use crate::keyed_rng::KeyedRng;
use crate::plan::{FaultKind, Plan};
use crate::protocol::{Input, Message, Millis, NodeId, Report, Role};

/// The copies of old messages that a node gets when its role or term changes.
const OLD_COPIES: u64 = 4;
/// The messages that a replay delivers again.
const REPLAYED: usize = 24;
/// The longest time until the nodes notice a broken connection, at the usual pace.
const NOTICE_TIMEOUT: Millis = 300;

#[derive(Debug)]
pub(crate) struct Network {
    rng: KeyedRng,
    pub messages: u64,
    /// What was sent to each node, and its role at that time.
    history: BTreeMap<NodeId, Vec<(Role, Message)>>,
    /// The messages that have reached a link that is held back, in order.
    pub held: Vec<Message>,
    /// Present with ordered links.
    connections: Option<Connections>,
    notice_timeout: Millis,
}

impl Network {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            rng: KeyedRng::new(plan.seed).named("network"),
            messages: 0,
            history: BTreeMap::new(),
            held: Vec::new(),
            connections: plan.options.ordered_links.then(Connections::default),
            notice_timeout: plan.pace.scale(NOTICE_TIMEOUT),
        }
    }

    /// `position` counts the messages of one step, and `role` is the recipient's.
    pub(crate) fn send(
        &mut self,
        mut message: Message,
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
            let earliest = message.sent + delay;
            let arrival = match &mut self.connections {
                Some(connections) if message.from != message.to => {
                    connections.send(&mut message, earliest)
                }
                Some(_) | None => Some(earliest),
            };
            if rng.named("loss").happens(loss) {
                self.lose(&message, message.sent);
            } else if let Some(arrival) = arrival {
                queue.push(arrival, Event::Deliver(message.clone()));
            }
        }
        self.messages += 1;
        self.history.entry(message.to).or_default().push((role, message));
    }

    /// Takes a message that has reached the end of its link, and returns it if its recipient gets it.
    pub(crate) fn arrive(
        &mut self,
        message: Message,
        is_up: bool,
        faults: &Faults,
        now: Millis,
    ) -> Option<Message> {
        if let Some(connections) = &mut self.connections
            && message.from != message.to
            && !connections.carries(&message)
        {
            None
        } else if faults.is_held(message.from, message.to) {
            self.held.push(message);
            None
        } else if !is_up || faults.is_cut(message.from, message.to) {
            self.lose(&message, now);
            None
        } else {
            Some(message)
        }
    }

    /// Removes and returns the held messages whose links are no longer held back.
    pub(crate) fn release(&mut self, faults: &Faults) -> Vec<Message> {
        self.held.extract_if(.., |it| !faults.is_held(it.from, it.to)).collect()
    }

    fn lose(&mut self, message: &Message, now: Millis) {
        if let Some(connections) = &mut self.connections {
            let delay = self.rng.named("notice").of(now).within(0..=self.notice_timeout);
            connections.fail(message.from, message.to, now + delay);
        }
    }

    /// Breaks the connections of a node's previous process.
    pub(crate) fn on_start(&mut self, node: NodeId, hosts: &[Host], now: Millis) {
        if let Some(connections) = &mut self.connections {
            hosts.iter().for_each(|other| connections.fail(node, other.id, now));
        }
    }

    /// Returns what the nodes learn about their connections.
    pub(crate) fn poll(
        &mut self,
        hosts: &[Host],
        faults: &Faults,
        now: Millis,
    ) -> Vec<(NodeId, Input)> {
        let Some(connections) = &mut self.connections else { return Vec::new() };
        let running = host::running(hosts, |_| true);
        let is_open = |from, to| {
            running.contains(&from) && !faults.is_cut(from, to) && !faults.is_held(from, to)
        };
        let mut inputs = Vec::new();
        for one in hosts.iter().map(|host| host.id) {
            for other in 1..one {
                let can_connect = is_open(one, other) && is_open(other, one);
                inputs.extend(connections.poll(one, other, can_connect, now));
            }
        }
        inputs
    }

    /// Returns the last messages that a node was sent in its current role, except from later terms.
    pub(crate) fn replay(&self, node: NodeId, report: &Report) -> Vec<Message> {
        let history = self.history.get(&node).into_iter().flatten();
        let old = history.filter(|(role, it)| *role == report.role && it.stamp.term <= report.term);
        let mut messages = Vec::from_iter(old.rev().take(REPLAYED).map(|(_, it)| it.clone()));
        // A candidate gets the latest first, because an earlier one may be from a leader of its term.
        if report.role != Role::Candidate {
            messages.reverse();
        }
        messages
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
