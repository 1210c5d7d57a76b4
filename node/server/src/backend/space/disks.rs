//! Measures the free space on the file systems of the backend and the WAL, which may be the same.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::router::DiskSpace;
use rustix::fs::statvfs;

use crate::backend::Tables;

/// More bytes than clients can write between two measurements.
const AMPLE_BYTES: u64 = 1 << 30;
/// How long a file system may take to count the blocks of removed tables as free.
const FREE_DELAY: Duration = Duration::from_secs(2);

/// A directory on each of the member's disks.
pub(crate) struct Directories {
    /// A directory on the backend's disk.
    pub data: PathBuf,
    /// The WAL directory.
    pub wal: PathBuf,
}

/// The member's disks, with their latest measurement.
pub(crate) struct Disks {
    pub directories: Directories,
    last: Mutex<Measurement>,
}

/// The usage of both disks at one point in time.
#[derive(Clone, Copy)]
pub(crate) struct Measurement {
    pub data: DiskSpace,
    pub wal: DiskSpace,
    at: Instant,
    /// When the value of `data.merging` was last observed.
    merged: Instant,
}

impl Disks {
    /// Takes the first measurement.
    pub(crate) fn new(directories: Directories, tables: &Tables) -> Self {
        let last = Mutex::new(directories.measure(tables));
        Self { directories, last }
    }

    /// Returns the latest measurement, or takes a new one if it is older than `max_age`.
    pub(crate) fn measure(&self, tables: &Tables, max_age: Duration) -> Measurement {
        let last = || self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let before = *last();
        if before.at.elapsed() < max_age {
            return before;
        }
        let mut now = self.directories.measure(tables);
        if now.data.merging < before.data.merging && before.merged.elapsed() < FREE_DELAY {
            (now.data.merging, now.merged) = (before.data.merging, before.merged);
        }
        // Another thread may have stored a newer measurement.
        let mut last = last();
        if last.at <= now.at {
            *last = now;
        }
        *last
    }
}

impl Directories {
    fn measure(&self, tables: &Tables) -> Measurement {
        let (at, mut data, wal) = (Instant::now(), measure(&self.data), measure(&self.wal));
        // This costs a system call per table, so skip it while space is ample.
        if data.left(u64::MAX) < AMPLE_BYTES {
            data.merging = tables.merge_overhead();
        }
        Measurement { data, wal, at, merged: at }
    }
}

/// Measures the file system of `directory`. One that reports no size is treated as unlimited.
pub(crate) fn measure(directory: &Path) -> DiskSpace {
    let disk = statvfs(directory).ok().filter(|disk| disk.f_blocks > 0);
    let usage = disk.map(|disk| (disk.f_frsize * disk.f_blocks, disk.f_frsize * disk.f_bavail));
    let (size, free) = usage.unwrap_or((u64::MAX, u64::MAX));
    DiskSpace { size, free, merging: 0 }
}

#[cfg(test)]
mod tests {
    use quorate_core::router::{DEFAULT_QUOTA, WriteCapacity};
    use quorate_core::store::Store;
    use quorate_core::types::NodeId;

    use super::*;
    use crate::backend::Recovery;
    use crate::backend::space::Space;

    #[test]
    fn either_disk_limits_writes_with_or_without_a_quota() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let backend = path.join("store");
        std::fs::create_dir(&backend).unwrap();
        let storage = Recovery::read(&backend).unwrap().open().unwrap();
        let (store, member) = (Store::new(), NodeId(1));
        let empty = DiskSpace { size: 1 << 40, free: 1 << 40, merging: 0 };
        let full = DiskSpace { free: 1 << 20, ..empty };
        let exhausted = WriteCapacity::new(Some(0), &store, member);
        for quota in [None, Some(DEFAULT_QUOTA)] {
            let directories = Directories { data: path.into(), wal: path.into() };
            let space = Space::new(member, quota, false, storage.tables(), &store, directories);
            for (data, wal, is_full) in
                [(empty, empty, false), (full, empty, true), (empty, full, true)]
            {
                // A measurement dated in the future is not repeated.
                let at = Instant::now() + Duration::from_secs(86_400);
                *space.disks.last.lock().unwrap() = Measurement { data, wal, at, merged: at };
                space.refresh(&store);
                assert_eq!(space.capacity() == exhausted, is_full, "{quota:?}, {data:?}, {wal:?}");
            }
        }
    }
}
