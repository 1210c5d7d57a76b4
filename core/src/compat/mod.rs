//! Released items that this crate no longer uses.

#[deprecated(
    since = "0.4.0",
    note = "use `limits`, `maintenance`, `member`, `router`, `startup`, `store` or `watch`"
)]
pub mod actors;
#[allow(deprecated)]
pub mod eager;
#[allow(deprecated)]
pub mod raft;
pub mod renamed;
#[allow(deprecated)]
pub mod response_budget;

use alloc::vec::Vec;

use crate::maintenance::HashCheck;
use crate::planted::Bug;
use crate::quorum::majority_value;
use crate::snap::SnapshotFiles;
use crate::store::{Fact, Loader, Refill, RefillStep, Store, Values};
use crate::types::{ClusterId, NodeId};

/// Equivalent to [`majority_value`].
#[deprecated(since = "0.4.0", note = "use `majority_value`")]
#[must_use]
pub fn agreed<T: Ord + Copy>(values: &mut [T]) -> T {
    majority_value(values)
}

impl Store {
    /// Equivalent to [`Store::new`].
    #[deprecated(since = "0.4.0", note = "use `Store::new`")]
    #[must_use]
    pub fn with_planted(_: Option<Bug>, _member: NodeId) -> Self {
        Self::new()
    }

    /// Equivalent to [`Store::hash_compaction`], which needs no values.
    #[deprecated(since = "0.4.0", note = "use `Store::hash_compaction`")]
    pub fn hash_compaction_with(&mut self, budget: usize, _: &mut Values) -> bool {
        self.hash_compaction(budget)
    }
}

impl Fact {
    /// Whether a lease was revoked or expired.
    #[deprecated(since = "0.4.0", note = "match on `LeaseRevoked` and `LeaseExpired`")]
    #[must_use]
    pub const fn ends_lease(&self) -> bool {
        match self {
            Self::LeaseRevoked(_) | Self::LeaseExpired(_) => true,
            Self::Restored
            | Self::LeaseGranted(..)
            | Self::LeaseRemaining(..)
            | Self::MemberListed(..)
            | Self::MemberRemoved(_)
            | Self::Version(_) => false,
        }
    }
}

impl Loader {
    /// Equivalent to [`Loader::new`].
    #[deprecated(since = "0.4.0", note = "use `Loader::new`")]
    #[must_use]
    pub fn with_planted(_: Option<Bug>, _member: NodeId) -> Self {
        Self::new()
    }
}

impl Refill {
    /// Equivalent to [`Refill::begin`].
    #[deprecated(since = "0.4.0", note = "use `Refill::begin`")]
    #[must_use]
    pub fn with_planted(cluster: ClusterId, _: Option<Bug>) -> (Self, Vec<RefillStep>) {
        Self::begin(cluster)
    }
}

impl SnapshotFiles {
    /// Returns `self` unchanged.
    #[deprecated(since = "0.4.0", note = "it has no effect")]
    #[must_use]
    pub fn with_planted(self, _: Option<Bug>) -> Self {
        self
    }
}

impl HashCheck {
    /// Returns `self` unchanged.
    #[deprecated(since = "0.4.0", note = "it has no effect")]
    #[must_use]
    pub fn with_planted(self, _: Option<Bug>) -> Self {
        self
    }
}
