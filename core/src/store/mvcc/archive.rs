//! Evicts superseded key-values from memory, so that old history mostly costs disk space.
//!
//! ```text
//!   revision    3      5      8      9      10     12     14
//!   change      a      a      b      a      b      a      a
//!               |      |      :      :      :      :      :        | archived   : held in memory
//!                                  next                            visited up to here
//! ```
//!
//! A sweep trails the current revision and, for each change, archives the version that it
//! superseded. Everything that was live at the sweep's position or written since stays in memory,
//! for current reads and slightly lagging watchers, unless the cache evicts it (`cache.rs`).
//!
//! A tombstone or short value can supersede a large one. Whenever such changes have shrunk the live
//! data by the whole memory allowance, the sweep advances past the last of them.
//!
//! An archived record keeps its key in memory, for compaction and the row checksums. Historical
//! reads load the rest from the backend, which the driver provides (`values.rs`).
//!
//! Invariants:
//! - A record is archived only after the backend has its row, and keeps its metadata until it
//!   is superseded.
//! - Archiving is not observable. Members may archive different amounts.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use super::cache::Cache;
use super::records::Records;
use super::{KeySpace, Revision, SpillFile, Values};

/// Read access to the records in the backend.
pub trait Archive: fmt::Debug + Send + Sync {
    /// Returns the revision up to which the backend has every record.
    fn written(&self) -> i64;

    /// Returns the record at `from` and any following records that are cheap to read, up to `max`
    /// in total. The record exists, unless it was removed during a [deferred](Values::deferred)
    /// load. An I/O error must stop the member.
    fn read(&self, from: Revision, max: usize) -> Vec<(Revision, Bytes)>;

    /// Stops the member, because the record at `at` is missing or corrupted.
    fn lost(&self, at: Revision) -> ! {
        panic!("the archive lacks {at}, or has another record there")
    }

    /// Returns the storage for records that readers need after their rows are deleted.
    fn spill_file(&self) -> Option<&dyn SpillFile> {
        None
    }
}

/// Limits on the recent history that stays in memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Recent {
    /// The maximum number of changes.
    pub changes: u64,
    /// Their maximum total size.
    pub bytes: u64,
}

/// The state of the archiving sweep.
#[derive(Clone, Debug)]
pub(crate) struct Archiving {
    archive: Arc<dyn Archive>,
    recent: Recent,
    /// The next change to visit.
    next: Revision,
    /// The number and total size of the changes from `next` on.
    changes: u64,
    bytes: u64,
    /// A change that the sweep must pass, and the bytes by which later changes shrank the live
    /// data.
    goal: Option<Revision>,
    shrunk: u64,
}

/// Stands in for the backend during loading, when it has every record but is not yet readable.
#[derive(Debug)]
pub(crate) struct Loading;

impl Archive for Loading {
    fn written(&self) -> i64 {
        i64::MAX
    }

    fn read(&self, from: Revision, _: usize) -> Vec<(Revision, Bytes)> {
        panic!("{from} is read before the store that was loaded has its archive")
    }
}

impl Archiving {
    /// Accounts for a new change. `replaced` is the size of the record that it superseded.
    pub(crate) fn note(&mut self, at: Revision, len: usize, replaced: Option<usize>) {
        self.changes += 1;
        self.bytes += len as u64;
        if let Some(replaced) = replaced {
            // Growth offsets shrinkage, so values that merely fluctuate in size do not add up.
            self.shrunk = (self.shrunk + replaced as u64).saturating_sub(len as u64);
        }
        if self.shrunk > self.recent.bytes {
            (self.goal, self.shrunk) = (Some(at), 0);
        }
    }

    /// Accounts for a record that compaction removed.
    pub(crate) fn forget(&mut self, at: Revision, len: usize) {
        if at >= self.next {
            self.changes -= 1;
            self.bytes -= len as u64;
        }
    }

    /// Whether the unvisited changes exceed `1 / part` of the limits, or include `goal`.
    fn exceeds(&self, part: u64) -> bool {
        self.changes > self.recent.changes / part
            || self.bytes > self.recent.bytes / part
            || (self.changes > 0 && self.goal >= Some(self.next))
    }

