//! Replaced pairs whose bytes only the durable copy holds: so history takes disk, and little memory.
//!
//! ```text
//!   revision    3      5      8      9      10     12     14
//!   change      a      a      b      a      b      a      a
//!               |      |      :      :      :      :      :        | archived   : held in memory
//!                                  next                            visited up to here
//! ```
//! A sweep follows the newest revision at some distance. For each change that it visits, it archives the
//! pair that this change has replaced. So all that existed at that revision is in memory, and so is
//! all that was written since, with the pairs that it replaced. Whoever reads the present, or watches
//! and is a little behind, needs no disk.
//!
//! A tombstone or a short value is small, whatever it has replaced. So whenever changes have shrunk pairs by as many bytes
//! as may stay, the sweep goes on to the last of these changes.
//!
//! Of an archived pair, its key stays in memory: compaction needs that, and the sums over all rows.
//! The rest is read again by who asks for the past.
//!
//! Invariants:
//! - X1. Only a pair that was replaced is archived, and only after the archive has its row.
//! - X2. Nothing that anybody sees depends on what is archived. Another member may have archived more.
//!
//! Not here: the durable copy itself (the driver).

use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::{self, Vec};
use core::fmt;

use bytes::Bytes;

use super::history::History;
use super::records::Stored;
use super::{BYTES_PER_CHANGE, KeySpace, Record, Revision};

/// The durable copy of a store, for who reads its history.
pub trait Archive: fmt::Debug + Send + Sync {
    /// The revision up to which it has every record.
    fn written(&self) -> i64;

    /// The stored record of a pair, and as many of those behind it as are read with little more work, at
    /// most `most` in all. The pair was written, and not removed since.
    fn read(&self, from: Revision, most: usize) -> Vec<(Revision, Bytes)>;
}

/// Pairs that are read at once by who reads them in order: so many the first time, since some read only a few,
/// and each time twice as many, up to the most.
const AHEAD: (usize, usize) = (4, 256);
/// Who skips many of them gets at most so many for each one that it has used of the last read.
const PER_USED: usize = 8;

/// How much replaced history stays in memory: that of the last changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Recent {
    /// So many changes.
    pub changes: u64,
    /// Changes of so many bytes.
    pub bytes: u64,
}

/// What is left in memory of an archived pair.
#[derive(Clone, Debug)]
pub struct Archived {
    /// Its key, shared with the archived pair that it has replaced.
    pub key: Arc<[u8]>,
    /// The length of its record.
    pub len: usize,
    /// The hash of its row.
    pub hash: u64,
}

/// How far replaced pairs are archived.
#[derive(Clone, Debug)]
pub struct Archiving {
    archive: Arc<dyn Archive>,
    recent: Recent,
    /// The next change to visit.
    next: Revision,
    /// The changes from there on, and their bytes.
    changes: u64,
    bytes: u64,
    /// A change that the sweep is to pass, and the bytes by which those behind it have shrunk pairs.
    goal: Option<Revision>,
    shrunk: u64,
}

/// The durable copy while a store is loaded from it: it has every record, and cannot be read yet.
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
    /// A change was written. The pair that it has `replaced` had so many bytes.
    pub fn note(&mut self, at: Revision, record: &Record, replaced: Option<usize>) {
        let len = record.as_ref().len();
        self.changes += 1;
        self.bytes += len as u64;
        if let Some(replaced) = replaced {
            // Values that only vary in size add up to nothing.
            self.shrunk = (self.shrunk + replaced as u64).saturating_sub(len as u64);
        }
        if self.shrunk > self.recent.bytes {
            (self.goal, self.shrunk) = (Some(at), 0);
        }
    }

    /// A record was removed by compaction.
    pub fn forget(&mut self, at: Revision, len: usize) {
        if at >= self.next {
            self.changes -= 1;
            self.bytes -= len as u64;
        }
    }

    /// Whether more is in memory than this part of what is recent.
    fn exceeds(&self, part: u64) -> bool {
        self.changes > self.recent.changes / part
            || self.bytes > self.recent.bytes / part
            || (self.changes > 0 && self.goal >= Some(self.next))
    }
}

impl KeySpace {
    /// From now on, replaced pairs are archived there, but for recent ones.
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

    /// Whether it is time to archive replaced pairs.
    pub fn has_to_archive(&self) -> bool {
        let is_due = |all: &Archiving| all.exceeds(1) && all.next.main <= all.archive.written();
        self.archiving.as_ref().is_some_and(is_due)
    }

    /// Archives replaced pairs, until only half of what is recent stays in memory, and visits at most
    /// `budget` changes. `hash` tells the hash of a row. Returns how many were visited.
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
            let pair = history.at(at.main - 1);
            replaced.extend(pair.map(|pair| (pair, history.at(pair.main - 1))));
            visited += 1;
            archiving.next = Revision { sub: at.sub + 1, ..at };
            archiving.changes -= 1;
            archiving.bytes -= stored.len() as u64;
        }
        replaced.into_iter().for_each(|(at, before)| self.records.archive(at, before, &hash));
        visited
    }

    /// A record, read from the archive if it is there.
    pub(super) fn record(&self, at: Revision) -> Cow<'_, Record> {
        let mut reader = Reader { most: 1, ..self.reader() };
        reader.load(at, self.records.get(at))
    }

    /// What it takes of a step's budget to read a key at a revision: more if a large pair comes from the archive.
    pub(super) fn cost_of(&self, history: &History, at: i64) -> usize {
        if history.last().at().main <= at {
            return 1; // X1
        }
        match history.at(at).map(|pair| self.records.get(pair)) {
            Some(Stored::Archived(archived)) => 1 + archived.len / BYTES_PER_CHANGE,
            Some(Stored::Held(_)) | None => 1,
        }
    }

    /// For reading records in order.
    pub(super) fn reader(&self) -> Reader<'_> {
        let archive = self.archiving.as_ref().map(|archiving| &*archiving.archive);
        Reader { archive, most: AHEAD.0, used: 1, ahead: Vec::new().into_iter(), last: None }
    }
}

/// Reads one record after the other, and many at a time from the archive.
#[derive(Debug)]
pub struct Reader<'a> {
    archive: Option<&'a dyn Archive>,
    most: usize,
    /// How many records of the last read were asked for.
    used: usize,
    ahead: vec::IntoIter<(Revision, Bytes)>,
    /// The last one that was read, if it is asked for again.
    last: Option<(Revision, Record)>,
}

impl<'a> Reader<'a> {
    /// The record of what is stored at a revision, which is not before the last one.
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
        // Pairs that are in memory are in the archive, too.
        let is_next = |(found, _): &(Revision, Bytes)| *found >= at;
        let found = self.ahead.find(is_next).filter(|(found, _)| *found == at);
        self.used += usize::from(found.is_some());
        let found = found.or_else(|| {
            let archive = self.archive.expect("X1: whoever archives has an archive");
            let most = self.most.min(PER_USED * self.used);
            self.ahead = archive.read(at, most).into_iter();
            (self.most, self.used) = ((2 * most).min(AHEAD.1), 1);
            self.ahead.next().filter(|(found, _)| *found == at)
        });
        found.map(|(_, record)| record).unwrap_or_else(|| panic!("X1: the archive lacks {at}"))
    }
}
