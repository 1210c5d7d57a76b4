//! Tracks the store's size, and the remaining quota and disk space.
//!
//! Writes are checked against these cached values, so that a put need not lock the store. They are
//! refreshed after entries are applied, history is removed or tables are written or merged, and
//! every second. The core's `router/capacity.rs` and `maintenance/auto_defrag.rs` act on them.

mod disks;

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::api::etcdserverpb::AlarmMember;
use quorate_core::maintenance::{EarlyMerge, Sizes};
use quorate_core::member::{RESUME_BYTES, SpaceState};
use quorate_core::router::{DiskSpace, WriteCapacity};
use quorate_core::snap::{Chunk, SnapshotSpace, space_for_tables};
use quorate_core::store::{Store, alarm_name};
use quorate_core::types::NodeId;
use tokio::sync::watch;

use self::disks::{Disks, Measurement};
use super::{StorageError, Tables};
use crate::metrics::Metrics;
use crate::supervisor;

pub(crate) use self::disks::{Directories, measure};

/// What health checks and the status report. It names no path, because they need no authentication.
pub(crate) const PAUSED: &str = "appends are paused, because a disk is below its reserve";

/// How long a disk measurement is reused.
const MEASUREMENT_TTL: Duration = Duration::from_millis(100);

/// A member's storage usage and limits.
pub(crate) struct Space {
    member: NodeId,
    quota: Option<u64>,
    tables: Tables,
    /// The size of the tables, as last measured.
    table_bytes: AtomicU64,
    disks: Disks,
    capacity: Mutex<Capacity>,
    state: watch::Sender<SpaceState>,
    /// Whether a snapshot may use half of the reserve, because the quorum needs this member.
    pub needs_snapshot: AtomicBool,
    /// The number of defragmentations in progress.
    pub defragmenting: watch::Sender<u64>,
    /// Whether clients are directed to other members during a defragmentation.
    pub stops_for_defragmentation: bool,
}

/// The cached limits on client writes.
#[derive(Clone, Copy)]
struct Capacity {
    quota_only: WriteCapacity,
    with_disks: WriteCapacity,
    in_use: u64,
}

impl Space {
    /// Starts tracking a newly loaded store and the disks of `directories`.
    pub(crate) fn new(
        member: NodeId,
        quota: Option<u64>,
        stops_for_defragmentation: bool,
        tables: Tables,
        store: &Store,
        directories: Directories,
    ) -> Self {
        supervisor::report_store_size(store.size_in_use());
        let disks = Disks::new(directories, &tables);
        let table_bytes = AtomicU64::new(tables.bytes());
        let capacity = Capacity {
            quota_only: WriteCapacity::ENDLESS,
            with_disks: WriteCapacity::ENDLESS,
            in_use: 0,
        };
        let space = Self {
            member,
            quota,
            tables,
            table_bytes,
            disks,
            capacity: Mutex::new(capacity),
            state: watch::Sender::default(),
            needs_snapshot: AtomicBool::new(false),
            defragmenting: watch::Sender::new(0),
            stops_for_defragmentation,
        };
        space.refresh(store);
        space
    }

    /// Returns the quota in bytes as etcd reports it, or -1 if there is none.
    pub(crate) fn quota(&self) -> i64 {
        self.quota.map_or(-1, |quota| i64::try_from(quota).unwrap_or(i64::MAX))
    }

    /// Returns the size of the tables, or of the records if that is larger, because tables are
    /// written with a delay.
    pub(crate) fn size(&self, store: &Store) -> u64 {
        self.table_bytes.load(Ordering::Relaxed).max(store.size_in_use())
    }

    /// Returns the capacity available to client writes.
    pub(crate) fn capacity(&self) -> WriteCapacity {
        let Capacity { quota_only, with_disks, .. } = *self.lock();
        self.state().capacity(quota_only, with_disks)
    }

    /// Returns the data disk, the WAL disk and the store's size, as last measured.
    pub(crate) fn usage(&self) -> ([DiskSpace; 2], u64) {
        (self.measured_disks().into(), self.lock().in_use)
    }

