//! Assigns deadlines to the leases that a new leader inherits, in bounded steps (LE-7).
//!
//! Visiting a million leases at once would delay heartbeats. A deadline counts from the promotion,
//! so it does not matter which step assigns it. The steps visit the leases in order of expiry, and
//! far faster than they can expire.

use alloc::collections::BTreeSet;
use core::ops::Bound;

use crate::types::{LeaseId, Seconds, Ticks};

/// The number of leases that one step visits.
pub(crate) const LEASES_PER_STEP: usize = 1000;
/// Spreads the deadlines to at most 800 per second.
const EXPIRIES_PER_TICK: usize = 8;

/// All leases, ordered by the TTL that a new leader gives them.
pub(crate) type ExpiryOrder = BTreeSet<(Seconds, LeaseId)>;

/// The progress of a new primary through the leases.
#[derive(Clone, Debug)]
pub(crate) struct Promotion {
    pub started_at: Ticks,
    /// Where the next step starts, unless all leases have been visited.
    cursor: Option<Bound<(Seconds, LeaseId)>>,
    /// The latest reserved deadline, and the number of leases that share it.
    latest: (Ticks, usize),
}

impl Promotion {
    pub(crate) fn new(started_at: Ticks) -> Self {
        Self { started_at, cursor: Some(Bound::Unbounded), latest: (Ticks(0), 0) }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.cursor.is_none()
    }

    /// Returns the next lease to visit.
    pub(crate) fn next_lease(&mut self, order: &ExpiryOrder) -> Option<LeaseId> {
        let next = order.range((self.cursor?, Bound::Unbounded)).next().copied();
        self.cursor = next.map(Bound::Excluded);
        next.map(|(_, id)| id)
    }

    /// Delays `deadline` to the first tick that has capacity for another expiry.
    pub(crate) fn spread(&self, deadline: Ticks) -> Ticks {
        let (latest, count) = self.latest;
        deadline.max(Ticks(latest.0 + u64::from(count == EXPIRIES_PER_TICK)))
    }

    /// Counts an expiry at a deadline that [`Self::spread`] returned.
    pub(crate) fn reserve(&mut self, deadline: Ticks) {
        let (latest, count) = self.latest;
        self.latest = (deadline, if deadline == latest { count + 1 } else { 1 });
    }
}
