//! A node whose store is lost while its log is whole.
//!
//! All that it has promised is in its log, so it votes and acknowledges as before, and the others lose
//! no quorum. But the log begins behind entries that were in the store only. So it asks the others for
//! their state, one after the other, whether they lead or not:
//! ```text
//!   lost store                                        another node
//!   log        begins behind 40, ends at 90           applied 80
//!   ask-state 40            ------------------------> captures its state
//!   keeps the parts         <------------------------ state 80, part by part
//!   log        begins behind 80, ends at 90; store 80 --> goes on like after any snapshot
//! ```
//! It does not campaign meanwhile: the log does not tell who counted where it begins.
//!
//! Invariants:
//! - S1. The log keeps every entry behind the state: they may be acknowledged.
//! - S2. A state that ends before the log begins is of no use.
//! - S3. One state is under way to each node that asks, at most.
//! - S4. No state is given up while its parts come, however long it is and whoever sends it.
//! - S5. States of two processes of a node have different numbers. A term tells a leader's snapshots apart, but a
//!   follower may restart within one, and capture other bytes at the same index.
//!
//! Not here: how the parts are kept (`install.rs`) and paced (`outgoing.rs`).

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::install::IncomingSnapshot;
use super::outgoing::{OutgoingSnapshot, Outlook};
use super::{Message, Output, Raft};
use crate::planted;
use crate::planted::Bug;
use crate::snap::{Chunk, Order, OutgoingId};
use crate::types::{Index, NodeId, Term, Ticks};

/// Without a part for so many election timeouts, the next node is asked.
const PATIENCE: u64 = 10;

/// Who is asked for a state.
#[derive(Clone, Debug)]
pub struct LostStore {
    others: Vec<NodeId>,
    /// Those whose release does not know the question.
    mute: BTreeSet<NodeId>,
    asked: Option<NodeId>,
    /// Since the question, or since the last part.
    silence: Ticks,
}

impl LostStore {
    /// One of these nodes may help.
    pub fn new(others: Vec<NodeId>) -> Self {
        Self { others, mute: BTreeSet::new(), asked: None, silence: Ticks(0) }
    }

    /// The node after the one that was asked last.
    fn next(&self) -> Option<NodeId> {
        let place = self.others.iter().position(|node| Some(*node) == self.asked);
        let first = place.map_or(0, |place| place + 1);
        let mut all = self.others.iter().cycle().skip(first).take(self.others.len());
        all.find(|node| !self.mute.contains(node)).copied()
    }
}

impl Raft {
    /// Whether the store is lost, and no other state has come yet.
    #[must_use]
    pub fn lacks_store(&self) -> bool {
        self.lost_store.is_some()
    }

    /// Whether a node runs a release that can be asked for its state.
    pub fn may_ask(&mut self, node: NodeId, may: bool) {
        let Some(lost) = &mut self.lost_store else { return };
        if may {
            lost.mute.remove(&node);
        } else {
            lost.mute.insert(node);
        }
    }

    /// Time passes for the states that are under way, in both directions.
    pub(super) fn tick_states(&mut self) {
        self.given.retain(|_, outgoing| outgoing.tick(false) == Outlook::Good);
        let Some(lost) = &mut self.lost_store else { return };
        lost.silence.0 += 1;
        let patience = match self.incoming {
            IncomingSnapshot::Receiving(_) => PATIENCE * self.config.election.0,
            IncomingSnapshot::Idle if lost.asked.is_none() => 0,
            IncomingSnapshot::Idle => self.config.election.0,
            IncomingSnapshot::Resetting(..) | IncomingSnapshot::Installing(_) => return,
        };
        if lost.silence.0 > patience {
            self.ask_next();
        }
    }

    /// S4. A part has come, of a state that was asked for or of a leader's snapshot.
    pub(super) fn part_arrived(&mut self) {
        let ignored = planted!(self.config.planted, Bug::LeadersPartsAreSilence);
        if let Some(lost) = self.lost_store.as_mut().filter(|_| !ignored) {
            lost.silence = Ticks(0);
        }
    }

    /// Asks the next node, whatever has come from the last one.
    pub(super) fn ask_next(&mut self) {
        self.drop_arrival();
        let from = self.log.base().index;
        let Some(lost) = &mut self.lost_store else { return };
        lost.silence = Ticks(0);
        lost.asked = lost.next();
        if let Some(asked) = lost.asked {
            self.send(asked, Message::AskState { from });
        }
    }

    /// Another node has lost its store, and needs a state that holds `from`.
    pub(super) fn on_ask_state(&mut self, node: NodeId, from: Index) {
        let from = from.max(self.log.base().index);
        let has_state = !self.lacks_store() && self.may_apply() && self.applied >= from;
        if has_state && !self.given.contains_key(&node) {
            self.last_outgoing = OutgoingId(self.last_outgoing.0 + 1);
            let process = self.config.boot << 32; // S5
            let (id, election) = (OutgoingId(process | self.last_outgoing.0), self.config.election);
            let state = OutgoingSnapshot::new(id, self.applied, election, self.bounds, None);
            self.given.insert(node, state);
        }
    }

    /// A part of the state that was asked for.
    pub(super) fn on_state(&mut self, from: NodeId, term: Term, id: OutgoingId, chunk: Chunk) {
        let begins = self.log.base().index;
        let Some(lost) = &mut self.lost_store else { return };
        if lost.asked != Some(from) || chunk.snapshot.index < begins {
            return; // S2
        }
        let arrival = match self.incoming {
            IncomingSnapshot::Receiving(arrival) => Some(arrival),
            IncomingSnapshot::Idle => None,
            IncomingSnapshot::Resetting(..) | IncomingSnapshot::Installing(_) => return,
        };
        lost.silence = Ticks(0);
        if term > self.hard.term {
            self.enter_term(term); // The state may hold entries of that term.
        }
        match arrival {
            Some(arrival) if !arrival.is_given() => {} // The leader sends its own.
            Some(arrival) if arrival.is(id) => self.on_next(arrival, chunk),
            Some(_) | None if chunk.offset == 0 => self.begin_arrival(from, id, chunk, true),
            Some(_) | None => self.send(from, Message::StateKept { outgoing: id, end: 0 }),
        }
    }

    /// The node that has asked has kept the parts up to `end`.
    pub(super) fn on_state_kept(&mut self, from: NodeId, id: OutgoingId, end: u64) {
        let Some(outgoing) = self.given.get_mut(&from).filter(|outgoing| outgoing.is(id)) else {
            return;
        };
        if outgoing.is_all(end) {
            self.given.remove(&from);
            self.captures.remove(&id);
            let over = Order::Release { outgoing: id, to: from, arrived: true };
            self.orders.push(Output::Snapshot(over));
        } else if outgoing.kept(end, 0) == Outlook::Over {
            self.given.remove(&from);
        }
    }

    /// Requests the next parts from the driver, or sends them.
    pub(super) fn send_states(&mut self) {
        if self.given.is_empty() {
            return;
        }
        let nodes: Vec<NodeId> = self.given.keys().copied().collect();
        for to in nodes {
            let Some(outgoing) = self.given.get_mut(&to) else { continue };
            let id = outgoing.id();
            if let Some(offset) = outgoing.take_demand() {
                self.captures.insert(id, to);
                self.orders.push(Output::Snapshot(Order::Capture { outgoing: id, to, offset }));
            }
            for chunk in outgoing.take_chunks() {
                self.send(to, Message::State { outgoing: id, chunk });
            }
        }
    }
}
