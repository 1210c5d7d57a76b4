//! Released items that this crate no longer uses.

#[allow(deprecated)]
pub mod response_budget;

use alloc::vec::Vec;

use crate::maintenance::Comparison;
use crate::planted::Bug;
use crate::snap::SnapshotFiles;
use crate::store::{Loader, Refill, RefillStep, Store};
use crate::types::{ClusterId, NodeId};

impl Store {
    /// Equivalent to [`Store::new`].
    #[must_use]
    pub fn with_planted(_: Option<Bug>, _member: NodeId) -> Self {
        Self::new()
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
