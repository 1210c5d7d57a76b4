//! Which releases the members run, and whether each may take part in its cluster.
//!
//! ```text
//!   another member greets, or answers --> too early for the cluster? refused, with what to do
//!                                    \--> consensus is told, and whoever begins a downgrade
//!   the version of the cluster rises above that of this member --> it stops
//! ```
//! Not here: any decision (core's `version.rs`), the headers (`peer/release_headers.rs`).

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

/// What a member knows of releases.
#[derive(Debug)]
pub struct KnownReleases {
    told: Mutex<Releases>,
    levels: Mutex<ReportedLevels>,
    /// Members that are known to run the first release.
    old: Mutex<BTreeSet<NodeId>>,
    /// Whether there are any, which can be read without the lock.
    has_old: AtomicBool,
    /// Told when this member may not go on.
    too_early: Notify,
}

impl KnownReleases {
    /// Those of a member that knows only its own.
    pub fn new(own: NodeId) -> Self {
        let mut told = Releases::default();
        told.note(own, Some(version::RELEASE));
        let mut levels = ReportedLevels::default();
        levels.note(own, FeatureLevel::LATEST);
        let (told, levels) = (Mutex::new(told), Mutex::new(levels));
        let (old, has_old) = Default::default();
        Self { told, levels, old, has_old, too_early: Notify::new() }
    }

    /// Another member runs this release; none: it does not say.
    pub fn note(&self, member: NodeId, release: Option<Release>, level: FeatureLevel) {
        self.told().note(member, release);
        self.levels().note(member, level);
    }

    /// The feature levels that members have reported since this one started.
    pub fn levels(&self) -> MutexGuard<'_, ReportedLevels> {
        self.levels.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Another member speaks this protocol, which tells which commands its release knows.
    pub fn note_protocol(&self, member: NodeId, protocol: u64) {
        let is_old = !link::knows_users(protocol);
        self.change_old(|old| _ = if is_old { old.insert(member) } else { old.remove(&member) });
    }

    /// The members in a store have changed.
    pub fn forget_removed(&self, store: &Store) {
        self.change_old(|old| old.retain(|member| !store.has_removed(*member)));
    }

    /// Whether a member is known to run the first release.
    pub fn has_old_members(&self) -> bool {
        self.has_old.load(Ordering::Relaxed)
    }

    /// Whether all members of a store can read entries of the log about versions.
    pub fn can_read_versions(&self, store: &Store) -> Result<(), Unavailable> {
        store.may_require_versions(&self.told())
    }

    /// The version in the store has changed.
    pub fn follow(&self, store: &Store) {
        let version = store.version();
        tracing::info!("the cluster version is {version}");
        if version.admit(version::RELEASE).is_err() {
            self.too_early.notify_one();
        }
    }

    /// Waits until this member may not go on.
    pub async fn too_early(&self) {
        self.too_early.notified().await;
    }

    fn change_old(&self, change: impl FnOnce(&mut BTreeSet<NodeId>)) {
        let mut old = self.old.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut old);
        self.has_old.store(!old.is_empty(), Ordering::Relaxed);
    }

    fn told(&self) -> MutexGuard<'_, Releases> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
