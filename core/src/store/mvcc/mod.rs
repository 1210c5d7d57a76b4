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
//! The same rule hides a transaction in progress: its changes are above the current revision until
//! it commits. Values may be stored only on disk (`archive.rs`, `cache.rs`).
//!
//! Invariants:
//! - The revision starts at 1 and increases by exactly 1 for each transaction that changes
//!   something (KV-1 to KV-3).
//! - A put either starts a generation, with create = mod and version 1, or keeps the create
//!   revision and increments the version (KV-4, KV-5).
//! - The histories and the records contain the same revisions.
//!
//! See `range.rs` for reads and `store/rows.rs` for the backend format.

mod archive;
mod cache;
mod claims;
mod compact;
mod compaction_hashes;
mod compare;
mod count;
mod crc;
mod events;
mod hash;
mod history;
mod key_index;
mod lazy_message;
mod page;
mod pairs;
mod pins;
mod range;
mod range_result;
mod range_stream;
mod read_txn;
mod record;
mod records;
mod retained;
mod sorter;
mod stored;
mod txn_result;
mod values;
mod versions;
mod window;

use alloc::vec::Vec;
use core::fmt;

pub(super) use self::archive::Loading;
pub use self::archive::{Archive, Recent};
pub(crate) use self::claims::Scope;
pub use self::compact::Left;
pub(crate) use self::compact::{MAX_SPILL_BYTES, Removal, Removed};
pub(crate) use self::compare::CompareCursor;
pub(crate) use self::events::Selection;
pub use self::events::{Detail, Events};
pub use self::hash::{HashCursor, HashStep, KvHash};
pub use self::lazy_message::{LazyMessage, ValuesRemoved};
pub use self::pairs::PIECE_BYTES;
pub(crate) use self::pairs::{Pairs, Reference, sending_memory};
pub use self::pins::{Freeze, Pin};
pub use self::range::{Cursor, Step};
pub use self::range_result::{Found, RecordResponse};
pub use self::range_stream::{StreamCursor, StreamStep};
pub use self::read_txn::{TxnCursor, TxnStep};
pub(crate) use self::record::View;
pub use self::record::{Kind, Record};
pub use self::retained::{Spill, SpillFile};
pub(crate) use self::stored::Stored;
pub use self::txn_result::FoundTxn;
pub(crate) use self::values::{Hold, MAX_LOAD_COST};
pub use self::values::{Values, blocking};
pub(crate) use self::window::Window;

use self::archive::Archiving;
use self::cache::Cache;
use self::compaction_hashes::CompactionHashes;
use self::history::{Change, History};
use self::key_index::KeyIndex;
use self::records::Records;
use self::retained::Retained;
use crate::api::KeyRange;
use crate::audit;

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
pub(crate) struct Put<'a> {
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
pub(crate) const BYTES_PER_CHANGE: usize = 1024;

/// All keys with their history.
#[derive(Clone, Debug)]
pub(crate) struct KeySpace {
    revision: i64,
    /// The number of changes in the current transaction.
    written: u32,
    /// The number of live keys before those changes.
    committed_keys: usize,
    removal: Removal,
    hashes: CompactionHashes,
    index: KeyIndex,
    records: Records,
    retained: Retained,
    /// None if all records are in memory.
    archiving: Option<Archiving>,
    /// None if all current values are in memory.
    cache: Option<Cache>,
    scratch: Vec<u8>,
}

impl KeySpace {
    /// Creates an empty keyspace at revision 1 (KV-1).
    pub(crate) fn new() -> Self {
        Self::at(1, Removal::default())
    }

    /// Creates a keyspace at `revision`, ready for [`Self::restore`].
    pub(crate) fn at(revision: i64, removal: Removal) -> Self {
        Self {
            revision,
            written: 0,
            committed_keys: 0,
            removal,
            hashes: CompactionHashes::default(),
            index: KeyIndex::new(),
            records: Records::default(),
            retained: Retained::default(),
            archiving: None,
            cache: None,
            scratch: Vec::new(),
        }
    }

