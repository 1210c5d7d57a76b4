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
//! so current reads and slightly lagging watchers never touch the disk.
//!
//! A tombstone or short value can supersede a large one. Whenever such changes have shrunk the live
//! data by the whole memory allowance, the sweep advances past the last of them.
//!
//! An archived record keeps its key in memory, for compaction and the row checksums. Historical
//! reads load the rest from the backend, which the driver provides.
//!
//! Invariants:
//! - X1. A record is archived only after it is superseded and the backend has its row.
//! - X2. Archiving is not observable. Members may archive different amounts.

use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::{self, Vec};
use core::fmt;

use bytes::Bytes;

use super::history::History;
use super::records::Stored;
use super::{BYTES_PER_CHANGE, KeySpace, Record, Revision};

/// Read access to the history in the backend.
pub trait Archive: fmt::Debug + Send + Sync {
    /// Returns the revision up to which the backend has every record.
    fn written(&self) -> i64;

    /// Returns the record at `from`, which must exist, and any following records that are cheap to
    /// read, up to `max` in total.
    fn read(&self, from: Revision, max: usize) -> Vec<(Revision, Bytes)>;
}

/// The initial and maximum read-ahead, in records. It starts small because many scans are short,
/// and doubles with each read.
const READ_AHEAD: (usize, usize) = (4, 256);
/// Limits the read-ahead of sparse scans, per record used from the previous read.
const READ_AHEAD_PER_HIT: usize = 8;

/// Limits on the recent history that stays in memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Recent {
    /// The maximum number of changes.
    pub changes: u64,
    /// Their maximum total size.
    pub bytes: u64,
}

/// The part of an archived record that stays in memory.
#[derive(Clone, Debug)]
pub struct Archived {
    /// Shared with the previous archived version of the key.
    pub key: Arc<[u8]>,
    /// The encoded length of the record.
    pub len: usize,
    /// The hash of the backend row.
    pub hash: u64,
}

/// The state of the archiving sweep.
#[derive(Clone, Debug)]
pub struct Archiving {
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
pub struct Loading;

impl Archive for Loading {
    fn written(&self) -> i64 {
        i64::MAX
    }

    fn read(&self, from: Revision, _: usize) -> Vec<(Revision, Bytes)> {
        panic!("X1: {from} is read before the store that was loaded has its archive")
    }
}

impl Archiving {
    /// Accounts for a new change. `replaced` is the size of the record that it superseded.
    pub fn note(&mut self, at: Revision, record: &Record, replaced: Option<usize>) {
        let len = record.as_ref().len();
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
    pub fn forget(&mut self, at: Revision, len: usize) {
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
}

impl KeySpace {
    /// Enables archiving of the superseded records that are older than `recent`.
    pub fn archive_in(&mut self, archive: Arc<dyn Archive>, recent: Recent) {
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

    /// Whether an archiving step is due.
    pub fn has_to_archive(&self) -> bool {
        let is_due = |all: &Archiving| all.exceeds(1) && all.next.main <= all.archive.written();
        self.archiving.as_ref().is_some_and(is_due)
    }

    /// Archives superseded records until recent history is down to half its limits. `hash` computes
    /// a row's hash. Returns the number of changes visited, at most `budget`.
    pub fn archive(&mut self, budget: usize, hash: impl Fn(Revision, &Record) -> u64) -> usize {
        let Some(archiving) = &mut self.archiving else { return 0 };
        let written = archiving.archive.written(); // X1
        let (mut replaced, mut visited) = (Vec::new(), 0);
        let changes = self.records.since(archiving.next).take_while(|(at, _)| at.main <= written);
        for (at, stored) in changes.take(budget) {
            if !archiving.exceeds(2) {
                break;
            }
            let history = self.index.get(stored.key()).expect("M3: a record has a history");
            let pair = history.replaced_by(at);
            replaced.extend(pair.map(|pair| (pair, history.at(pair.main - 1))));
            visited += 1;
            archiving.next = Revision { sub: at.sub + 1, ..at };
            archiving.changes -= 1;
            archiving.bytes -= stored.len() as u64;
        }
        replaced.into_iter().for_each(|(at, before)| self.records.archive(at, before, &hash));
        visited
    }

    /// Returns a record, loading it from the archive if necessary.
    pub(super) fn record(&self, at: Revision) -> Cow<'_, Record> {
        let mut reader = Reader { max: 1, ..self.reader() };
        reader.load(at, self.records.get(at))
    }

    /// Returns the budget cost of reading a key at revision `at`. Large archived records cost more.
    pub(super) fn cost_of(&self, history: &History, at: i64) -> usize {
        if history.last().at().main <= at {
            return 1; // X1
        }
        match history.at(at).map(|pair| self.records.get(pair)) {
            Some(Stored::Archived(archived)) => 1 + archived.len / BYTES_PER_CHANGE,
            Some(Stored::Held(_)) | None => 1,
        }
    }

    pub(super) fn reader(&self) -> Reader<'_> {
        let archive = self.archiving.as_ref().map(|archiving| &*archiving.archive);
        Reader { archive, max: READ_AHEAD.0, used: 1, ahead: Vec::new().into_iter(), last: None }
    }
}

/// Reads records in revision order, with read-ahead from the archive.
#[derive(Debug)]
pub struct Reader<'a> {
    archive: Option<&'a dyn Archive>,
    max: usize,
    /// The number of records used from the last read.
    used: usize,
    ahead: vec::IntoIter<(Revision, Bytes)>,
    /// Caches the last record loaded.
    last: Option<(Revision, Record)>,
}

impl<'a> Reader<'a> {
    /// Returns the full record for `stored`. `at` must not decrease between calls.
    pub fn load(&mut self, at: Revision, stored: &'a Stored) -> Cow<'a, Record> {
        let archived = match stored {
            Stored::Held(record) => return Cow::Borrowed(record),
            Stored::Archived(archived) => archived,
        };
        if let Some((_, record)) = self.last.as_ref().filter(|(last, _)| *last == at) {
            return Cow::Owned(record.clone());
        }
        let record = Record::parse(&self.read(at)).filter(|record| {
            record.as_ref().len() == archived.len && *record.key() == *archived.key
        });
        let record = record.unwrap_or_else(|| panic!("X1: the archive has another record at {at}"));
        self.last = Some((at, record.clone()));
        Cow::Owned(record)
    }

    fn read(&mut self, at: Revision) -> Bytes {
        // Skip ahead, because the archive also returns records that are still in memory.
        let is_next = |(found, _): &(Revision, Bytes)| *found >= at;
        let found = self.ahead.find(is_next).filter(|(found, _)| *found == at);
        self.used += usize::from(found.is_some());
        let found = found.or_else(|| {
            let archive = self.archive.expect("X1: whoever archives has an archive");
            let max = self.max.min(READ_AHEAD_PER_HIT * self.used);
            self.ahead = archive.read(at, max).into_iter();
            (self.max, self.used) = ((2 * max).min(READ_AHEAD.1), 1);
            self.ahead.next().filter(|(found, _)| *found == at)
        });
        found.map(|(_, record)| record).unwrap_or_else(|| panic!("X1: the archive lacks {at}"))
    }
}
