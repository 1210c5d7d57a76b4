//! The messages under way.
//!
//! Between two members they arrive in the order of sending, as over a connection, unless the bounds let
//! them be lost, overtaken or repeated. No bound is needed for a message that never arrives: a state in
//! which it is still under way is the same to everybody.
//!
//! Lost in any case, so that they do not multiply the states:
//! - answers that nobody waits for any more: nothing would come of them;
//! - messages of a term that both ends have left.

use quorate_core::raft::RoleKind;

use super::table::{Kind, Number, Sent, Table};

/// Sorted by links, so that the order of messages on different links makes no difference.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Wire(Vec<Number>);

/// How a message arrives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Arrival {
    /// Those before it on its link are lost.
    InOrder,
    /// The same, and it arrives once more.
    Repeated,
    /// It overtakes those before it.
    Early,
}

impl Wire {
    /// Each message, with its place and the number of those before it on its link.
    pub fn messages(&self, table: &Table) -> impl Iterator<Item = (usize, Number, u8)> {
        let (mut last, mut before) = (None, 0);
        self.0.iter().enumerate().map(move |(at, number)| {
            let link = table.sent(*number).link();
            before = if last.replace(link) == Some(link) { before + 1 } else { 0 };
            (at, *number, before)
        })
    }

    /// A message leaves.
    pub fn put(&mut self, number: Number, table: &Table) {
        let link = table.sent(number).link();
        let at = self.0.partition_point(|other| table.sent(*other).link() <= link);
        self.0.insert(at, number);
    }

    /// The message at a place arrives.
    pub fn take(&mut self, at: usize, arrival: Arrival, table: &Table) {
        let link = table.sent(self.0[at]).link();
        let first = self.0.partition_point(|other| table.sent(*other).link() < link);
        match arrival {
            Arrival::InOrder => drop(self.0.drain(first..=at)),
            Arrival::Repeated => drop(self.0.drain(first..at)),
            Arrival::Early => drop(self.0.remove(at)),
        }
    }

    /// Loses what is lost in any case.
    pub fn forget(&mut self, nodes: &[Number], table: &Table) {
        self.0.retain(|number| {
            let Sent { from, to, term, kind } = table.sent(*number);
            let (sender, receiver) = (table.known(nodes[from]), table.known(nodes[to]));
            let is_role = |role| term == receiver.term && role == receiver.role;
            term > receiver.term
                || match kind {
                    Kind::ForCandidate => is_role(RoleKind::Candidate),
                    Kind::ForLeader => is_role(RoleKind::Leader),
                    Kind::ForReader => receiver.is_reading,
                    Kind::Refusal => false,
                    Kind::PreVote | Kind::Heartbeat | Kind::Other => {
                        term == receiver.term || term == sender.term
                    }
                }
        });
    }
}
