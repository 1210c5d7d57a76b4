//! The reads of one member's clients on their way through ReadIndex (invariant M3).
//!
//! ```text
//!   arrived --> waiting --ask--> asked (one round at a time) --answered--> ready --applied--> out
//!                                  | leader changed: given up
//! ```
//! Reads that arrive while a round is under way wait for the next one: the index of this round may
//! have been noted before they arrived. So one lost question holds up all reads of the member, and is
//! repeated sooner than other requests: after two heartbeats, then after twice as long each time.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use super::ASK_AGAIN;
use crate::types::{Index, Ticks};

/// Reads by their request number, each list in the order of their arrival.
#[derive(Clone, Debug, Default)]
pub struct Reads {
    round: u64,
    waiting: VecDeque<u64>,
    asked: VecDeque<u64>,
    /// When the request for the open round was last sent; none if it must be sent (again).
    sent: Option<Ticks>,
    /// After how long it is sent again, and after how long the first time.
    pause: Ticks,
    first_pause: Ticks,
    ready: BTreeMap<Index, VecDeque<u64>>,
}

impl Reads {
    /// No reads, in a cluster with this time between two heartbeats.
    pub fn new(heartbeat: Ticks) -> Self {
        Self { first_pause: doubled(heartbeat), ..Self::default() }
    }

    /// A read arrives.
    pub fn arrived(&mut self, n: u64) {
        self.waiting.push_back(n);
    }

    /// Whether a request for a read index should leave.
    pub fn wants_to_ask(&self) -> bool {
        self.begins_round() || (!self.asked.is_empty() && self.sent.is_none())
    }

    fn begins_round(&self) -> bool {
        self.asked.is_empty() && !self.waiting.is_empty()
    }

    /// The round for which to request a read index now, if any.
    pub fn ask(&mut self, now: Ticks) -> Option<u64> {
        if !self.wants_to_ask() {
            return None;
        }
        if self.begins_round() {
            self.round += 1;
            self.asked = core::mem::take(&mut self.waiting);
            self.pause = self.first_pause;
        }
        self.sent = Some(now);
        Some(self.round)
    }

    /// A request that has been without an answer for too long is repeated.
    pub fn repeat_late(&mut self, now: Ticks) {
        if self.sent.take_if(|sent| now.0 - sent.0 >= self.pause.0).is_some() {
            self.pause = doubled(self.pause);
        }
    }

    /// The read index of `round`. That of an earlier round is ignored (M3).
    pub fn answered(&mut self, round: u64, index: Index) {
        if round == self.round {
            let asked = core::mem::take(&mut self.asked);
            self.ready.entry(index).or_default().extend(asked);
            self.sent = None;
        }
    }

    /// The leader changed: returns the reads of the open round, which fail.
    pub fn leader_changed(&mut self) -> VecDeque<u64> {
        self.sent = None;
        self.round += u64::from(!self.asked.is_empty()); // A late answer matches no round.
        core::mem::take(&mut self.asked)
    }

    /// The reads that may look at a store that applied up to `applied`.
    pub fn readable(&mut self, applied: Index) -> Vec<u64> {
        let mut readable = Vec::new();
        while let Some(first) = self.ready.first_entry()
            && *first.key() <= applied
        {
            readable.extend(first.remove());
        }
        readable
    }

    /// How many reads wait.
    pub fn open(&self) -> usize {
        self.waiting.len()
            + self.asked.len()
            + self.ready.values().map(VecDeque::len).sum::<usize>()
    }

    /// Whether a read waits for the store to catch up.
    pub fn await_store(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Forgets a read that has timed out. It is among the oldest, so the search is short however many wait.
    pub fn forget(&mut self, n: u64) {
        let take = |reads: &mut VecDeque<u64>| {
            reads.iter().position(|other| *other == n).and_then(|at| reads.remove(at)).is_some()
        };
        _ = self.ready.values_mut().chain([&mut self.asked, &mut self.waiting]).any(take);
        while let Some(first) = self.ready.first_entry()
            && first.get().is_empty()
        {
            first.remove();
        }
    }
}

/// Twice a pause, but no longer than other requests wait.
fn doubled(pause: Ticks) -> Ticks {
    Ticks(2 * pause.0).min(ASK_AGAIN)
}
