//! Ordered links: each pair of nodes has one connection at a time, as with TCP.
//!
//! A connection delivers each message once and in order. Whatever would lose a message breaks it
//! instead, with all that is in transit. Both ends notice that later, and before they reconnect.

use std::collections::BTreeMap;

use crate::protocol::{Input, Message, Millis, NodeId};

#[derive(Debug, Default)]
pub(crate) struct Connections(BTreeMap<(NodeId, NodeId), Connection>);

#[derive(Debug, Default)]
struct Connection {
    number: u64,
    state: State,
    /// When the last message in each direction arrives.
    arrivals: [Millis; 2],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum State {
    #[default]
    Closed,
    Open,
    Broken {
        noticed: Millis,
    },
}

impl Connections {
    fn between(&mut self, one: NodeId, other: NodeId) -> &mut Connection {
        self.0.entry((one.min(other), one.max(other))).or_default()
    }

    /// Puts a message behind the earlier ones. Returns when it arrives, if its connection is open.
    pub(crate) fn send(&mut self, message: &mut Message, earliest: Millis) -> Option<Millis> {
        let connection = self.between(message.from, message.to);
        message.connection = connection.number;
        let arrival = &mut connection.arrivals[usize::from(message.from < message.to)];
        *arrival = earliest.max(*arrival);
        (connection.state == State::Open).then_some(*arrival)
    }

    pub(crate) fn carries(&mut self, message: &Message) -> bool {
        let connection = self.between(message.from, message.to);
        connection.state == State::Open && connection.number == message.connection
    }

    pub(crate) fn fail(&mut self, one: NodeId, other: NodeId, noticed: Millis) {
        let connection = self.between(one, other);
        if connection.state == State::Open {
            connection.state = State::Broken { noticed };
        }
    }

    /// Closes a broken connection and opens a new one, and returns what both ends learn of that.
    pub(crate) fn poll(
        &mut self,
        one: NodeId,
        other: NodeId,
        can_connect: bool,
        now: Millis,
    ) -> Vec<(NodeId, Input)> {
        let (connection, mut inputs) = (self.between(one, other), Vec::new());
        if let State::Broken { noticed } = connection.state
            && (noticed <= now || can_connect)
        {
            connection.state = State::Closed;
            inputs.extend([(one, Input::Disconnected(other)), (other, Input::Disconnected(one))]);
        } else if connection.state == State::Closed && can_connect {
            let number = connection.number + 1;
            *connection = Connection { number, state: State::Open, arrivals: [now; 2] };
            inputs.extend([(one, Input::Connected(other)), (other, Input::Connected(one))]);
        }
        inputs
    }
}
