//! How much room the file systems of a member have: that of its key space, and that of its log, which may be the same.
//!
//! Not here: how much of that clients get (core's `router/room.rs`).

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::router::DiskRoom;
use rustix::fs::statvfs;

use crate::backend::Tables;

/// More bytes than clients write between two looks.
const AMPLE: u64 = 1 << 30;
/// How long a file system may take to count the blocks of removed tables as free.
const FREEING: Duration = Duration::from_secs(2);

/// A directory on each.
pub struct Directories {
    /// Beside the key space.
    pub data: PathBuf,
    /// That of the log.
    pub log: PathBuf,
}

/// Both, and how they were at the last look.
pub struct Disks {
    pub directories: Directories,
    last: Mutex<Look>,
}

/// How they were at some moment.
#[derive(Clone, Copy)]
pub struct Look {
    /// That of the key space.
    pub data: DiskRoom,
    /// That of the log.
    pub log: DiskRoom,
    at: Instant,
    /// When a merge was last seen to take as much as `data` says.
    merged: Instant,
}

impl Disks {
    /// Looks at them for the first time.
    pub fn new(directories: Directories, tables: &Tables) -> Self {
        let last = Mutex::new(directories.look(tables));
        Self { directories, last }
    }

    /// How they were no longer ago than `age`.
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
        // Others may have looked meanwhile.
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
        // It takes a system call for each table to know that, so it is only asked where it may matter.
        if data.left(u64::MAX) < AMPLE {
            data.merging = tables.bytes_of_merge();
        }
        Look { data, log, at, merged: at }
    }
}

/// The room on the file system of a directory. One that does not tell has all that is needed.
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
