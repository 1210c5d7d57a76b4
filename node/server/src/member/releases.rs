//! Tracks which releases the members run. The core's `version.rs` has the rules.
//!
//! ```text
//!   peer handshake --> release too old for the cluster? rejected, with the remedy
//!                 \--> recorded for consensus and for requests that need a feature level
//!   the cluster version exceeds this member's release --> the member stops
//! ```

use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_common::version;
use quorate_core::feature::{FeatureLevel, ReportedLevels};
use quorate_core::store::Store;
use quorate_core::types::NodeId;
use tokio::sync::Notify;

/// The feature levels that members have reported, and whether this release may still run.
#[derive(Debug)]
pub(crate) struct KnownReleases {
    levels: Mutex<ReportedLevels>,
    /// Notified when the cluster version no longer admits this release.
    unsupported: Notify,
}

impl KnownReleases {
    /// Starts with only this member's own feature level.
    pub(crate) fn new(own: NodeId) -> Self {
        let mut levels = ReportedLevels::default();
        levels.note(own, FeatureLevel::LATEST);
        Self { levels: Mutex::new(levels), unsupported: Notify::new() }
    }

    /// Records a peer's feature level.
    pub(crate) fn record(&self, member: NodeId, level: FeatureLevel) {
        self.levels().note(member, level);
    }

    /// Returns the feature levels that members have reported since this one started.
    pub(crate) fn levels(&self) -> MutexGuard<'_, ReportedLevels> {
        self.levels.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Handles a change of the cluster version.
    pub(crate) fn on_version_change(&self, store: &Store) {
        let version = store.version();
        tracing::info!("the cluster version is {version}");
        if version.admit(version::RELEASE).is_err() {
            self.unsupported.notify_one();
        }
    }

    /// Waits until the cluster version no longer admits this release.
    pub(crate) async fn unsupported(&self) {
        self.unsupported.notified().await;
    }
}