    /// Adds a record from the backend. The caller validates records and passes them in order.
    /// `view` is the decoded `bytes`, and `hash` that of the row.
    pub(crate) fn restore(&mut self, at: Revision, view: &View<'_>, bytes: &[u8], hash: u64) {
        let change = if view.is_tombstone() { Change::delete(at) } else { Change::put(at) };
        let before = self.index.change(view.key, change);
        let is_full = |cache: &Cache| !cache.has_space(&self.records, bytes.len());
        let is_evicted = self.cache.as_ref().is_some_and(is_full)
            && self.records.is_evictable(view.key, bytes.len());
        let stored = if is_evicted {
            let head = Record::new(&View { value: &[], ..*view }, &mut self.scratch);
            Stored::stub(head, bytes, hash)
        } else {
            Stored::Held(Record::parse(bytes).expect("the caller has decoded it"))
        };
        self.push(at, stored, before.map(|before| self.records.get(before).len()));
    }

    /// Returns the revision that readers see.
    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the revision that the transaction in progress sees, and that the index reflects.
    pub(crate) fn head(&self) -> i64 {
        self.revision + i64::from(self.written > 0)
    }

    /// The compact revision; 0 if nothing was ever compacted.
    pub(crate) fn compacted(&self) -> i64 {
        self.removal.compacted().unwrap_or(0)
    }

    /// Returns the readable revisions. They depend on the replicated compact revision, never on the
    /// local progress of removal (TX-14).
    pub(crate) fn window(&self) -> Window {
        Window { oldest: self.removal.compacted(), newest: self.revision }
    }

    pub(crate) fn removal(&self) -> &Removal {
        &self.removal
    }

    /// Protects the currently readable history from removal until the pin is dropped.
    pub(crate) fn pin(&self) -> Pin {
        self.removal.pins.pin()
    }

    /// Returns the number of multi-step reads and snapshots in progress.
    pub(crate) fn readers(&self) -> usize {
        self.removal.pins.readers()
    }

    /// Makes all changes since the last call visible, under one main revision.
    pub(crate) fn commit(&mut self) {
        (self.revision, self.written) = (self.head(), 0);
        self.check_invariants();
    }

    /// Advances the revision without a change. Compact past the gap before saving the keyspace.
    pub(crate) fn skip_revisions(&mut self, count: i64) {
        self.revision += count;
    }

    /// Allocates the revision of the next change.
    fn next(&mut self) -> Revision {
        self.committed_keys = self.keys();
        let at = Revision { main: self.revision + 1, sub: self.written };
        self.written += 1;
        at
    }

    /// Returns the number of live keys that readers see.
    pub(crate) fn keys(&self) -> usize {
        if self.written > 0 { self.committed_keys } else { self.index.live() }
    }

    /// Suspends all removal until the freeze is dropped.
    pub(crate) fn freeze(&self) -> Freeze {
        self.removal.pins.freeze()
    }

    /// Whether `freeze` belongs to this keyspace rather than to one that it replaced.
    pub(crate) fn is_kept_by(&self, freeze: &Freeze) -> bool {
        self.removal.pins.owns(freeze)
    }

    /// Claims every committed record that is still stored, for a copy of the keyspace.
    pub(crate) fn claim_all(&self) -> Pin {
        self.removal.pins.claim(Scope::stored(Revision::OLDEST, self.revision))
    }

    /// Whether `pin` is a claim on this keyspace rather than on one that it replaced.
    pub(crate) fn is_claimed_by(&self, pin: &Pin) -> bool {
        self.removal.pins.claim_of(pin).is_some()
    }

    /// The records from a revision on, oldest first.
    pub(crate) fn records_from(&self, from: Revision) -> impl Iterator<Item = (Revision, &Stored)> {
        self.records.since(from)
    }

    /// Returns the latest version of a live key, even if it is not committed.
    pub(crate) fn get(&self, key: &[u8]) -> Option<(Revision, &Stored)> {
        self.index.get(key).and_then(History::live).map(|at| (at, self.records.get(at)))
    }

    /// Returns the metadata of a key's latest record, which may be a tombstone.
    pub(crate) fn last(&self, key: &[u8]) -> Option<(Revision, &Record)> {
        let at = self.index.get(key)?.last().at();
        Some((at, self.records.get(at).latest()))
    }

