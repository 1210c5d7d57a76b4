//! Tracks which releases the members run. The core's `version.rs` has the rules.
//!
//! ```text
//!   peer handshake --> release too old for the cluster? rejected, with the remedy
//!                 \--> recorded for consensus and for downgrade requests
//!   the cluster version exceeds this member's release --> the member stops
//! ```

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_common::version;
use quorate_core::api::Unavailable;
use quorate_core::feature::{FeatureLevel, ReportedLevels};
use quorate_core::link;
use quorate_core::store::Store;
use quorate_core::types::NodeId;
use quorate_core::version::{Release, Releases};
use tokio::sync::Notify;

/// The releases and feature levels that members have reported.
#[derive(Debug)]
pub(crate) struct KnownReleases {
    reported: Mutex<Releases>,
    levels: Mutex<ReportedLevels>,
    /// Members that are known to run the first release.
    old: Mutex<BTreeSet<NodeId>>,
    /// A lock-free copy of whether `old` is nonempty.
    has_old: AtomicBool,
    /// Notified when the cluster version no longer admits this release.
    unsupported: Notify,
}

impl KnownReleases {
    /// Starts with only this member's own release.
    pub(crate) fn new(own: NodeId) -> Self {
        let mut reported = Releases::default();
        reported.note(own, Some(version::RELEASE));
        let mut levels = ReportedLevels::default();
        levels.note(own, FeatureLevel::LATEST);
        let (reported, levels) = (Mutex::new(reported), Mutex::new(levels));
        let (old, has_old) = Default::default();
        Self { reported, levels, old, has_old, unsupported: Notify::new() }
    }

    /// Records a peer's release, if it reported one, and its feature level.
    pub(crate) fn record(&self, member: NodeId, release: Option<Release>, level: FeatureLevel) {
        self.reported().note(member, release);
        self.levels().note(member, level);
    }

    /// Returns the feature levels that members have reported since this one started.
    pub(crate) fn levels(&self) -> MutexGuard<'_, ReportedLevels> {
        self.levels.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a peer's protocol version, which implies the commands that it supports.
    pub(crate) fn record_protocol(&self, member: NodeId, protocol: u64) {
        let is_old = !link::supports_auth(protocol);
        self.change_old(|old| _ = if is_old { old.insert(member) } else { old.remove(&member) });
    }

    /// Stops counting removed members as old ones.
    pub(crate) fn forget_removed(&self, store: &Store) {
        self.change_old(|old| old.retain(|member| !store.has_removed(*member)));
    }

    /// Whether a member is known to run the first release.
    pub(crate) fn has_old_members(&self) -> bool {
        self.has_old.load(Ordering::Relaxed)
    }

    /// Checks that all members can read log entries about the cluster version.
    pub(crate) fn can_read_versions(&self, store: &Store) -> Result<(), Unavailable> {
        store.may_require_versions(&self.reported())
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

    fn change_old(&self, change: impl FnOnce(&mut BTreeSet<NodeId>)) {
        let mut old = self.old.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut old);
        self.has_old.store(!old.is_empty(), Ordering::Relaxed);
    }

    fn reported(&self) -> MutexGuard<'_, Releases> {
        self.reported.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