    /// Describes why appends are paused, if they are.
    pub(crate) fn describe_pause(&self) -> Option<String> {
        let is_paused = self.state().pauses_appends();
        is_paused.then(|| format!("appends are paused: {}", self.describe_shortage()))
    }

    /// Names the fuller disk, and what the member needs on it.
    pub(crate) fn describe_shortage(&self) -> String {
        let ([data, wal], in_use) = self.usage();
        let Directories { data: data_path, wal: wal_path } = &self.disks.directories;
        let (name, path, disk, in_use) = match data.left(in_use) <= wal.left(0) {
            true => ("data", data_path.parent().unwrap_or(data_path), data, in_use),
            false => ("WAL", wal_path.as_path(), wal, 0),
        };
        let needed = disk.needed(in_use).div_ceil(1 << 20);
        format!(
            "the {name} disk ({}) is below this member's reserve of {needed} MiB, with {} MiB free: \
             free disk space until it has {} MiB",
            path.display(),
            disk.free >> 20,
            needed + (RESUME_BYTES >> 20)
        )
    }

    /// Publishes the core's decision, and returns the previous one.
    pub(crate) fn set_state(&self, state: SpaceState) -> SpaceState {
        let before = self.state();
        if before != state {
            self.state.send_replace(state);
        }
        before
    }

    pub(crate) fn watch_state(&self) -> watch::Receiver<SpaceState> {
        self.state.subscribe()
    }

    /// Whether the member has paused its appends, while a quorum continues without it.
    pub(crate) fn is_paused(&self) -> bool {
        self.state() == SpaceState::Paused
    }

    /// Returns the free bytes on the fuller of the member's disks.
    pub(crate) fn free_on_disk(&self) -> u64 {
        let Measurement { data, wal, .. } = self.disks.measure(&self.tables, MEASUREMENT_TTL);
        data.free.min(wal.free)
    }

    /// Measures the free bytes beyond the reserve of the data disk.
    pub(crate) fn usable_for_data(&self) -> u64 {
        measure(&self.disks.directories.data).usable()
    }

    /// Returns the last measurements of the data and WAL disks, without a system call.
    pub(crate) fn measured_disks(&self) -> (DiskSpace, DiskSpace) {
        let Measurement { data, wal, .. } = self.disks.measure(&self.tables, Duration::MAX);
        (data, wal)
    }

    /// Measures the space available for a snapshot's chunks from this one on.
    pub(crate) fn space_for_snapshot(&self, chunk: &Chunk) -> SnapshotSpace {
        let (data, (_, wal)) = (measure(&self.disks.directories.data), self.measured_disks());
        let is_needed = self.needs_snapshot.load(Ordering::Relaxed);
        let free = self.state().free_for_chunk(is_needed, [data, wal], chunk);
        SnapshotSpace { free, store: self.table_bytes.load(Ordering::Relaxed) }
    }

    /// Recomputes the capacity.
    pub(crate) fn refresh(&self, store: &Store) {
        let Measurement { data, wal, .. } = self.disks.measure(&self.tables, MEASUREMENT_TTL);
        let mut capacity = self.lock();
        capacity.quota_only = WriteCapacity::new(self.quota, store, self.member);
        capacity.with_disks = WriteCapacity::with_disks(self.quota, store, self.member, data, wal);
        capacity.in_use = store.size_in_use();
    }

    /// Refreshes after an alarm change. Remeasures the disks, because an operator may have freed
    /// space.
    pub(crate) fn refresh_after_alarm(&self, store: &Store) {
        self.disks.measure(&self.tables, Duration::ZERO);
        self.refresh(store);
    }

    /// Refreshes after tables were written. Locks the store last, because reading the table size
    /// may wait for an fsync in fjall.
    pub(crate) fn refresh_tables<S: Deref<Target = Store>>(&self, store: impl FnOnce() -> S) {
        self.table_bytes.store(self.tables.bytes(), Ordering::Relaxed);
        self.disks.measure(&self.tables, Duration::ZERO);
        let store = store();
        self.refresh(&store);
        supervisor::report_store_size(store.size_in_use());
    }

