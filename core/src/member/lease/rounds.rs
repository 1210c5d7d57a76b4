//! Batches lease work into ReadIndex rounds, which confirm leadership.
//!
//! ```text
//!   calls, expired leases --> waiting --start--> in_flight --quorum confirms--> ready
//!                             (next round)       (at most one)                  (awaits apply)
//! ```
//!
//! A quorum confirms a round after it starts, and therefore after all its calls arrived. The batch
//! is served once its read index is applied. A call that needs another round does not wait for the
//! store again, or a constantly lagging store would make it late in every round. Followers keep
//! retrying while the store lags, so timed-out calls are dropped.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::types::{Index, LeaseId, NodeId, Ticks};

/// The origin of a lease request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Caller {
    /// A local client, identified by its request number.
    Local(u64),
    /// A client of another member.
    Peer {
        node: NodeId,
        /// The boot ID of that member's process.
        boot: u64,
        /// The request number on that member.
        n: u64,
    },
}

/// A KeepAlive or TimeToLive request on the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Call {
    pub caller: Caller,
    pub lease: LeaseId,
    /// True for KeepAlive.
    pub renew: bool,
    pub arrived_at: Ticks,
    /// Whether the read index of one of this call's earlier rounds is already applied.
    pub is_covered: bool,
}

impl Call {
    pub(crate) fn new(caller: Caller, lease: LeaseId, renew: bool, arrived_at: Ticks) -> Self {
        Self { caller, lease, renew, arrived_at, is_covered: false }
    }

    /// Marks the call's read index as applied.
    pub(crate) fn covered(self) -> Self {
        Self { is_covered: true, ..self }
    }
}

/// The work of one round.
#[derive(Clone, Debug, Default)]
pub(crate) struct Batch {
    pub calls: Vec<Call>,
    pub expired: Vec<LeaseId>,
    pub started_at: Ticks,
}

impl Batch {
    fn is_empty(&self) -> bool {
        self.calls.is_empty() && self.expired.is_empty()
    }
}

/// The rounds of one leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rounds {
    round: u64,
    waiting: Batch,
    in_flight: Option<Batch>,
    /// Confirmed batches, oldest first. Their read indexes never decrease.
    ready: VecDeque<(Index, Batch)>,
    /// Confirmed calls that need not wait for the store.
    covered: Vec<Batch>,
    /// Work that needs a proposal and is blocked by a leadership transfer.
    postponed: Batch,
}

impl Rounds {
    /// Adds a call to the next round.
    pub(crate) fn call(&mut self, call: Call) {
        self.waiting.calls.push(call);
    }

    /// Requeues the calls that have not timed out.
    pub(crate) fn retry(&mut self, calls: Vec<Call>, now: Ticks, timeout: Ticks) {
        let awaited = calls.into_iter().filter(|call| now.0 - call.arrived_at.0 <= timeout.0);
        self.waiting.calls.extend(awaited);
    }

    /// Adds expired leases to the next round.
    pub(crate) fn expired(&mut self, leases: Vec<LeaseId>) {
        self.waiting.expired.extend(leases);
    }

    /// Sets work aside for the duration of a leadership transfer.
    pub(crate) fn postpone(&mut self, calls: impl Iterator<Item = Call>, expired: Vec<LeaseId>) {
        self.postponed.calls.extend(calls);
        self.postponed.expired.extend(expired);
    }

    /// Moves postponed work to the next round.
    pub(crate) fn resume(&mut self) {
        self.waiting.calls.append(&mut self.postponed.calls);
        self.waiting.expired.append(&mut self.postponed.expired);
    }

    pub(crate) fn should_start(&self) -> bool {
        self.in_flight.is_none() && !self.waiting.is_empty()
    }

    /// Starts a round and returns its number, if work is waiting and no round is in flight.
    pub(crate) fn start(&mut self, now: Ticks) -> Option<u64> {
        if !self.should_start() {
            return None;
        }
        self.round += 1;
        let waiting = core::mem::take(&mut self.waiting);
        self.in_flight = Some(Batch { started_at: now, ..waiting });
        Some(self.round)
    }

    /// Records a quorum's confirmation. Ignores rounds that started before a leader change.
    pub(crate) fn confirmed(&mut self, round: u64, index: Index) {
        let Some(mut batch) = self.in_flight.take_if(|_| round == self.round) else { return };
        let calls: Vec<Call> = batch.calls.extract_if(.., |call| call.is_covered).collect();
        if !calls.is_empty() {
            self.covered.push(Batch { calls, expired: Vec::new(), started_at: batch.started_at });
        }
        if !batch.is_empty() {
            self.ready.push_back((index, batch));
        }
    }

    /// Whether a confirmed batch can be served.
    pub(crate) fn has_ready(&self, applied: Index) -> bool {
        !self.covered.is_empty() || self.ready.front().is_some_and(|(index, _)| *index <= applied)
    }

    /// Returns the number of queued calls and expired leases.
    pub(crate) fn pending_count(&self) -> usize {
        let batches =
            self.ready.iter().map(|(_, batch)| batch).chain(&self.covered).chain(&self.in_flight);
        batches
            .chain([&self.waiting, &self.postponed])
            .map(|batch| batch.calls.len() + batch.expired.len())
            .sum()
    }

    /// Whether a confirmed round waits for the store.
    pub(crate) fn await_store(&self) -> bool {
        !self.ready.is_empty() || !self.covered.is_empty()
    }

    /// Returns the confirmed batches that can be served at `applied`.
    pub(crate) fn take_ready(&mut self, applied: Index) -> Vec<Batch> {
        let ready = self.ready.iter().take_while(|(index, _)| *index <= applied).count();
        if ready == 0 && self.covered.is_empty() {
            return Vec::new(); // The common case.
        }
        self.covered.drain(..).chain(self.ready.drain(..ready).map(|(_, batch)| batch)).collect()
    }

    /// Drops timed-out calls. Expired leases stay in their batch, because a later round would make
    /// them wait for a higher index.
    pub(crate) fn drop_timed_out(&mut self, now: Ticks, timeout: Ticks) {
        // Calls pile up while a round is unconfirmed. Doubling the timeout amortizes the scan.
        if self.waiting.calls.first().is_some_and(|call| now.0 - call.arrived_at.0 > 2 * timeout.0)
        {
            let calls = core::mem::take(&mut self.waiting.calls);
            self.retry(calls, now, timeout);
        }
        let old = self.ready.partition_point(|(_, batch)| now.0 - batch.started_at.0 > timeout.0);
        if old == 0 {
            return;
        }
        let ending = self.ready.drain(..old).filter(|(_, batch)| !batch.expired.is_empty());
        for (index, batch) in ending.rev().collect::<Vec<_>>() {
            self.ready.push_front((index, Batch { calls: Vec::new(), ..batch }));
        }
    }

    /// Discards all rounds after a leader change. The callers retry.
    pub(crate) fn clear(&mut self) {
        // Keep counting, so that a late confirmation matches no round.
        *self = Self { round: self.round + 1, ..Self::default() };
    }
}
