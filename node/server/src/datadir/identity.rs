//! Shares the core's `Admission` between tasks, and keeps the identity file up to date with it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_core::link::TimeoutScale;
use quorate_core::migration::Status;
use quorate_core::startup::{
    Admission, AdmissionState, Introduction, PeerProcesses, Rejection, Started,
};
use quorate_core::store::Store;
use quorate_core::types::{NodeId, Ticks};
use quorate_core::wal::Identity;
use tokio::sync::Notify;
use tokio::task::block_in_place;

use super::rejection::Advice;
use super::{CreatedDirs, DataDir};
use crate::disk::Disk;
use crate::error::ErrorKind;
use crate::supervisor::{self, PanicGuard, fail_with};

/// The admission of this member, and the directory of its identity file.
pub(crate) struct DirectoryIdentity {
    /// The IDs of the member that owns the directory.
    pub identity: Identity,
    /// The record of its migration from etcd, which members that are replaced later need.
    migration: Option<Status>,
    /// The recovery steps for this member.
    pub advice: Advice,
    created: CreatedDirs,
    state: Mutex<(Admission, Disk)>,
    /// Has its own lock, because connections must not wait for an fsync.
    processes: Mutex<PeerProcesses>,
    /// Consensus reads these, and must not wait for an fsync.
    is_admitted: AtomicBool,
    restarted_peers: Mutex<BTreeSet<NodeId>>,
    rejected: Notify,
}

impl DirectoryIdentity {
    /// Takes over from the planner. `disk` is `member/`.
    pub(crate) fn new(
        started: &Started,
        data: &DataDir,
        disk: Disk,
        advice: Advice,
        election: Ticks,
    ) -> Self {
        let scale = TimeoutScale::new(election);
        let admission = Admission::new(started, scale);
        Self {
            identity: started.wal.identity,
            migration: data.migration().cloned(),
            advice,
            created: data.created().clone(),
            is_admitted: AtomicBool::new(admission.state() == AdmissionState::Admitted),
            restarted_peers: Mutex::default(),
            state: Mutex::new((admission, disk)),
            processes: Mutex::new(PeerProcesses::new(started, scale)),
            rejected: Notify::new(),
        }
    }

    /// Returns the migration status, unless `store` shows that all members have migrated.
    pub(crate) fn pending_migration(&self, store: &Store) -> Option<&Status> {
        let status = self.migration.as_ref()?;
        (!status.decision()?.has_migrated(self.identity.member, store)).then_some(status)
    }

    /// Returns the introduction that identifies this member and its data directory to peers.
    pub(crate) fn introduce(&self) -> Introduction {
        self.with(|admission| admission.introduce())
    }

    /// Whether this member may campaign.
    pub(crate) fn is_admitted(&self) -> bool {
        self.is_admitted.load(Ordering::Acquire)
    }

    /// See [`Admission::restarted_peers`].
    pub(crate) fn restarted_peers(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.restarted_peers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `call` on the admission state. Any change is durable when this returns.
    pub(crate) fn with<T>(&self, call: impl FnOnce(&mut Admission) -> T) -> T {
        let (admission, disk) = &mut *self.lock();
        supervisor::check();
        let _guard = PanicGuard;
        let result = call(admission);
        let writes = admission.take_writes();
        if !writes.is_empty() {
            // This is rare, and the runtime moves the thread's other tasks to another one.
            let saved = block_in_place(|| writes.iter().try_for_each(|op| disk.execute(op)));
            saved.unwrap_or_else(|failed| fail_with(ErrorKind::Storage.with_cause(failed)));
        }
        self.is_admitted.store(admission.state() == AdmissionState::Admitted, Ordering::Release);
        self.restarted_peers().clone_from(admission.restarted_peers());
        if let AdmissionState::Rejected(_) = admission.state() {
            self.rejected.notify_one();
        }
        result
    }

    /// Locks the record of which process runs as each peer. Take no other lock while holding it.
    pub(crate) fn processes(&self) -> MutexGuard<'_, PeerProcesses> {
        self.processes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until this member is rejected.
    pub(crate) async fn rejected(&self) -> Rejection {
        loop {
            if let AdmissionState::Rejected(rejection) = self.lock().0.state() {
                return rejection;
            }
            self.rejected.notified().await;
        }
    }

    /// Stops the member.
    pub(crate) fn exit(&self, rejection: Rejection) -> ! {
        let (admission, _) = &*self.lock();
        self.advice.exit(rejection, admission.is_disposable().then_some(&self.created))
    }

    /// Records that the history contradicts that of the quorum of `peer`, and stops the member.
    pub(crate) fn exit_diverged(&self, peer: NodeId) -> ! {
        let state = self.with(|admission| {
            admission.on_divergence(peer);
            admission.state()
        });
        let AdmissionState::Rejected(rejection) = state else { unreachable!("it was rejected") };
        self.exit(rejection)
    }

    fn lock(&self) -> MutexGuard<'_, (Admission, Disk)> {
        // The holder may be in an fsync, which must not block the thread that serves the peers.
        let wait = || self.state.lock().unwrap_or_else(PoisonError::into_inner);
        // An error holds the lock if that is poisoned, so it is dropped first.
        self.state.try_lock().ok().unwrap_or_else(|| block_in_place(wait))
    }
}
