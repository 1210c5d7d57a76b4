//! The in-memory files of a scripted member.
//!
//! ```text
//!   execute   a completed fsync: every sector is written
//!   tear      a power loss: only some sectors are written
//!   rot       corruption: one bit flips
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::wal::{self, Damage, FileOp, Found, Layout, ReadDisk, Recovered, SECTOR};

pub(crate) const LAYOUT: Layout = Layout { segment_size: 1 << 16 };

/// Files as they are after the last sync.
#[derive(Default)]
pub(crate) struct Disk(BTreeMap<String, Vec<u8>>);

impl Disk {
    /// Returns a file's contents, which are empty if it does not exist.
    pub(crate) fn file(&self, name: &str) -> &[u8] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn execute(&mut self, plan: Vec<FileOp>) {
        for operation in plan {
            match operation {
                FileOp::Create { name, size, .. } => {
                    drop(self.0.insert(name, vec![0; size as usize]));
                }
                FileOp::Write { name, offset, bytes } => {
                    self.write(&name, offset as usize, &bytes, |_| true);
                }
                FileOp::Rename { from, to } => {
                    let file = self.0.remove(&from).expect("a file to rename");
                    self.0.insert(to, file);
                }
                FileOp::Remove { name } => drop(self.0.remove(&name)),
                FileOp::Sync { .. } | FileOp::SyncDir => {}
            }
        }
    }

    /// Simulates a power loss during a plan of writes. Only the `kept` sectors of each write,
    /// numbered from 1, reach the disk.
    pub(crate) fn tear(&mut self, plan: Vec<FileOp>, kept: &[usize]) -> Result<(), String> {
        for operation in plan {
            match operation {
                FileOp::Write { name, offset, bytes } => {
                    self.write(&name, offset as usize, &bytes, |sector| kept.contains(&sector));
                }
                FileOp::Sync { .. } => {}
                FileOp::Create { .. }
                | FileOp::Rename { .. }
                | FileOp::Remove { .. }
                | FileOp::SyncDir => return Err(format!("{operation:?} cannot be torn")),
            }
        }
        Ok(())
    }

    fn write(&mut self, name: &str, offset: usize, bytes: &[u8], kept: impl Fn(usize) -> bool) {
        let file = self.0.get_mut(name).expect("a file to write into");
        file.resize(file.len().max(offset + bytes.len()), 0);
        for (at, byte) in (offset..).zip(bytes) {
            if kept(at / SECTOR - offset / SECTOR + 1) {
                file[at] = *byte;
            }
        }
    }

    /// Flips a bit in a sector, numbered from 1, of the newest WAL segment.
    pub(crate) fn rot(&mut self, sector: usize) -> Result<(), String> {
        let newest = self.0.values_mut().next_back();
        let middle = sector.checked_sub(1).map(|sectors| sectors * SECTOR + SECTOR / 2);
        let byte = newest.zip(middle).and_then(|(file, middle)| file.get_mut(middle));
        *byte.ok_or(format!("there is no sector {sector}"))? ^= 1;
        Ok(())
    }

    /// Recovers the WAL, as a restart would.
    pub(crate) fn recover(&self) -> Result<Recovered, Damage> {
        match wal::recover(self, LAYOUT)? {
            Found::Log(recovered) => Ok(recovered),
            Found::Nothing => panic!("the log is gone"),
        }
    }
}

impl ReadDisk for Disk {
    type Error = String;

    fn list(&self) -> Result<Vec<String>, String> {
        Ok(self.0.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> Result<Bytes, String> {
        self.0.get(name).cloned().map(Bytes::from).ok_or(format!("there is no {name}"))
    }
}
