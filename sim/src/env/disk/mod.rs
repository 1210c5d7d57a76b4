//! A disk that keeps what was synced, and may lose or tear everything else.
//!
//! ```text
//!   Write --> cache ----Sync----> platter        a killed process loses nothing that it wrote;
//!               |                                a power loss empties the cache, and of each
//!               +--power loss--> per sector:     unsynced sector one version is left, the old or
//!                                old? newer?     a newer one, independently of its neighbours
//!   Create, Rename, Remove --SyncDir--> directory; a power loss takes back any of the changes
//! ```
//! A 512-byte sector is written atomically. A write of several sectors can be torn, with any subset
//! of them surviving. A file that was never synced may come back empty. Directory changes survive
//! independently, although a rename is atomic. Most file systems preserve their order, but not all
//! do (Pillai et al., "All File Systems Are Not Created Equal", OSDI 2014, table 1), and POSIX does
//! not require it.
//!
//! There are two more faults. A bit may flip in a file at rest. An fsync may fail, which drops the
//! cache like a power loss, so readers see only what had reached the platter (see fsync(2)).
//!
//! Clones of a disk share file contents until one of them changes.
//!
//! Invariants:
//! - Synced data survives every crash and power loss.
//! - A killed process loses only the rest of the write in progress.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_core::wal::{FileOp, ReadDisk, SECTOR};

use crate::base::keyed_rng::KeyedRng;

/// The files of one directory. The WAL, the snapshots and the identity file each have their own.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    files: BTreeMap<u64, File>,
    next: u64,
    names: Arc<BTreeMap<String, u64>>,
    durable_names: Arc<BTreeMap<String, u64>>,
    changes: Vec<Change>,
}

/// One file: what a reader sees, what the platter holds, and the writes between the two.
#[derive(Clone, Debug)]
struct File {
    cache: Bytes,
    platter: Bytes,
    unsynced: Vec<(usize, Bytes)>,
    synced_once: bool,
}

/// A file handle, which stays valid when the file is renamed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct OpenFile(u64);

/// A change of the directory that was not made durable yet.
#[derive(Clone, Debug)]
enum Change {
    Link(String, u64),
    /// Includes the file ID, because the link to the old name may be lost.
    Rename(String, String, u64),
    Unlink(String),
}

/// The effects of a power loss.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Outage {
    /// The number of unsynced sectors that reverted to an older version.
    pub lost: u64,
    /// The number of unsynced sectors that survived.
    pub kept: u64,
    /// The number of directory changes that were lost.
    pub names: u64,
}

impl Disk {
    /// Executes an operation: a reader sees its effect at once, durable or not.
    pub(crate) fn execute(&mut self, op: &FileOp) {
        match op {
            FileOp::Create { name, size, .. } => self.create(name, *size),
            FileOp::Write { name, offset, bytes } => self.write(name, *offset, bytes.clone()),
            FileOp::Sync { name } => self.file(name).sync(),
            FileOp::Rename { from, to } => {
                let id = self.names.get(from).unwrap_or_else(|| panic!("no file {from} to rename"));
                self.change(Change::Rename(from.clone(), to.clone(), *id));
            }
            FileOp::Remove { name } => {
                assert!(self.names.contains_key(name), "no file {name} to remove");
                self.change(Change::Unlink(name.clone()));
            }
            FileOp::SyncDir => self.sync_dir(),
        }
    }

    /// Simulates a process kill during `op`. A write may leave a prefix of its sectors.
    pub(crate) fn interrupt(&mut self, op: &FileOp, rng: KeyedRng) {
        if let FileOp::Write { name, offset, bytes } = op {
            let sectors = bytes.len().div_ceil(SECTOR) as u64;
            let done = rng.below(sectors + 1) as usize * SECTOR;
            self.write(name, *offset, bytes.slice(..done.min(bytes.len())));
        }
    }

    /// Fails an fsync of this file. One version of each unsynced sector remains, and readers see
    /// it.
    pub(crate) fn fail_sync(&mut self, name: &str, rng: KeyedRng) -> Outage {
        let mut outage = Outage::default();
        self.file(name).lose_writes(rng, &mut outage);
        outage
    }

    /// Flips one bit in a file that `among` selects, at or before its last nonzero byte. Returns
    /// the file name and offset, or `None` if no selected file has data.
    pub(crate) fn rot(
        &mut self,
        among: impl Fn(&str) -> bool,
        rng: KeyedRng,
    ) -> Option<(String, usize)> {
        let written = |file: &File| file.platter.iter().rposition(|byte| *byte != 0);
        let files = self.names.iter().filter(|(name, _)| among(name));
        let files: Vec<(String, u64, usize)> = files
            .filter_map(|(name, id)| Some((name.clone(), *id, written(self.files.get(id)?)?)))
            .collect();
        let count = u64::try_from(files.len()).ok().filter(|count| *count > 0)?;
        let (name, id, last) = files.into_iter().nth(rng.named("file").below(count) as usize)?;
        let file = self.files.get_mut(&id)?;
        let at = rng.named("byte").below(last as u64 + 1) as usize;
        let byte = file.platter[at] ^ 1 << rng.named("bit").below(8);
        let byte = Bytes::copy_from_slice(&[byte]);
        put(&mut file.platter, at, &byte);
        put(&mut file.cache, at, &byte);
        Some((name, at))
    }