    pub(super) fn audit(&self, records: &Records) {
        let unvisited = records.since(self.next).map(|(_, stored)| stored.len() as u64);
        assert_eq!(self.changes, unvisited.clone().count() as u64, "the unvisited changes");
        assert_eq!(self.bytes, unvisited.sum::<u64>(), "the size of the unvisited changes");
    }
}

impl KeySpace {
    /// Enables archiving of the superseded records that are older than `recent`.
    pub(crate) fn archive_in(&mut self, archive: Arc<dyn Archive>, recent: Recent) {
        if let Some(archiving) = &mut self.archiving {
            (archiving.archive, archiving.recent) = (archive, recent);
            return;
        }
        let next = Revision { main: 0, sub: 0 };
        let mut archiving =
            Archiving { archive, recent, next, changes: 0, bytes: 0, goal: None, shrunk: 0 };
        for (_, stored) in self.records.iter() {
            archiving.changes += 1;
            archiving.bytes += stored.len() as u64;
        }
        self.archiving = Some(archiving);
    }

    pub(super) fn backend(&self) -> Option<&Arc<dyn Archive>> {
        self.archiving.as_ref().map(|archiving| &archiving.archive)
    }

    /// Enables the eviction of current values too.
    pub(crate) fn limit_cache(&mut self, bytes: u64) {
        self.cache = Some(Cache::new(bytes, &mut self.records));
    }

    /// Returns the size of the cached values, if there is a cache.
    pub(crate) fn cached_bytes(&self) -> Option<u64> {
        self.cache.as_ref().map(|_| self.records.cached_bytes())
    }

    /// Offers loaded values to the cache. Returns whether it was full.
    pub(crate) fn cache(&mut self, values: &Values) -> bool {
        let (Some(cache), Some(all)) = (&mut self.cache, &self.archiving) else { return false };
        let loaded = values.loaded_from(&all.archive).map(|loaded| (loaded, values.costly()));
        loaded.is_some_and(|loaded| cache.admit(&mut self.records, loaded, all.archive.written()))
    }

    /// Whether an archiving step is due.
    pub(crate) fn has_to_archive(&self) -> bool {
        let is_due = |all: &Archiving| all.exceeds(1) && all.next.main <= all.archive.written();
        self.archiving.as_ref().is_some_and(is_due) || self.has_to_evict()
    }

    /// Whether the cache is over its capacity, and an archiving step can reduce it.
    pub(crate) fn has_to_evict(&self) -> bool {
        let both = self.cache.as_ref().zip(self.backend());
        both.is_some_and(|(cache, backend)| cache.has_to_evict(&self.records, backend.written()))
    }

    /// Archives superseded records until recent history is down to half its limits, then evicts
    /// values until the cache fits. Returns the part of `budget` that it used.
    pub(crate) fn archive(&mut self, budget: usize) -> usize {
        let Some(archiving) = &mut self.archiving else { return 0 };
        let written = archiving.archive.written(); // Only rows in the backend may be archived.
        let (mut replaced, mut visited) = (Vec::new(), 0);
        let changes = self.records.since(archiving.next).take_while(|(at, _)| at.main <= written);
        for (at, stored) in changes.take(budget) {
            if !archiving.exceeds(2) {
                break;
            }
            let history = self.index.get(stored.key()).expect("a record has a history");
            let pair = history.replaced_by(at);
            replaced.extend(pair.map(|pair| (pair, history.at(pair.main - 1))));
            visited += 1;
            archiving.next = at.successor();
            archiving.changes -= 1;
            archiving.bytes -= stored.len() as u64;
        }
        replaced.into_iter().for_each(|(at, before)| self.records.archive(at, before));
        let evict = |cache: &mut Cache| cache.evict(&mut self.records, written, budget - visited);
        let evicted = self.cache.as_mut().map_or(0, evict);
        self.check_invariants();
        visited + evicted
    }
}
