//! Tracks the lease requests of local clients on their way to the leader and back.
//!
//! ```text
//!   arrived --> unsent --> sent --response--> wait for apply (TimeToLive only) --> client
//!                 ^         |
//!                 +---------+  retry after a timeout or a leader change
//! ```
//!
//! Retries are safe: a duplicate renewal is harmless, and only the first response is used.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::member::RETRY_INTERVAL;
use crate::raft::LeaseRequest;
use crate::types::{Index, LeaseId, LeaseLife, Ticks};

/// Pending requests, by request number.
#[derive(Clone, Debug, Default)]
pub(crate) struct Calls {
    pending: BTreeMap<u64, PendingCall>,
    unsent: Vec<u64>,
    /// Responses that reflect an index which this member has not applied yet.
    awaiting_apply: BTreeMap<u64, (Index, Option<LeaseLife>)>,
    /// The requests in `awaiting_apply`, ordered by that index.
    awaited: BTreeSet<(Index, u64)>,
    /// When to scan for overdue responses.
    next_retry: Ticks,
}

#[derive(Clone, Debug)]
struct PendingCall {
    lease: LeaseId,
    renew: bool,
    sent_at: Ticks,
}

impl Calls {
    pub(crate) fn enqueue(&mut self, n: u64, lease: LeaseId, renew: bool) {
        self.pending.insert(n, PendingCall { lease, renew, sent_at: Ticks(0) });
        self.unsent.push(n);
    }

    pub(crate) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Returns the requests to send, and starts their retry timers.
    pub(crate) fn take_unsent(&mut self, now: Ticks) -> Vec<LeaseRequest> {
        if self.next_retry <= now {
            self.next_retry = Ticks(now.0 + RETRY_INTERVAL.0);
        }
        let mut requests = Vec::with_capacity(self.unsent.len());
        for n in self.unsent.drain(..) {
            if let Some(call) = self.pending.get_mut(&n) {
                call.sent_at = now;
                requests.push(LeaseRequest { n, lease: call.lease, renew: call.renew });
            }
        }
        requests
    }

    /// Requeues the requests that have had no response for `RETRY_INTERVAL`.
    pub(crate) fn retry_overdue(&mut self, now: Ticks) {
        if self.pending.is_empty() || now < self.next_retry {
            return;
        }
        let retry_at = |call: &PendingCall| Ticks(call.sent_at.0 + RETRY_INTERVAL.0);
        let late = self.pending.iter().filter(|(_, call)| retry_at(call) <= now);
        self.unsent = late.map(|(n, _)| *n).collect();
        let others = self.pending.values().map(retry_at).filter(|at| *at > now);
        self.next_retry = others.min().unwrap_or(Ticks(now.0 + RETRY_INTERVAL.0));
    }

    /// Requeues every outstanding request for the new leader.
    pub(crate) fn leader_changed(&mut self) {
        self.unsent = self.pending.keys().copied().collect();
    }

    /// Records a response and returns whether the client may have it now. A TimeToLive response
    /// lists keys from the local store, so it waits until that store has applied the leader's
    /// `index`.
    pub(crate) fn handle_response(
        &mut self,
        n: u64,
        life: Option<LeaseLife>,
        index: Index,
        applied: Index,
    ) -> bool {
        let Some(call) = self.pending.remove(&n) else { return false };
        let is_ready = call.renew || index <= applied;
        if !is_ready {
            self.awaiting_apply.insert(n, (index, life));
            self.awaited.insert((index, n));
        }
        is_ready
    }

    /// Returns the deferred responses whose index is now applied.
    pub(crate) fn take_ready(&mut self, applied: Index) -> Vec<(u64, Option<LeaseLife>)> {
        let mut ready = Vec::new();
        while let Some((_, n)) = self.awaited.first().copied().filter(|(at, _)| *at <= applied) {
            self.awaited.pop_first();
            ready.extend(self.awaiting_apply.remove(&n).map(|(_, life)| (n, life)));
        }
        ready
    }

    /// Returns the number of requests waiting for the leader or the store.
    pub(crate) fn pending_count(&self) -> usize {
        self.pending.len() + self.awaiting_apply.len()
    }

    /// Whether a response is waiting for the store to catch up.
    pub(crate) fn await_store(&self) -> bool {
        !self.awaiting_apply.is_empty()
    }

    /// Drops a timed-out request. Returns whether it was pending.
    pub(crate) fn forget(&mut self, n: u64) -> bool {
        let awaiting_apply = self.awaiting_apply.remove(&n);
        awaiting_apply.is_some_and(|(index, _)| self.awaited.remove(&(index, n)))
            || self.pending.remove(&n).is_some()
    }
}
