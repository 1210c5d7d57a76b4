//! How much room the member's store takes, and has left.
//!
//! Clients' commands are compared with what is noted here, so that a put does not wait for the store's
//! lock. It is noted anew whenever something may have changed: entries were applied, history was
//! removed, tables were written or merged, or a second has passed.
//!
//! Not here: what follows from it (core's `router/room.rs` and `maintenance/auto_defrag.rs`).

mod disks;

use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::api::etcdserverpb::AlarmMember;
use quorate_core::maintenance::Sizes;
use quorate_core::member::{RESUME_BYTES, SpaceState};
use quorate_core::router::{DiskRoom, Room};
use quorate_core::snap::{SnapshotRoom, room_for_tables};
use quorate_core::store::{Store, alarm_name};
use quorate_core::types::NodeId;
use tokio::sync::watch;

use self::disks::{Disks, Look};
use super::{StorageError, Tables};
use crate::metrics::Metrics;
use crate::supervisor;

pub use self::disks::{Directories, measure};

/// What health checks and the status report. It names no path, because they need no authentication.
pub const PAUSED: &str = "appends are paused, because a disk is below its reserve";

/// After so long the disks are looked at again, if something was written.
const LOOK: Duration = Duration::from_millis(100);

/// The room of one member.
pub struct Space {
    member: NodeId,
    quota: Option<u64>,
    tables: Tables,
    /// Their bytes at the last look.
    files: AtomicU64,
    disks: Disks,
    capacity: Mutex<Capacity>,
    state: watch::Sender<SpaceState>,
    /// How many defragmentations are under way.
    pub defragmenting: watch::Sender<u64>,
    /// Whether clients are told to go elsewhere meanwhile.
    pub stops_for_defragmentation: bool,
}

/// The limits of clients' writes, as last noted.
#[derive(Clone, Copy)]
struct Capacity {
    of_quota: Room,
    with_disks: Room,
    in_use: u64,
}

impl Space {
    /// That of a member which has just read its store, and writes into these directories.
    pub fn new(
        member: NodeId,
        quota: Option<u64>,
        stops_for_defragmentation: bool,
        tables: Tables,
        store: &Store,
        directories: Directories,
    ) -> Self {
        supervisor::note_store_size(store.size_in_use());
        let disks = Disks::new(directories, &tables);
        let files = AtomicU64::new(tables.bytes());
        let capacity = Capacity { of_quota: Room::ENDLESS, with_disks: Room::ENDLESS, in_use: 0 };
        let space = Self {
            member,
            quota,
            tables,
            files,
            disks,
            capacity: Mutex::new(capacity),
            state: watch::Sender::default(),
            defragmenting: watch::Sender::new(0),
            stops_for_defragmentation,
        };
        space.note(store);
        space
    }

    /// The quota in bytes, as etcd shows it; below 0: there is none.
    pub fn quota(&self) -> i64 {
        self.quota.map_or(-1, |quota| i64::try_from(quota).unwrap_or(i64::MAX))
    }

    /// Bytes that the key space takes: those of its tables, or of the records if these are more,
    /// because tables are written late.
    pub fn size(&self, store: &Store) -> u64 {
        self.files.load(Ordering::Relaxed).max(store.size_in_use())
    }

    /// The room for what clients write.
    pub fn room(&self) -> Room {
        let Capacity { of_quota, with_disks, .. } = *self.lock();
        self.state().capacity(of_quota, with_disks)
    }

    /// The data disk, the WAL's disk and the store's size, as last measured.
    pub fn usage(&self) -> ([DiskRoom; 2], u64) {
        (self.measured_disks().into(), self.lock().in_use)
    }

    /// Why the member ignores entries, if it does.
    pub fn describe_pause(&self) -> Option<String> {
        let is_paused = self.state().pauses_appends();
        is_paused.then(|| format!("appends are paused: {}", self.describe_shortage()))
    }

