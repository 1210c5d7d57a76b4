//! The spill file, which holds compacted values until slow readers have received them.
//!
//! It is unlinked and never synced, and exists only while it has a record. Records are appended,
//! and the space between the remaining ones returns to the file system. The core verifies each read.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use parking_lot::RwLock;
use quorate_common::fs::create_unlinked;
use quorate_common::platform::punch_hole;
use quorate_core::store::{Revision, SpillFile};

use crate::descriptors::retry;
use crate::error::ErrorKind;
use crate::supervisor::fail;

const NAME: &str = "retained-values";
/// The unit in which space is freed, so that most small records cost no system call.
const BLOCK: u64 = 64 << 10;

/// The spilled records of one store.
pub(crate) struct Spilled {
    path: PathBuf,
    open: RwLock<Option<OpenFile>>,
}

struct OpenFile {
    file: File,
    offsets: BTreeMap<Revision, u64>,
    /// The end of the record at each offset.
    ends: BTreeMap<u64, u64>,
}

impl Spilled {
    /// The file will be in the same directory as `sibling`.
    pub(crate) fn beside(sibling: &Path) -> Self {
        Self { path: sibling.with_file_name(NAME), open: RwLock::default() }
    }

    fn or_exit<T>(&self, action: &str, result: io::Result<T>) -> T {
        result.unwrap_or_else(|error| {
            fail(
                ErrorKind::Storage,
                format_args!(
                    "cannot {action} the temporary file {}: {error}; check the disk and its free \
                     space, and restart the member",
                    self.path.display()
                ),
            )
        })
    }
}

impl SpillFile for Spilled {
    fn write(&self, at: Revision, record: &[u8]) {
        let mut open = self.open.write();
        let OpenFile { file, offsets, ends } = open.get_or_insert_with(|| OpenFile {
            file: self.or_exit("create", retry(|| create_unlinked(&self.path))),
            offsets: BTreeMap::new(),
            ends: BTreeMap::new(),
        });
        let offset = ends.last_key_value().map_or(0, |(_, end)| *end);
        self.or_exit("write", file.write_all_at(record, offset));
        offsets.insert(at, offset);
        ends.insert(offset, offset + record.len() as u64);
    }

    fn read(&self, at: Revision) -> Option<Bytes> {
        let open = self.open.read();
        let OpenFile { file, offsets, ends } = open.as_ref()?;
        let offset = offsets.get(&at)?;
        let mut record = vec![0; (ends[offset] - offset) as usize];
        self.or_exit("read", file.read_exact_at(&mut record, *offset));
        Some(record.into())
    }

    fn remove(&self, at: Revision) {
        self.open.write().take_if(|open| {
            open.free(at);
            open.offsets.is_empty()
        });
    }
}

impl OpenFile {
    /// Frees the blocks that a record shares with no other.
    fn free(&mut self, at: Revision) {
        let start = self.offsets.remove(&at).expect("the record was spilled");
        let end = self.ends.remove(&start).expect("every record has an end");
        let before = self.ends.range(..start).next_back().map_or(0, |(_, end)| *end);
        let after = self.ends.range(start..).next().map_or(u64::MAX, |(start, _)| *start);
        let first = before.div_ceil(BLOCK).max(start / BLOCK);
        let limit = (after / BLOCK).min(end.div_ceil(BLOCK));
        if first < limit {
            // Without support for holes, the space is freed with the file.
            let _ = punch_hole(&self.file, first * BLOCK, (limit - first) * BLOCK);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_leaves_other_records_intact_and_finally_closes_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let spilled = Spilled::beside(&directory.path().join("store"));
        let at = |n: usize| Revision { main: n as i64, sub: 0 };
        let record = |n: usize| vec![n as u8 + 1; [70, 30_000, 65_536, 200_000][n % 4]];
        let mut left: Vec<usize> = (0..20).collect();
        left.iter().for_each(|n| spilled.write(at(*n), &record(*n)));
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
        while !left.is_empty() {
            let removed = at(left.remove(37 % left.len()));
            spilled.remove(removed);
            assert_eq!(spilled.read(removed), None);
            assert!(left.iter().all(|n| spilled.read(at(*n)).unwrap() == record(*n)));
        }
        assert!(spilled.open.read().is_none());
    }
}