    /// Returns the latest records of the live keys in `range`, and of some deleted ones.
    pub(crate) fn latest_in<'a>(
        &'a self,
        range: KeyRange<'a>,
    ) -> impl Iterator<Item = (Revision, &'a Stored)> {
        let latest = self.index.walk(range, self.head()).map(|history| history.last().at());
        latest.map(|at| (at, self.records.get(at)))
    }

    /// Returns the number of live keys in `range`, including uncommitted changes.
    pub(crate) fn count(&self, range: KeyRange<'_>) -> usize {
        self.index.count(range)
    }

    /// Returns the sub revision at which the transaction in progress first changed `key`.
    pub(crate) fn first_change(&self, key: &[u8]) -> Option<u32> {
        Some(self.index.get(key)?.first_after(self.revision)?.sub)
    }

    /// Writes a new version of a key. Also returns a reference to the version that it replaces,
    /// whose value `previous` lacks if that is neither cached nor in `values`.
    pub(crate) fn put(&mut self, put: Put<'_>, values: &Values) -> (Written, Option<Reference>) {
        let at = self.next();
        let before = self.index.change(put.key, Change::put(at));
        let (previous, replaced) = before.map(|before| self.replaced(before, values)).unzip();
        let is_whole = previous.as_ref().map(|record| record.as_ref().len()) == replaced;
        assert!(is_whole || put.value.is_some(), "{at} keeps a value that was not fetched");
        let view = next_version(at, put, previous.as_ref().map(Record::view));
        let record = Record::new(&view, &mut self.scratch);
        self.push(at, Stored::Held(record.clone()), replaced);
        let reference = before.zip(replaced).map(|(at, len)| Reference::new(at, len));
        (Written { at, record, previous }, reference)
    }

    /// Deletes the key whose latest version is at `live`. Returns the same as [`Self::put`].
    pub(crate) fn delete(
        &mut self,
        live: Revision,
        values: &Values,
    ) -> (Written, Option<Reference>) {
        let at = self.next();
        let (previous, replaced) = self.replaced(live, values);
        let before = self.index.change(previous.key(), Change::delete(at));
        assert_eq!(before, Some(live), "{at} deletes a key that exists");
        let record = Record::new(&View::tombstone(previous.key()), &mut self.scratch);
        self.push(at, Stored::Held(record.clone()), Some(replaced));
        (Written { at, record, previous: Some(previous) }, Some(Reference::new(live, replaced)))
    }

    /// Returns as much of a key's latest record as is available, and its full length.
    fn replaced(&self, at: Revision, values: &Values) -> (Record, usize) {
        let stored = self.records.get(at);
        (values.get(at, stored).unwrap_or_else(|| stored.latest()).clone(), stored.len())
    }

    /// Looks up a history's key in its latest record.
    fn key_of(&self, history: &History) -> &[u8] {
        self.stored(history.last().at()).key()
    }

    /// Looks up a record that may be retained or gone.
    fn find_stored(&self, at: Revision) -> Option<&Stored> {
        self.records.find(at).or_else(|| self.retained.get(at))
    }

    fn stored(&self, at: Revision) -> &Stored {
        self.find_stored(at).unwrap_or_else(|| panic!("there is no record {at}"))
    }

    fn push(&mut self, at: Revision, stored: Stored, replaced: Option<usize>) {
        if let Some(archiving) = &mut self.archiving {
            archiving.note(at, stored.len(), replaced);
        }
        self.records.push(at, stored);
    }

    fn check_invariants(&self) {
        if !audit::is_due(self.revision.unsigned_abs(), || self.records.len()) {
            return;
        }
        self.records.audit();
        assert_eq!(self.index.audit(), self.records.len(), "each change in the index has a record");
        let finished = self.removal.finished().unwrap_or(0);
        assert!(finished <= self.compacted(), "removal has passed the compact revision");
        for (at, stored) in self.records.iter() {
            let history = self.index.get(stored.key()).expect("a record has a history");
            assert_eq!(history.since(at).next(), Some(at), "a record is not in its history");
            assert!(at.main <= self.head(), "record {at} is after the current revision");
            let is_needed = at.main >= finished || history.at(finished) == Some(at);
            assert!(is_needed, "record {at} has outlived the removal up to {finished}");
            if history.last().at() == at {
                let is_tombstone = stored.latest().kind() != Kind::Put;
                assert_eq!(is_tombstone, history.last().is_delete(), "the kind of record {at}");
            }
        }
        if let Some(archiving) = &self.archiving {
            archiving.audit(&self.records);
        }
        if let Some(cache) = &self.cache {
            cache.audit();
        }
    }
}

/// Builds the version that `put` creates from `previous`.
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
    /// Precedes every change.
    const OLDEST: Self = Self { main: 0, sub: 0 };

    /// Returns the smallest revision after this one.
    fn successor(self) -> Self {
        Self { sub: self.sub + 1, ..self }
    }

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
