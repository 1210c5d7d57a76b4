//! Work on leases that needs a confirmed leader, batched into rounds.
//!
//! ```text
//!   calls, leases that are over --> waiting --ask--> asked --a quorum confirms--> ready
//!                                   (next round)     (one at a time)              (apply that far)
//! ```
//! A round is one of `raft/read.rs`. It is confirmed when a quorum has answered this leader after
//! the round began, and so after everything in it arrived. Its work is done when its index is
//! applied. A call that needs another round after that does not wait for the store again: one that
//! lags all the time would make it late in every round. While the store lags, other members go on
//! repeating their questions: so those that nobody waits for any more are dropped.
//!
//! Not here: the work itself (`member/lease.rs`).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::types::{Index, LeaseId, NodeId, Ticks};

/// The origin of a question about a lease.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Caller {
    /// A client of this member, by its request number.
    Own(u64),
    /// A client of another member.
    Peer {
        /// The member.
        node: NodeId,
        /// The run of its process.
        boot: u64,
        /// The request number there.
        n: u64,
    },
}

/// A question about a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Call {
    /// Its origin.
    pub caller: Caller,
    /// The lease.
    pub lease: LeaseId,
    /// Whether it is to be renewed.
    pub renew: bool,
    /// When it came.
    pub came: Ticks,
    /// Whether the store has applied the index of an earlier round of this call.
    pub is_covered: bool,
}

impl Call {
    /// One that has just come.
    pub fn new(caller: Caller, lease: LeaseId, renew: bool, came: Ticks) -> Self {
        Self { caller, lease, renew, came, is_covered: false }
    }

    /// The same, after the store has applied the index of its round.
    pub fn covered(self) -> Self {
        Self { is_covered: true, ..self }
    }
}

/// The work of one round.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// Questions.
    pub calls: Vec<Call>,
    /// Leases whose deadline has passed.
    pub over: Vec<LeaseId>,
    /// When the round began.
    pub began: Ticks,
}

impl Batch {
    fn is_empty(&self) -> bool {
        self.calls.is_empty() && self.over.is_empty()
    }
}

/// The rounds of one leader.
#[derive(Clone, Debug, Default)]
pub struct Rounds {
    round: u64,
    waiting: Batch,
    asked: Option<Batch>,
    /// The oldest first. Their indexes never fall.
    ready: VecDeque<(Index, Batch)>,
    /// The calls of confirmed rounds that need no index.
    covered: Vec<Batch>,
    /// What needs an entry, while a hand-over lets none be proposed.
    postponed: Batch,
}

impl Rounds {
    /// A question for the next round.
    pub fn call(&mut self, call: Call) {
        self.waiting.calls.push(call);
    }

    /// Questions for the next round that have waited before: those that somebody may still wait for.
    pub fn call_again(&mut self, calls: Vec<Call>, now: Ticks, timeout: Ticks) {
        let awaited = calls.into_iter().filter(|call| now.0 - call.came.0 <= timeout.0);
        self.waiting.calls.extend(awaited);
    }

    /// Leases that are over, for the next round.
    pub fn over(&mut self, leases: Vec<LeaseId>) {
        self.waiting.over.extend(leases);
    }

    /// Work that waits until a hand-over has failed.
    pub fn postpone(&mut self, calls: impl Iterator<Item = Call>, over: Vec<LeaseId>) {
        self.postponed.calls.extend(calls);
        self.postponed.over.extend(over);
    }

    /// There is no hand-over: such work is for the next round.
    pub fn resume(&mut self) {
        self.waiting.calls.append(&mut self.postponed.calls);
        self.waiting.over.append(&mut self.postponed.over);
    }

    /// Whether a round should begin.
    pub fn wants_to_ask(&self) -> bool {
        self.asked.is_none() && !self.waiting.is_empty()
    }

    /// Begins a round, if one should.
    pub fn ask(&mut self, now: Ticks) -> Option<u64> {
        if !self.wants_to_ask() {
            return None;
        }
        self.round += 1;
        let waiting = core::mem::take(&mut self.waiting);
        self.asked = Some(Batch { began: now, ..waiting });
        Some(self.round)
    }

    /// A quorum confirmed a round. If it is not the open one, it began under an earlier leader.
    pub fn confirmed(&mut self, round: u64, index: Index) {
        let Some(mut batch) = self.asked.take_if(|_| round == self.round) else { return };
        let calls: Vec<Call> = batch.calls.extract_if(.., |call| call.is_covered).collect();
        if !calls.is_empty() {
            self.covered.push(Batch { calls, over: Vec::new(), began: batch.began });
        }
        if !batch.is_empty() {
            self.ready.push_back((index, batch));
        }
    }

    /// Whether the work of a confirmed round can be done.
    pub fn has_ready(&self, applied: Index) -> bool {
        !self.covered.is_empty() || self.ready.front().is_some_and(|(index, _)| *index <= applied)
    }

    /// How much work waits.
    pub fn open(&self) -> usize {
        let batches =
            self.ready.iter().map(|(_, batch)| batch).chain(&self.covered).chain(&self.asked);
        batches
            .chain([&self.waiting, &self.postponed])
            .map(|batch| batch.calls.len() + batch.over.len())
            .sum()
    }

    /// Whether a confirmed round waits for the store.
    pub fn await_store(&self) -> bool {
        !self.ready.is_empty() || !self.covered.is_empty()
    }

    /// The work of confirmed rounds that can be done.
    pub fn take_ready(&mut self, applied: Index) -> Vec<Batch> {
        let ready = self.ready.iter().take_while(|(index, _)| *index <= applied).count();
        if ready == 0 && self.covered.is_empty() {
            return Vec::new(); // As after nearly every input.
        }
        self.covered.drain(..).chain(self.ready.drain(..ready).map(|(_, batch)| batch)).collect()
    }

    /// Drops questions that came longer ago than a call waits. Leases that are over keep their place: in a later round
    /// they would wait for a later index.
    pub fn give_up(&mut self, now: Ticks, timeout: Ticks) {
        // A round that is not confirmed holds up the next one. That is looked through seldom.
        if self.waiting.calls.first().is_some_and(|call| now.0 - call.came.0 > 2 * timeout.0) {
            let calls = core::mem::take(&mut self.waiting.calls);
            self.call_again(calls, now, timeout);
        }
        let old = self.ready.partition_point(|(_, batch)| now.0 - batch.began.0 > timeout.0);
        if old == 0 {
            return;
        }
        let ending = self.ready.drain(..old).filter(|(_, batch)| !batch.over.is_empty());
        for (index, batch) in ending.rev().collect::<Vec<_>>() {
            self.ready.push_front((index, Batch { calls: Vec::new(), ..batch }));
        }
    }

    /// The leader changed: all rounds are void, and their calls are repeated.
    pub fn clear(&mut self) {
        // The count goes on, so that a late confirmation matches no round.
        *self = Self { round: self.round + 1, ..Self::default() };
    }
}
