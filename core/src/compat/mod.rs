//! Released items that this crate no longer uses.

#[allow(deprecated)]
pub mod response_budget;

use alloc::vec::Vec;

use crate::maintenance::Comparison;
use crate::planted::Bug;
use crate::snap::SnapshotFiles;
use crate::store::{Loader, Refill, RefillStep, Store, Values};
use crate::types::{ClusterId, NodeId};

impl Store {
    /// Equivalent to [`Store::new`].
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

impl Loader {
    /// Equivalent to [`Loader::new`].
    #[must_use]
    pub fn with_planted(_: Option<Bug>, _member: NodeId) -> Self {
        Self::new()
    }
}

impl Refill {
    /// Equivalent to [`Refill::begin`].
    #[must_use]
    pub fn with_planted(cluster: ClusterId, _: Option<Bug>) -> (Self, Vec<RefillStep>) {
        Self::begin(cluster)
    }
}

impl SnapshotFiles {
    /// Returns `self` unchanged.
    #[must_use]
    pub fn with_planted(self, _: Option<Bug>) -> Self {
        self
    }
}

impl Comparison {
    /// Returns `self` unchanged.
    #[must_use]
    pub fn with_planted(self, _: Option<Bug>) -> Self {
        self
    }
}
