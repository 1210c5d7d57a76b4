//! The keyspace and its history, under multi-version concurrency control (MVCC).
//!
//! ```text
//!  revision   2        3        4        5        6        7        8
//!  key "a"    put------put---------------delete            put------------>
//!             version 1, 2               (tombstone)       version 1
//!             create 2                                     create 7
//!  key "b"                      put---------------put---------------------->
//!                               version 1         version 2
//!                     ^ a reader at 3 sees a (version 2) and no b
//! ```
//!
//! Each transaction that writes gets the next main revision, and numbers its changes with sub
//! revisions from 0 (KV-2). Nothing is overwritten: a change appends a record and adds its revision
//! to the key's history. A read at an old revision therefore needs no snapshot. It looks up in each
//! history which record was current then.
//!
//! ```text
//!  by key       ---> KeyIndex: key -> History (revisions)
//!                                        |
//!  by revision  ---------------------> Records: revision -> Record
//! ```
//!
//! Old superseded records may be stored only on disk (`archive.rs`).
//!
//! Invariants:
//! - M1. The revision starts at 1 and increases by exactly 1 for each transaction that changes
//!   something (KV-1 to KV-3).
//! - M2. A put either starts a generation, with create = mod and version 1, or keeps the create
//!   revision and increments the version (KV-4, KV-5).
//! - M3. The histories and the records contain the same revisions.
//!
//! See `range.rs` for reads and `store/rows.rs` for the backend format.

mod archive;
mod compact;
mod compaction_hashes;
mod compare;
mod count;
mod events;
mod hash;
mod history;
mod key_index;
mod page;
mod pins;
mod range;
mod range_result;
mod range_stream;
mod read_txn;
mod record;
mod records;
mod sorter;
mod txn_result;
mod window;

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

pub(super) use self::archive::Loading;
pub use self::archive::{Archive, Recent};
pub use self::compact::{Left, Removal};
pub use self::events::{Detail, Events};
pub use self::hash::{HashCursor, HashStep, KvHash};
pub use self::pins::Freeze;
pub use self::range::{Cursor, Step};
pub use self::range_result::{Found, InParts};
pub use self::range_stream::{StreamCursor, StreamStep};
pub use self::read_txn::{TxnCursor, TxnStep};
pub use self::record::{Kind, Record, View};
pub use self::records::Stored;
pub use self::txn_result::FoundTxn;
pub use self::window::Window;

use self::archive::Archiving;
use self::compaction_hashes::CompactionHashes;
use self::history::{Change, History};
use self::key_index::KeyIndex;
use self::records::Records;
use crate::api::KeyRange;

/// Identifies a change by its transaction and its position within that transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Revision {
    /// Counts transactions. The only part that clients see.
    pub main: i64,
    /// Counts the changes of one transaction from 0.
    pub sub: u32,
}

/// The arguments of [`KeySpace::put`].
#[derive(Clone, Copy, Debug)]
pub struct Put<'a> {
    pub key: &'a [u8],
    /// The new value. `None` keeps the current value.
    pub value: Option<&'a [u8]>,
    /// The lease to attach, or 0 to detach. `None` keeps the current lease.
    pub lease: Option<i64>,
}

/// An applied change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Written {
    /// The revision of the change.
    pub at: Revision,
    /// The new record.
    pub record: Record,
    /// The key-value that the change replaced or deleted.
    pub previous: Option<Record>,
}

impl Written {
    /// Returns the combined size of both records.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.record.as_ref().len()
            + self.previous.as_ref().map_or(0, |record| record.as_ref().len())
    }
}

/// Reading this many bytes costs one extra unit of a step's budget.
const BYTES_PER_CHANGE: usize = 1024;

/// All keys with their history.
#[derive(Clone, Debug)]
pub struct KeySpace {
    revision: i64,
    /// The number of changes in the current transaction.
    written: u32,
    removal: Removal,
    hashes: CompactionHashes,
    index: KeyIndex,
    records: Records,
    /// None if all records are in memory.
    archiving: Option<Archiving>,
    scratch: Vec<u8>,
}

impl KeySpace {
    /// Creates an empty keyspace at revision 1 (KV-1).
    pub fn new() -> Self {
        Self::at(1, Removal::default())
    }

    /// Creates a keyspace at `revision`, ready for [`Self::restore`].
    pub fn at(revision: i64, removal: Removal) -> Self {
        Self {
            revision,
            written: 0,
            removal,
            hashes: CompactionHashes::default(),
            index: KeyIndex::new(),
            records: Records::default(),
            archiving: None,
            scratch: Vec::new(),
        }
    }

    /// Adds a record from the backend. The caller validates records (M2) and passes them in order.
    pub fn restore(&mut self, at: Revision, record: Record) {
        let change = match record.kind() {
            Kind::Put => Change::put(at),
            Kind::Tombstone => Change::delete(at),
        };
        let before = self.index.change(record.key(), change);
        self.push(at, record, before.map(|before| self.records.get(before).len()));
    }

    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The compact revision; 0 if nothing was ever compacted.
    pub fn compacted(&self) -> i64 {
        self.removal.compacted().unwrap_or(0)
    }

    /// Returns the readable revisions. They depend on the replicated compact revision, never on the
    /// local progress of removal (TX-14).
    pub fn window(&self) -> Window {
        Window { oldest: self.removal.compacted(), newest: self.revision }
    }