    /// Names the fuller disk, and what the member needs on it.
    pub fn describe_shortage(&self) -> String {
        let ([data, wal], in_use) = self.usage();
        let Directories { data: data_path, log: wal_path } = &self.disks.directories;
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
    pub fn set_state(&self, state: SpaceState) -> SpaceState {
        let before = self.state();
        if before != state {
            self.state.send_replace(state);
        }
        before
    }

    pub fn watch_state(&self) -> watch::Receiver<SpaceState> {
        self.state.subscribe()
    }

    /// Whether the member has paused its appends, while a quorum continues without it.
    pub fn is_paused(&self) -> bool {
        self.state() == SpaceState::Paused
    }

    /// The free bytes of the fullest disk that the member writes to, at the last look.
    pub fn free_on_disk(&self) -> u64 {
        let Look { data, log, .. } = self.disks.look(&self.tables, LOOK);
        data.free.min(log.free)
    }

    /// The file systems of the backend and of the WAL, as last measured. It makes no system call.
    pub fn measured_disks(&self) -> (DiskRoom, DiskRoom) {
        let Look { data, log, .. } = self.disks.look(&self.tables, Duration::MAX);
        (data, log)
    }

    /// The space for a snapshot's chunks from `offset` on, at this moment.
    pub fn room_for_snapshot(&self, offset: u64) -> SnapshotRoom {
        let (data, (_, wal)) = (measure(&self.disks.directories.data), self.measured_disks());
        let free = self.state().free_for_snapshot(data, wal, offset);
        SnapshotRoom { free, store: self.files.load(Ordering::Relaxed) }
    }

    /// Notes what is left now.
    pub fn note(&self, store: &Store) {
        let Look { data, log, .. } = self.disks.look(&self.tables, LOOK);
        let mut capacity = self.lock();
        capacity.of_quota = Room::new(self.quota, store, self.member);
        capacity.with_disks = Room::with_disks(self.quota, store, self.member, data, log);
        capacity.in_use = store.size_in_use();
    }

    /// The same after alarms were raised or disarmed: somebody may have made room on the disk.
    pub fn note_alarms(&self, store: &Store) {
        self.disks.look(&self.tables, Duration::ZERO);
        self.note(store);
    }

    /// The same after tables were written. The store is locked last: to ask for their size may wait for a sync of fjall.
    pub fn note_tables<S: Deref<Target = Store>>(&self, store: impl FnOnce() -> S) {
        self.files.store(self.tables.bytes(), Ordering::Relaxed);
        self.disks.look(&self.tables, Duration::ZERO);
        let store = store();
        self.note(&store);
        supervisor::note_store_size(store.size_in_use());
    }

    /// Gives room back to the file system, for a store of so many bytes.
    pub fn defragment(&self, in_use: u64, metrics: &Metrics) -> Result<(), StorageError> {
        // After a compaction one may run by itself. It takes room, and then gives more back.
        self.tables.wait_for_merge();
        let free = self.disks.look(&self.tables, Duration::ZERO).data.free;
        check_room_for_merge(in_use.min(self.tables.bytes()), free)
            .map_err(StorageError::Failed)?;
        let begin = Instant::now();
        self.defragmenting.send_modify(|count| *count += 1);
        let merged = self.tables.merge();
        self.defragmenting.send_modify(|count| *count -= 1);
        let (before, after) = merged?;
        metrics.disk.defragmentations.observe(begin.elapsed());
        let seconds = begin.elapsed().as_secs_f32();
        tracing::info!(before, after, seconds, "defragmented the backend");
        Ok(())
    }

    /// The same automatically, if the waste is large for a store of `in_use` bytes.
    pub fn reclaim(&self, in_use: impl Fn() -> u64) -> Result<(), StorageError> {
        let is_worth_merging = || {
            let disk_left = self.disks.look(&self.tables, LOOK).data.usable();
            let (in_use, files) = (in_use(), self.tables.bytes());
            Sizes { in_use, files, quota: self.quota, disk_left }.is_worth_merging()
        };
        if !is_worth_merging() {
            return Ok(());
        }
        // The removal of history often makes fjall merge too, which may remove the same waste.
        self.tables.wait_for_worker();
        if is_worth_merging() {
            let begin = Instant::now();
            let (before, after) = self.tables.merge()?;
            let seconds = begin.elapsed().as_secs_f32();
            tracing::info!(before, after, seconds, "reclaimed disk space after compaction");
        }
        Ok(())
    }

    /// Waits for a merge that runs, and refuses later ones.
    pub fn close(&self) {
        self.tables.close();
    }

    /// Whether clients should go to other members for now.
    pub fn keeps_clients_away(&self) -> bool {
        self.is_paused() || (self.stops_for_defragmentation && *self.defragmenting.borrow() > 0)
    }

    fn state(&self) -> SpaceState {
        *self.state.borrow()
    }

    fn lock(&self) -> MutexGuard<'_, Capacity> {
        self.capacity.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Refuses a defragmentation of so many bytes of records that would fill the disk.
pub fn check_room_for_merge(records: u64, free: u64) -> Result<(), String> {
    let needed = room_for_tables(records);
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

/// Says in the log which alarms are raised now.
pub fn log_alarms(alarms: &[AlarmMember]) {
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
