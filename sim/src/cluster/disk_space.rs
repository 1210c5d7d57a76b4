//! The quota and the free disk space of members (MA-2).
//!
//! In some plans with a quota, other programs nearly fill the data disk or the WAL disk of a member
//! for half a second at a time. Either disk or the quota can then be the tightest limit. The fault
//! `low-disk-space` keeps one disk below its reserve. All limits are lifted when the faults end.

use quorate_core::member::SpaceState;
use quorate_core::router::{DiskSpace, WriteCapacity};

use super::Cluster;
use super::timeline::Phase;
use crate::base::ids::id;
use crate::base::time::{MILLI, Micros};

const MIB: u64 = 1 << 20;
/// Disk sizes, each with its documented reserve: the minimum, an eighth, and the maximum.
const DISKS: [(u64, u64); 3] =
    [(200 * MIB, 64 * MIB), (1024 * MIB, 128 * MIB), (100_000 * MIB, 256 * MIB)];
/// How many of a million runs with a quota have disks that fill up.
const FILLING_RUNS_PPM: u32 = 600_000;
/// How long the free space of a disk stays the same.
const PERIOD: Micros = 500 * MILLI;
/// In how many of a million periods a disk is nearly full.
const NEARLY_FULL_PPM: u32 = 400_000;
/// The spare bytes from which a member must no longer consider its disk full.
pub(crate) const AMPLE: u64 = 8 * MIB;
/// The bytes charged for a key-value in addition to its key and value.
pub(crate) const KV_OVERHEAD: u64 = 256;

/// A file system of a member.
#[derive(Debug)]
pub(crate) struct FileSystem {
    /// What the member measures.
    pub measured: DiskSpace,
    /// The free bytes beyond the reserve. Only the checker sees this.
    pub spare: u64,
}

impl FileSystem {
    const UNLIMITED: Self = Self {
        measured: DiskSpace { size: u64::MAX, free: u64::MAX, merging: 0 },
        spare: u64::MAX,
    };
}

/// The quota, while it applies.
pub(crate) fn quota(cluster: &Cluster) -> Option<u64> {
    Some(cluster.plan.settings.quota_bytes)
        .filter(|_| cluster.plan.settings.has_alarms() && cluster.timeline.phase == Phase::Safety)
}

/// The data disk and the WAL disk of a member, at this moment.
pub(crate) fn file_systems(cluster: &Cluster, member: usize) -> [FileSystem; 2] {
    if quota(cluster).is_none() && cluster.hosts[member].low_space.is_empty() {
        return [FileSystem::UNLIMITED; 2];
    }
    let run = cluster.keyed_rng("disk space");
    let fills = cluster.plan.settings.nearly_full_disks && run.happens(FILLING_RUNS_PPM);
    ["data", "wal"].map(|name| {
        let disk = run.named(name).of(member as u64);
        let (size, reserve) = DISKS[disk.below(DISKS.len() as u64) as usize];
        let period = disk.of(cluster.now / PERIOD);
        let wal_bytes = cluster.plan.settings.low_wal_space_bytes;
        let is_of_data = |fault: u32| wal_bytes == 0 && run.of(fault.into()).below(2) == 0;
        let is_low = |fault: &u32| is_of_data(*fault) == (name == "data");
        let low = if wal_bytes == 0 { reserve / 2 } else { wal_bytes };
        let (free, merging) = match quota(cluster) {
            _ if cluster.hosts[member].low_space.iter().any(is_low) => (low, 0),
            // Ranges from slightly below the reserve to about the reserve plus the quota.
            Some(quota) if fills && period.happens(NEARLY_FULL_PPM) => {
                let free = reserve - KV_OVERHEAD + period.named("free").below(quota.min(MIB));
                let is_merging = name == "data" && period.named("merges").below(4) == 0;
                (free, if is_merging { period.named("merged").below(quota) } else { 0 })
            }
            Some(_) | None => return FileSystem::UNLIMITED,
        };
        let measured = DiskSpace { size, free, merging };
        FileSystem { measured, spare: free.saturating_sub(reserve) }
    })
}

/// The bytes that a member can write to its fuller disk without using the reserve.
pub(crate) fn spare(cluster: &Cluster, member: usize) -> u64 {
    let [data, wal] = file_systems(cluster, member);
    let used = cluster.hosts[member].store().map_or(0, |store| store.size_in_use());
    // A merge rewrites all records. What a running one has written is no longer free anyway.
    data.spare.saturating_sub(used.saturating_sub(data.measured.merging)).min(wal.spare)
}

/// The capacity for client writes, as the member computes it.
pub(crate) fn capacity(cluster: &Cluster, member: usize) -> WriteCapacity {
    let Some(store) = cluster.hosts[member].store() else { return WriteCapacity::ENDLESS };
    let ([data, wal], quota) = (file_systems(cluster, member), quota(cluster));
    let with_disks =
        WriteCapacity::with_disks(quota, store, id(member), data.measured, wal.measured);
    state(cluster, member).capacity(WriteCapacity::new(quota, store, id(member)), with_disks)
}

/// How a member's disk space affects it.
pub(crate) fn state(cluster: &Cluster, member: usize) -> SpaceState {
    cluster.hosts[member].as_running().map_or(SpaceState::Required, |it| it.disks.state)
}
