//! Batches the linearizable reads of local clients into ReadIndex rounds.
//!
//! ```text
//!   waiting --request--> in flight (one round) --response--> ready --applied--> readable
//!                           | leader change: fail
//! ```
//! A read that arrives during a round waits for the next one, because this round's index may
//! predate it. One lost request therefore blocks all of the member's reads, so it is retried sooner
//! than other requests: after two heartbeats, with exponential backoff.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use super::RETRY_INTERVAL;
use crate::types::{Index, Ticks};

/// The request numbers of pending reads. Each queue is in arrival order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reads {
    round: u64,
    waiting: VecDeque<u64>,
    in_flight: VecDeque<u64>,
    /// When the current round's request was last sent, or `None` if it must be sent.
    sent: Option<Ticks>,
    /// The delay before the request is resent.
    backoff: Ticks,
    initial_backoff: Ticks,
    ready: BTreeMap<Index, VecDeque<u64>>,
}

impl Reads {
    /// Creates an empty queue for the given heartbeat interval.
    pub(crate) fn new(heartbeat: Ticks) -> Self {
        Self { initial_backoff: doubled(heartbeat), ..Self::default() }
    }

    /// Queues read `n` for the next round.
    pub(crate) fn enqueue(&mut self, n: u64) {
        self.waiting.push_back(n);
    }

    /// Whether a ReadIndex request is due.
    pub(crate) fn is_request_due(&self) -> bool {
        self.begins_round() || (!self.in_flight.is_empty() && self.sent.is_none())
    }

    fn begins_round(&self) -> bool {
        self.in_flight.is_empty() && !self.waiting.is_empty()
    }

    /// Returns the round for which to request a read index now, if any.
    pub(crate) fn take_request(&mut self, now: Ticks) -> Option<u64> {
        if !self.is_request_due() {
            return None;
        }
        if self.begins_round() {
            self.round += 1;
            self.in_flight = core::mem::take(&mut self.waiting);
            self.backoff = self.initial_backoff;
        }
        self.sent = Some(now);
        Some(self.round)
    }

    /// Schedules a resend if the response is overdue.
    pub(crate) fn retry_overdue(&mut self, now: Ticks) {
        if self.sent.take_if(|sent| now.0 - sent.0 >= self.backoff.0).is_some() {
            self.backoff = doubled(self.backoff);
        }
    }

    /// Records the read index of `round`. An earlier round is ignored, because its index may
    /// predate the reads.
    pub(crate) fn confirmed(&mut self, round: u64, index: Index) {
        if round == self.round {
            let reads = core::mem::take(&mut self.in_flight);
            self.ready.entry(index).or_default().extend(reads);
            self.sent = None;
        }
    }

    /// Aborts the current round after a leader change, and returns its reads.
    pub(crate) fn leader_changed(&mut self) -> VecDeque<u64> {
        self.sent = None;
        self.round += u64::from(!self.in_flight.is_empty()); // A late response matches no round.
        core::mem::take(&mut self.in_flight)
    }

    /// Removes and returns the reads whose index is at most `applied`.
    pub(crate) fn take_readable(&mut self, applied: Index) -> Vec<u64> {
        let mut readable = Vec::new();
        while let Some(first) = self.ready.first_entry()
            && *first.key() <= applied
        {
            readable.extend(first.remove());
        }
        readable
    }

    /// Returns the number of pending reads.
    pub(crate) fn pending_count(&self) -> usize {
        self.waiting.len()
            + self.in_flight.len()
            + self.ready.values().map(VecDeque::len).sum::<usize>()
    }

    /// Whether a read waits for the store to catch up.
    pub(crate) fn await_store(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Forgets a read that has timed out. It is among the oldest, so the search is short however many wait.
    pub(crate) fn forget(&mut self, n: u64) {
        let take = |reads: &mut VecDeque<u64>| {
            reads.iter().position(|other| *other == n).and_then(|at| reads.remove(at)).is_some()
        };
        _ = self.ready.values_mut().chain([&mut self.in_flight, &mut self.waiting]).any(take);
        while let Some(first) = self.ready.first_entry()
            && first.get().is_empty()
        {
            first.remove();
        }
    }
}

/// Doubles a backoff, up to the retry interval of other requests.
fn doubled(backoff: Ticks) -> Ticks {
    Ticks(2 * backoff.0).min(RETRY_INTERVAL)
}