    pub fn removal(&self) -> &Removal {
        &self.removal
    }

    /// Protects the currently readable history from removal until the pin is dropped.
    fn pin(&self) -> pins::Pin {
        self.removal.pins.pin()
    }

    /// Returns the number of multi-step reads and snapshots in progress.
    pub fn readers(&self) -> usize {
        self.removal.pins.readers()
    }

    /// Begins a transaction: all changes until the next call share a main revision.
    pub fn begin(&mut self) {
        self.written = 0;
    }

    /// Allocates the revision of the next change.
    fn next(&mut self) -> Revision {
        self.revision += i64::from(self.written == 0);
        let at = Revision { main: self.revision, sub: self.written };
        self.written += 1;
        at
    }

    /// Returns the number of live keys.
    pub fn keys(&self) -> usize {
        self.index.live()
    }

    /// Suspends all removal until the freeze is dropped.
    pub fn freeze(&self) -> Freeze {
        self.removal.pins.freeze()
    }

    /// Whether `freeze` belongs to this keyspace rather than to one that it replaced.
    pub fn is_kept_by(&self, freeze: &Freeze) -> bool {
        self.removal.pins.owns(freeze)
    }

    /// The records from a revision on, oldest first.
    pub fn records_from(
        &self,
        from: Revision,
    ) -> impl Iterator<Item = (Revision, Cow<'_, Record>)> {
        let mut reader = self.reader();
        self.records.since(from).map(move |(at, stored)| (at, reader.load(at, stored)))
    }

    /// Returns the current version of a live key.
    pub fn get(&self, key: &[u8]) -> Option<&Record> {
        self.index.get(key).and_then(History::live).map(|at| self.records.newest(at))
    }

    /// Returns the latest record of a key, which may be a tombstone.
    pub fn last(&self, key: &[u8]) -> Option<(Revision, &Record)> {
        let at = self.index.get(key)?.last().at();
        Some((at, self.records.newest(at)))
    }

    /// Writes a new version of a key.
    pub fn put(&mut self, put: Put<'_>) -> Written {
        let at = self.next();
        let previous =
            self.index.change(put.key, Change::put(at)).map(|at| self.records.newest(at).clone());
        let view = next_version(at, put, previous.as_ref().map(Record::view));
        let record = Record::new(&view, &mut self.scratch);
        self.push(at, record.clone(), previous.as_ref().map(|pair| pair.as_ref().len()));
        Written { at, record, previous }
    }

    /// Deletes every key of a range, in key order (KV-19). A key that does not exist gets no
    /// tombstone (KV-5).
    pub fn delete(&mut self, range: KeyRange<'_>) -> Vec<Written> {
        let pairs = self.index.walk(range, self.revision).filter_map(History::live);
        let pairs = pairs.map(|at| self.records.newest(at).clone()).collect();
        self.delete_pairs(pairs)
    }

    /// Deletes `keys`, which must be live and sorted.
    pub fn delete_keys(&mut self, keys: &[Box<[u8]>]) -> Vec<Written> {
        assert!(keys.is_sorted(), "LE-6: keys end in key order");
        let pair = |key: &[u8]| self.get(key).expect("a key to delete").clone();
        let pairs = keys.iter().map(|key| pair(key)).collect();
        self.delete_pairs(pairs)
    }

    fn delete_pairs(&mut self, pairs: Vec<Record>) -> Vec<Written> {
        pairs.into_iter().map(|previous| self.delete_pair(previous)).collect()
    }

    fn delete_pair(&mut self, previous: Record) -> Written {
        let at = self.next();
        let before = self.index.change(previous.key(), Change::delete(at));
        assert!(before.is_some(), "M3: {at} deletes a key that exists");
        let record = Record::new(&View::tombstone(previous.key()), &mut self.scratch);
        self.push(at, record.clone(), Some(previous.as_ref().len()));
        Written { at, record, previous: Some(previous) }
    }

    /// Looks up a history's key in its latest record.
    fn key_of(&self, history: &History) -> &[u8] {
        self.records.newest(history.last().at()).key()
    }

    fn push(&mut self, at: Revision, record: Record, replaced: Option<usize>) {
        if let Some(archiving) = &mut self.archiving {
            archiving.note(at, &record, replaced);
        }
        self.records.push(at, record);
    }
}

/// Builds the version that `put` creates from `previous` (M2).
fn next_version<'a>(at: Revision, put: Put<'a>, previous: Option<View<'a>>) -> View<'a> {
    let kept = previous.unwrap_or_default();
    assert!(previous.is_some() || (put.value.is_some() && put.lease.is_some()), "nothing to keep");
    View {
        key: put.key,
        create: if previous.is_some() { kept.create } else { at.main },
        modified: at.main,
        version: kept.version + 1,
        value: put.value.unwrap_or(kept.value),
        lease: put.lease.unwrap_or(kept.lease),
    }
}

impl Revision {
    /// Whether `next` can immediately follow this change, in the same transaction or the next.
    pub fn precedes(self, next: Self) -> bool {
        let same = next.main == self.main && self.sub.checked_add(1) == Some(next.sub);
        same || (self.main.checked_add(1) == Some(next.main) && next.sub == 0)
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.main, self.sub)
    }
}
