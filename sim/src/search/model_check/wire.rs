//! The messages in flight.
//!
//! Each link delivers in order, like a connection, unless the bounds allow loss, reordering or
//! duplication. A message that never arrives needs no budget, because no member can distinguish it
//! from one that is still in flight.
//!
//! To limit the number of states, these are always dropped:
//! - responses that their recipient no longer waits for, which would have no effect;
//! - messages of a term that both ends have left.

use quorate_core::raft::RoleKind;

use super::table::{InternedId, Kind, MessageSummary, StepCache};

/// The messages, sorted by link so that the order across links does not distinguish states.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Wire(Vec<InternedId>);

/// How a message arrives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Arrival {
    /// Any earlier messages on its link are lost.
    InOrder,
    /// Like `InOrder`, but a duplicate stays in flight.
    Duplicated,
    /// It overtakes those before it.
    Reordered,
}

impl Wire {
    /// Returns each message with its index and the number of earlier messages on its link.
    pub(crate) fn messages(
        &self,
        table: &StepCache,
    ) -> impl Iterator<Item = (usize, InternedId, u8)> {
        let (mut last, mut before) = (None, 0);
        self.0.iter().enumerate().map(move |(at, number)| {
            let link = table.message(*number).link();
            before = if last.replace(link) == Some(link) { before + 1 } else { 0 };
            (at, *number, before)
        })
    }

    /// Appends a message to its link.
    pub(crate) fn put(&mut self, number: InternedId, table: &StepCache) {
        let link = table.message(number).link();
        let at = self.0.partition_point(|other| table.message(*other).link() <= link);
        self.0.insert(at, number);
    }

    /// Delivers the message at index `at`.
    pub(crate) fn take(&mut self, at: usize, arrival: Arrival, table: &StepCache) {
        let link = table.message(self.0[at]).link();
        let first = self.0.partition_point(|other| table.message(*other).link() < link);
        match arrival {
            Arrival::InOrder => drop(self.0.drain(first..=at)),
            Arrival::Duplicated => drop(self.0.drain(first..at)),
            Arrival::Reordered => drop(self.0.remove(at)),
        }
    }

    /// Drops the messages that are obsolete (see the module documentation).
    pub(crate) fn drop_obsolete(&mut self, nodes: &[InternedId], table: &StepCache) {
        self.0.retain(|number| {
            let MessageSummary { from, to, term, kind } = table.message(*number);
            let (sender, receiver) = (table.node(nodes[from]), table.node(nodes[to]));
            let is_role = |role| term == receiver.term && role == receiver.role;
            term > receiver.term
                || match kind {
                    Kind::ForCandidate => is_role(RoleKind::Candidate),
                    Kind::ForLeader => is_role(RoleKind::Leader),
                    Kind::ForReader => receiver.is_reading,
                    Kind::RejectedVote => false,
                    Kind::PreVote | Kind::Heartbeat | Kind::Other => {
                        term == receiver.term || term == sender.term
                    }
                }
        });
    }
}
