//! The events of a run, in the order of their times and then of their creation.

use std::collections::BTreeMap;

use crate::protocol::{Message, Millis, NodeId};

#[derive(Debug)]
pub(crate) enum Event {
    Start(NodeId),
    /// The node restarts after `down`.
    Crash {
        node: NodeId,
        down: Millis,
    },
    Timer(NodeId, String),
    Deliver(Message),
    /// A copy of an old message, which is beyond the reach of any partition.
    Redeliver(Message),
    /// The disk completes a write of the process with this number.
    Written {
        node: NodeId,
        start: u64,
    },
    /// A fault begins or ends between two polls.
    Wake,
    /// The lab advances its faults, clients and checks.
    Poll,
}

/// Identifies an event, so that it can be canceled.
pub(crate) type Ticket = (Millis, u64);

#[derive(Debug, Default)]
pub(crate) struct Queue {
    events: BTreeMap<Ticket, Event>,
    created: u64,
}

impl Queue {
    pub(crate) fn push(&mut self, at: Millis, event: Event) -> Ticket {
        self.created += 1;
        self.events.insert((at, self.created), event);
        (at, self.created)
    }

    pub(crate) fn cancel(&mut self, ticket: Ticket) {
        self.events.remove(&ticket);
    }

    pub(crate) fn pop(&mut self) -> Option<(Millis, Event)> {
        self.events.pop_first().map(|((at, _), event)| (at, event))
    }

    /// Returns the messages that will arrive.
    pub(crate) fn into_messages(self) -> impl Iterator<Item = Message> {
        self.events.into_values().filter_map(|event| {
            if let Event::Deliver(message) = event { Some(message) } else { None }
        })
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&Event) -> bool) {
        self.events.retain(|_, event| keep(event));
    }
}