    /// Merges all tables to free disk space. `in_use` is the size of the store's records.
    pub(crate) fn defragment(&self, in_use: u64, metrics: &Metrics) -> Result<(), StorageError> {
        // An automatic merge may be running after a compaction. It uses space before it frees more.
        self.tables.wait_for_merge();
        let free = self.disks.measure(&self.tables, Duration::ZERO).data.free;
        check_space_for_merge(in_use.min(self.tables.bytes()), free)
            .map_err(StorageError::Failed)?;
        let start = Instant::now();
        self.defragmenting.send_modify(|count| *count += 1);
        let merged = self.tables.merge();
        self.defragmenting.send_modify(|count| *count -= 1);
        let (before, after) = merged?;
        metrics.disk.defragmentations.observe(start.elapsed().as_secs_f64());
        let seconds = start.elapsed().as_secs_f32();
        tracing::info!(before, after, seconds, "defragmented the backend");
        Ok(())
    }

    /// Defragments if the wasted space is large for a store of `in_use` bytes.
    pub(crate) fn reclaim(&self, in_use: impl Fn() -> u64) -> Result<(), StorageError> {
        let is_worth_merging = || {
            let disk_left = self.disks.measure(&self.tables, MEASUREMENT_TTL).data.usable();
            let (in_use, files) = (in_use(), self.tables.bytes());
            Sizes { in_use, files, quota: self.quota, disk_left }.is_worth_merging()
        };
        if !is_worth_merging() {
            return Ok(());
        }
        // The removal of history often makes fjall merge too, which may remove the same waste.
        self.tables.wait_for_worker();
        if is_worth_merging() {
            let start = Instant::now();
            let (before, after) = self.tables.merge()?;
            let seconds = start.elapsed().as_secs_f32();
            tracing::info!(before, after, seconds, "reclaimed disk space after compaction");
        }
        Ok(())
    }

    /// Merges new tables before fjall would merge them with cold data.
    pub(crate) fn merge_early(&self) -> Result<(), StorageError> {
        let disk = self.disks.measure(&self.tables, MEASUREMENT_TTL).data;
        self.tables.merge_early(EarlyMerge::SMALLEST, disk)
    }

    /// Waits for a running merge, and rejects later ones.
    pub(crate) fn close(&self) {
        self.tables.close();
    }

    /// See [`Tables::abandon`].
    pub(crate) fn abandon(&self, reason: &'static str) {
        self.tables.abandon(reason);
    }

    /// Whether clients should go to other members for now.
    pub(crate) fn should_divert_clients(&self) -> bool {
        self.is_paused() || (self.stops_for_defragmentation && *self.defragmenting.borrow() > 0)
    }

    fn state(&self) -> SpaceState {
        *self.state.borrow()
    }

    fn lock(&self) -> MutexGuard<'_, Capacity> {
        self.capacity.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Rejects a defragmentation if rewriting `records` bytes would fill the disk.
pub(crate) fn check_space_for_merge(records: u64, free: u64) -> Result<(), String> {
    let needed = space_for_tables(records);
    if free >= needed {
        return Ok(());
    }
    Err(format!(
        "defragmentation needs {} MiB of free disk space, but only {} MiB is available: delete \
         keys and compact, or free disk space",
        needed.div_ceil(1 << 20),
        free >> 20
    ))
}

/// Logs the active alarms.
pub(crate) fn log_alarms(alarms: &[AlarmMember]) {
    if alarms.is_empty() {
        tracing::info!("all alarms are cleared");
    }
    for alarm in alarms {
        let member = NodeId(alarm.member_id);
        tracing::warn!(
            %member,
            alarm = alarm_name(alarm.alarm),
            "an alarm is raised: clients cannot write until it is disarmed (docs/operations.md)"
        );
    }
}
