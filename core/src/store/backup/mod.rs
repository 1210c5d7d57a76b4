//! Backups: the whole state at one applied index, as an etcd (bbolt) database file.
//!
//! ```text
//!   start         copies the small tables, and claims the records
//!   first pass    counts the file's pages from the record lengths
//!   second pass   reads the records, and returns the file in chunks
//! ```
//! Records are immutable, so entries can be applied between steps, and both passes see the same
//! records: those up to the captured revision. A backup needs memory for only one chunk, and does
//! not block writes.
//!
//! etcd encodes key-values exactly as the store does, so they are copied verbatim. A restore yields
//! the same keys, revisions and hashes. The server appends the file's checksum.

mod database;
mod pages;
mod restore;
pub mod salvage;
mod summary;
mod tables;
mod values;

use alloc::vec::Vec;
use core::task::{Poll, ready};

pub use self::database::{Database, Pair, Pairs, ReadAt};
pub use self::restore::{RESTORED, Restoration};
pub use self::summary::Summary;

use self::pages::{Pages, Tree};
use self::tables::{Table, tables};
use super::mvcc::{Scope, Stored};
use super::{Kind, Pin, Revision, Store, Values};

/// The bucket with all revisions of all keys.
const KEY_BUCKET: &str = "key";
/// The length of a record's key. A tombstone's key is one byte longer.
const KEY_LEN: usize = 17;
/// The fixed cost of a record against a step's budget.
const RECORD_OVERHEAD: usize = 256;

/// A backup in progress.
#[derive(Debug)]
pub struct Backup {
    revision: i64,
    tables: Vec<Table>,
    pages: Pages,
    records: Tree,
    /// The next record to read.
    next: Revision,
    stage: Stage,
    pin: Pin,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Counting,
    /// Holds the total size of the file.
    Writing(u64),
    Done,
}

/// The result of a step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BackupStep {
    /// There is nothing to send yet.
    Counting,
    /// The next bytes of the file, and its total size.
    Part(Vec<u8>, u64),
    /// The file is complete.
    Done,
    /// The backup failed, because a snapshot has replaced the store.
    Replaced,
}

impl Backup {
    pub(super) fn new(store: &Store) -> Self {
        Self {
            revision: store.revision(),
            tables: tables(store),
            pages: Pages::counting(),
            records: Tree::new(),
            next: Revision { main: 0, sub: 0 },
            stage: Stage::Counting,
            pin: store.keyspace.claim_all(),
        }
    }

    /// Whether the backup is in its counting pass, which is much faster than writing.
    #[must_use]
    pub fn is_counting(&self) -> bool {
        self.stage == Stage::Counting
    }

    /// Processes about `budget` bytes of records, unless `values` must be loaded first. `store` is the
    /// current state of the store being backed up.
    pub fn step(&mut self, store: &Store, budget: usize, values: &mut Values) -> Poll<BackupStep> {
        if self.stage == Stage::Done {
            return Poll::Ready(BackupStep::Done);
        }
        if !store.keyspace.is_claimed_by(&self.pin) {
            return Poll::Ready(BackupStep::Replaced);
        }
        if !self.is_counting() {
            self.pin.shrink(Scope::stored(self.next, self.revision));
            let records = store.keyspace.records_for(&self.pin, self.next);
            ready!(store.keyspace.fetch_from(records, budget, cost, values));
        }
        let is_read = self.read(store, budget, values);
        if is_read {
            self.add_tables();
        }
        Poll::Ready(match self.stage {
            Stage::Counting if is_read => {
                let total = self.pages.count();
                self.stage = Stage::Writing(total * pages::PAGE_SIZE as u64);
                self.pages = Pages::writing(total);
                self.next = Revision { main: 0, sub: 0 };
                BackupStep::Counting
            }
            Stage::Counting => BackupStep::Counting,
            Stage::Writing(size) => {
                if is_read {
                    self.stage = Stage::Done;
                }
                BackupStep::Part(self.pages.take(), size)
            }
            Stage::Done => unreachable!("a finished backup takes no step"),
        })
    }

    /// Adds records to their tree. Returns whether all records up to the captured revision are
    /// done.
    fn read(&mut self, store: &Store, budget: usize, values: &Values) -> bool {
        let (mut read, mut blank) = (0, Vec::new());
        for (at, stored) in store.keyspace.records_for(&self.pin, self.next) {
            if at.main > self.revision {
                break;
            }
            if read >= budget {
                self.next = at;
                return false;
            }
            let bytes = if self.is_counting() {
                blank.resize(blank.len().max(stored.len()), 0);
                &blank[..stored.len()]
            } else {
                values.record(at, stored).as_ref()
            };
            let key = record_key(at.main, at.sub);
            let key = &key[..KEY_LEN + usize::from(stored.kind() == Kind::Tombstone)];
            self.records.add(&mut self.pages, key, bytes);
            read += cost(stored);
        }
        true
    }

    /// Finishes the records' tree, and adds the other buckets and the root.
    fn add_tables(&mut self) {
        let records = core::mem::replace(&mut self.records, Tree::new());
        let mut roots = alloc::vec![(KEY_BUCKET, records.finish(&mut self.pages))];
        for (name, pairs) in &self.tables {
            let mut tree = Tree::new();
            for (key, value) in pairs {
                tree.add(&mut self.pages, key, value);
            }
            roots.push((name, tree.finish(&mut self.pages)));
        }
        roots.sort_unstable();
        let mut root = Tree::new();
        for (name, page) in roots {
            root.add_bucket(&mut self.pages, name, page);
        }
        root.finish(&mut self.pages);
    }
}

fn cost(stored: &Stored) -> usize {
    stored.len() + RECORD_OVERHEAD
}

/// Returns a record's key in etcd's database. The last byte marks a tombstone, and must be dropped
/// for a put.
fn record_key(main: i64, sub: u32) -> [u8; KEY_LEN + 1] {
    let mut key = [b't'; KEY_LEN + 1];
    key[..8].copy_from_slice(&main.to_be_bytes());
    key[8] = b'_';
    key[9..KEY_LEN].copy_from_slice(&u64::from(sub).to_be_bytes());
    key
}
