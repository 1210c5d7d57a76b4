//! Measures the free space on the file systems of the backend and the WAL, which may be the same.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::router::DiskRoom;
use rustix::fs::statvfs;

use crate::backend::Tables;

/// More bytes than clients can write between two measurements.
const AMPLE: u64 = 1 << 30;
/// How long a file system may take to count the blocks of removed tables as free.
const FREEING: Duration = Duration::from_secs(2);

/// A directory on each of the member's disks.
pub struct Directories {
    /// A directory on the backend's disk.
    pub data: PathBuf,
    /// The WAL directory.
    pub log: PathBuf,
}

/// The member's disks, with their latest measurement.
pub struct Disks {
    pub directories: Directories,
    last: Mutex<Look>,
}

/// The usage of both disks at one point in time.
#[derive(Clone, Copy)]
pub struct Look {
    pub data: DiskRoom,
    pub log: DiskRoom,
    at: Instant,
    /// When the value of `data.merging` was last observed.
    merged: Instant,
}

impl Disks {
    /// Takes the first measurement.
    pub fn new(directories: Directories, tables: &Tables) -> Self {
        let last = Mutex::new(directories.look(tables));
        Self { directories, last }
    }

    /// Returns the latest measurement, or takes a new one if it is older than `age`.
    pub fn look(&self, tables: &Tables, age: Duration) -> Look {
        let last = || self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let before = *last();
        if before.at.elapsed() < age {
            return before;
        }
        let mut now = self.directories.look(tables);
        if now.data.merging < before.data.merging && before.merged.elapsed() < FREEING {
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
    fn look(&self, tables: &Tables) -> Look {
        let (at, mut data, log) = (Instant::now(), measure(&self.data), measure(&self.log));
        // This costs a system call per table, so skip it while space is ample.
        if data.left(u64::MAX) < AMPLE {
            data.merging = tables.bytes_of_merge();
        }
        Look { data, log, at, merged: at }
    }
}

/// Measures the file system of `directory`. One that reports no size is treated as unlimited.
pub fn measure(directory: &Path) -> DiskRoom {
    let disk = statvfs(directory).ok().filter(|disk| disk.f_blocks > 0);
    let room = disk.map(|disk| (disk.f_frsize * disk.f_blocks, disk.f_frsize * disk.f_bavail));
    let (size, free) = room.unwrap_or((u64::MAX, u64::MAX));
    DiskRoom { size, free, merging: 0 }
}

#[cfg(test)]
mod tests {
    use quorate_core::router::{Room, USUAL_QUOTA};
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
        let empty = DiskRoom { size: 1 << 40, free: 1 << 40, merging: 0 };
        let full = DiskRoom { free: 1 << 20, ..empty };
        let exhausted = Room::new(Some(0), &store, member);
        for quota in [None, Some(USUAL_QUOTA)] {
            let directories = Directories { data: path.into(), log: path.into() };
            let space = Space::new(member, quota, false, storage.tables(), &store, directories);
            for (data, log, is_full) in
                [(empty, empty, false), (full, empty, true), (empty, full, true)]
            {
                // A measurement dated in the future is not repeated.
                let at = Instant::now() + Duration::from_secs(86_400);
                *space.disks.last.lock().unwrap() = Look { data, log, at, merged: at };
                space.note(&store);
                assert_eq!(space.room() == exhausted, is_full, "{quota:?}, {data:?}, {log:?}");
            }
        }
    }
}