    /// Simulates a power loss, leaving the state that a restart will read.
    pub(crate) fn lose_power(&mut self, rng: KeyedRng) -> Outage {
        let mut outage = Outage::default();
        // A removal may be lost, so include files that only the durable directory still lists.
        let directories = self.names.iter().chain(self.durable_names.iter());
        let named: BTreeMap<u64, &String> = directories.map(|(name, id)| (*id, name)).collect();
        for (id, name) in named {
            if let Some(file) = self.files.get_mut(&id) {
                file.lose_power(rng.named(name), &mut outage);
            }
        }
        let kept = rng.named("names").below(self.changes.len() as u64 + 1) as usize;
        let in_order = rng.named("names in order").below(2) == 0;
        let survives = |at: usize| {
            if in_order { at < kept } else { rng.named("name").of(at as u64).below(2) == 0 }
        };
        for (at, change) in self.changes.drain(..).enumerate() {
            if survives(at) {
                change.apply(Arc::make_mut(&mut self.durable_names));
            } else {
                outage.names += 1;
            }
        }
        self.names.clone_from(&self.durable_names);
        self.forget_unnamed();
        outage
    }

    /// Whether all that was written is durable, under names that are durable. A file that was
    /// removed may come back after a power loss, which does no harm.
    #[must_use]
    pub(crate) fn is_durable(&self) -> bool {
        self.is_durable_but_for(None)
    }

    /// Like `is_durable`, but ignores one file that is not in use yet.
    #[must_use]
    pub(crate) fn is_durable_but_for(&self, ignored: Option<&str>) -> bool {
        // Files that have since been removed are ignored too.
        let is_removed = |id: &u64| self.names.values().all(|named| named != id);
        let harmless = |change: &Change| match change {
            Change::Link(name, id) => Some(&**name) == ignored || is_removed(id),
            Change::Rename(..) => false,
            Change::Unlink(_) => true,
        };
        let synced = |id| self.files.get(id).is_none_or(|file| file.unsynced.is_empty());
        self.changes.iter().all(harmless)
            && self.names.iter().all(|(name, id)| Some(&**name) == ignored || synced(id))
    }

    /// Returns the file name of the last unsynced directory change, or an empty string.
    #[must_use]
    pub(crate) fn changed(&self) -> &str {
        self.changes.last().map_or("", |change| match change {
            Change::Link(name, _) | Change::Rename(_, name, _) | Change::Unlink(name) => name,
        })
    }

    /// Whether a file with this name suffix has unsynced data or an unsynced directory entry.
    #[must_use]
    pub(crate) fn has_unsynced(&self, suffix: &str) -> bool {
        let files = self.names.iter().filter(|(name, _)| name.ends_with(suffix));
        let mut files = files.filter_map(|(_, id)| self.files.get(id));
        let is_named = |change: &Change| match change {
            Change::Link(name, _) | Change::Rename(_, name, _) => name.ends_with(suffix),
            Change::Unlink(_) => false,
        };
        files.any(|file| !file.unsynced.is_empty()) || self.changes.iter().any(is_named)
    }

    /// Whether a reader finds the same files with the same contents on another disk.
    #[must_use]
    pub(crate) fn reads_like(&self, other: &Self) -> bool {
        // Clones usually share their buffers.
        let equal = |(one, other): (&Bytes, &Bytes)| {
            one.as_ptr_range() == other.as_ptr_range() || one == other
        };
        self.names.keys().eq(other.names.keys()) && self.contents().zip(other.contents()).all(equal)
    }

    fn contents(&self) -> impl Iterator<Item = &Bytes> {
        self.names.values().map(|id| &self.files[id].cache)
    }

    /// Creates an empty file, which is filled later.
    pub(crate) fn create_empty(&mut self, name: &str) -> OpenFile {
        self.create(name, 0);
        OpenFile(self.next)
    }

    /// Fills an open file with zeros.
    pub(crate) fn fill(&mut self, OpenFile(id): OpenFile, size: u64) {
        let size = usize::try_from(size).expect("a segment fits into memory");
        if let Some(file) = self.files.get_mut(&id) {
            file.write(0, vec![0; size].into());
        }
    }

    /// Syncs an open file.
    pub(crate) fn sync_open(&mut self, OpenFile(id): OpenFile) {
        if let Some(file) = self.files.get_mut(&id) {
            file.sync();
        }
    }

    fn create(&mut self, name: &str, size: u64) {
        self.next += 1;
        let size = usize::try_from(size).expect("a segment fits into memory");
        let blank = Bytes::from(vec![0; size]);
        let file =
            File { cache: blank.clone(), platter: blank, unsynced: Vec::new(), synced_once: false };
        self.files.insert(self.next, file);
        self.change(Change::Link(name.to_owned(), self.next));
    }

