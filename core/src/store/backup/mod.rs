//! Backups: the whole state at one applied index as a file of etcd's database.
//!
//! ```text
//!   capture    copies the small tables, and keeps records from being removed
//!   step ..    counts the pages of the file from the lengths of all records
//!   step ..    reads the records, and returns the file part by part
//! ```
//! Entries can be applied between two steps: a record never changes. So a backup costs no more memory
//! than one of its parts, whatever it holds, and nobody waits for it.
//!
//! etcd keeps the revisions of keys in the very form in which the store has them, so they are written as
//! they are. Whoever restores the file has the same keys, revisions and hashes.
//!
//! Invariants:
//! - R1. Both readings see the same records: those up to the captured revision.
//!
//! Not here: the checksum behind the file, and who gets it (the server). The way back is in
//! `database.rs` (any file of etcd) and `restore.rs` (a store from it).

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
use super::mvcc::{Stored, blocking};
use super::{Freeze, Kind, Revision, Store, Values};

/// The bucket with all revisions of all keys.
const KEYS: &str = "key";
/// The length of a record's key; that of a tombstone has one byte more.
const KEY: usize = 17;
/// What a record counts in a step besides its bytes.
const RECORD: usize = 256;

/// A backup that is being made.
#[derive(Debug)]
pub struct Backup {
    revision: i64,
    tables: Vec<Table>,
    pages: Pages,
    records: Tree,
    /// The next record to read.
    next: Revision,
    stage: Stage,
    freeze: Freeze,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Counts,
    /// The file will have so many bytes.
    Writes(u64),
    Done,
}

/// The result of a step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BackupStep {
    /// There is nothing to send yet.
    Counting,
    /// The next bytes of the file, and how many there will be in all.
    Part(Vec<u8>, u64),
    /// The file has ended.
    Done,
    /// The member has replaced its store by a snapshot of another one: this backup cannot go on.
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
            stage: Stage::Counts,
            freeze: store.freeze(),
        }
    }

    /// Whether pages are only counted yet, which takes much less time than writing them.
    #[must_use]
    pub fn is_counting(&self) -> bool {
        self.stage == Stage::Counts
    }

    /// Goes on, and reads records of about `budget` bytes. `store` is the one that is backed up, in its
    /// present state.
    pub fn step(&mut self, store: &Store, budget: usize) -> BackupStep {
        blocking(|values| self.step_with(store, budget, values))
    }

    /// Like [`Self::step`], but returns nothing if `values` must be loaded first.
    pub fn step_with(
        &mut self,
        store: &Store,
        budget: usize,
        values: &mut Values,
    ) -> Poll<BackupStep> {
        if self.stage == Stage::Done {
            return Poll::Ready(BackupStep::Done);
        }
        if !store.space.is_kept_by(&self.freeze) {
            return Poll::Ready(BackupStep::Replaced);
        }
        if !self.is_counting() {
            ready!(store.space.fetch_from(self.next, budget, cost, values));
        }
        let is_read = self.read(store, budget, values);
        if is_read {
            self.add_tables();
        }
        Poll::Ready(match self.stage {
            Stage::Counts if is_read => {
                let total = self.pages.count();
                self.stage = Stage::Writes(total * pages::PAGE as u64);
                self.pages = Pages::writing(total);
                self.next = Revision { main: 0, sub: 0 };
                BackupStep::Counting
            }
            Stage::Counts => BackupStep::Counting,
            Stage::Writes(size) => {
                if is_read {
                    self.stage = Stage::Done;
                }
                BackupStep::Part(self.pages.take(), size)
            }
            Stage::Done => BackupStep::Done,
        })
    }

    /// Adds records to their tree. Returns whether there are no more (R1).
    fn read(&mut self, store: &Store, budget: usize, values: &Values) -> bool {
        let (mut read, mut blank) = (0, Vec::new());
        for (at, stored) in store.space.records_from(self.next) {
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
            let key = &key[..KEY + usize::from(stored.kind() == Kind::Tombstone)];
            self.records.add(&mut self.pages, key, bytes);
            read += cost(stored);
        }
        true
    }

    /// Ends the tree of the records, and adds those of the tables and the root.
    fn add_tables(&mut self) {
        let records = core::mem::replace(&mut self.records, Tree::new());
        let mut roots = alloc::vec![(KEYS, records.finish(&mut self.pages))];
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
    stored.len() + RECORD
}

/// The key of a record in etcd's database. The last byte marks a tombstone, and others do without it.
fn record_key(main: i64, sub: u32) -> [u8; KEY + 1] {
    let mut key = [b't'; KEY + 1];
    key[..8].copy_from_slice(&main.to_be_bytes());
    key[8] = b'_';
    key[9..KEY].copy_from_slice(&u64::from(sub).to_be_bytes());
    key
}