    fn write(&mut self, name: &str, offset: u64, bytes: Bytes) {
        let offset = usize::try_from(offset).expect("an offset fits into memory");
        let file = self.file(name);
        assert!(offset <= file.cache.len(), "a write leaves a hole in {name}");
        file.write(offset, bytes);
    }

    fn change(&mut self, change: Change) {
        change.apply(Arc::make_mut(&mut self.names));
        self.changes.push(change);
    }

    fn sync_dir(&mut self) {
        self.changes.clear();
        self.durable_names.clone_from(&self.names);
        self.forget_unnamed();
    }

    fn forget_unnamed(&mut self) {
        let named: BTreeSet<u64> = self.names.values().copied().collect();
        self.files.retain(|id, _| named.contains(id));
    }

    fn file(&mut self, name: &str) -> &mut File {
        let id = self.names.get(name);
        let file = id.and_then(|id| self.files.get_mut(id));
        file.unwrap_or_else(|| panic!("the log has no file {name}"))
    }
}

impl File {
    fn write(&mut self, offset: usize, bytes: Bytes) {
        put(&mut self.cache, offset, &bytes);
        self.unsynced.push((offset, bytes));
    }

    fn sync(&mut self) {
        for (offset, bytes) in self.unsynced.drain(..) {
            put(&mut self.platter, offset, &bytes);
        }
        self.synced_once = true;
    }

    fn lose_power(&mut self, rng: KeyedRng, outage: &mut Outage) {
        self.lose_writes(rng, outage);
        if !self.synced_once && rng.named("size").happens(500_000) {
            self.platter = Bytes::new();
        }
        self.cache.clone_from(&self.platter);
    }

    /// The platter gets one version of each unsynced sector: the old one, or that of some write.
    fn lose_writes(&mut self, rng: KeyedRng, outage: &mut Outage) {
        let mut reached = Vec::new();
        for sector in self.unsynced_sectors() {
            let touching = self.unsynced.iter().filter(|write| overlap(write, sector).is_some());
            let versions = touching.count() as u64;
            let survives = surviving_writes(rng, sector, versions);
            outage.lost += u64::from(survives < versions);
            outage.kept += u64::from(survives == versions);
            let writes = self.unsynced.iter().filter_map(|write| overlap(write, sector));
            reached.extend(writes.take(survives as usize));
        }
        if !reached.is_empty() {
            let mut platter = BytesMut::from(std::mem::take(&mut self.platter));
            reached.iter().for_each(|(offset, bytes)| overwrite(&mut platter, *offset, bytes));
            self.platter = platter.freeze();
        }
        self.unsynced.clear();
        self.cache.clone_from(&self.platter);
    }

    fn unsynced_sectors(&self) -> BTreeSet<usize> {
        let span = |(offset, bytes): &(usize, Bytes)| {
            offset / SECTOR..(offset + bytes.len()).div_ceil(SECTOR)
        };
        self.unsynced.iter().flat_map(span).collect()
    }
}

impl Change {
    fn apply(&self, names: &mut BTreeMap<String, u64>) {
        match self {
            Self::Link(name, id) => {
                names.insert(name.clone(), *id);
            }
            Self::Rename(from, to, id) => {
                // The name may belong to another file, if the change that freed it was lost.
                if names.get(from) == Some(id) {
                    names.remove(from);
                }
                names.insert(to.clone(), *id);
            }
            Self::Unlink(name) => drop(names.remove(name)),
        }
    }
}

impl ReadDisk for Disk {
    type Error = Infallible;

    fn list(&self) -> Result<Vec<String>, Infallible> {
        Ok(self.names.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> Result<Bytes, Infallible> {
        let file = self.names.get(name).and_then(|id| self.files.get(id));
        Ok(file.map(|file| file.cache.clone()).unwrap_or_default())
    }
}

/// Overwrites bytes of a file, extending it if necessary.
fn put(content: &mut Bytes, offset: usize, bytes: &Bytes) {
    if offset == 0 && bytes.len() >= content.len() {
        return content.clone_from(bytes);
    }
    // Copies the content only if it is shared.
    let mut own = BytesMut::from(std::mem::take(content));
    overwrite(&mut own, offset, bytes);
    *content = own.freeze();
}

fn overwrite(content: &mut BytesMut, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    content.resize(content.len().max(end), 0);
    content[offset..end].copy_from_slice(bytes);
}

/// How many of a sector's unsynced writes survive. In a quarter of all cases no sector of a
/// file keeps any, in another quarter each keeps all; otherwise each is decided on its own.
fn surviving_writes(rng: KeyedRng, sector: usize, versions: u64) -> u64 {
    match rng.named("surviving writes").below(4) {
        0 => 0,
        1 => versions,
        _ => rng.of(sector as u64).below(versions + 1),
    }
}

/// The part of a write that falls into a sector.
fn overlap((offset, bytes): &(usize, Bytes), sector: usize) -> Option<(usize, &[u8])> {
    let from = (sector * SECTOR).max(*offset);
    let to = ((sector + 1) * SECTOR).min(offset + bytes.len());
    (from < to).then(|| (from, &bytes[from - offset..to - offset]))
}

#[cfg(test)]
mod tests;
