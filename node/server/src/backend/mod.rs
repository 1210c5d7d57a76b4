//! The durable copy of the key space, in fjall: one keyspace, rows as the store hands them out.
//!
//! ```text
//!   at start   check.rs     compares tables with their checksums
//!              recover.rs   reads tables (reader.rs) and journals (journal.rs), changes nothing
//!              stray.rs     moves stray files out of fjall's way
//!              Storage      opened when nothing can refuse the start any more
//!   later      member/threads/storage.rs    writes batches, syncs, installs received snapshots (snapshot.rs)
//!              pace.rs      has batches wait, or pass by the journal, while many tables are unmerged
//!              tables.rs    gives room back to the file system, when asked or by itself (reclaim.rs)
//!              history.rs   reads pairs that are no longer in memory
//!   offline    salvage/     finds the readable rows in corrupt files
//! ```
//! The durable copy lags behind the store by a batch, which is written atomically every few seconds.
//! Once it is synced, consensus is told (`Input::Stored`) and may shorten the log. After a crash the
//! copy ends with some batch, not earlier than the last sync, and the log is replayed from there.
//!
//! ```text
//!   small batch --> journal, memory --when there is much of it--> table \
//!   large batch --------------------------------------------------> table --> merged with older ones
//! ```
//!
//! A received snapshot replaces the copy row by row, in the steps of core's `Refill`. After a crash
//! in the middle the copy counts as empty.
//!
//! Invariants:
//! - T1. No table is written past the journal while there is a journal that removes all rows. When it is
//!   opened, fjall does again what its journals say, and would remove that table, too.
//! - T2. Whoever fills the memtable begins the next one. fjall would ask its worker with each write, and that
//!   waits for ever on its own queue if it finds it full.
//! - T3. The numbers of batches grow within journals and tables. After all rows were removed, fjall would count
//!   from the beginning, and panic when it replays such a journal as an older one.
//! - T4. Memtables do not pile up while fjall's worker merges tables, or waits for a merge. Four would halt all writes.
//!
//! Not here: what the rows mean (core's `Loader`).

mod check;
pub mod error;
mod history;
mod journal;
mod pace;
mod reader;
mod recover;
pub mod salvage;
mod snapshot;
pub mod space;
mod stray;
mod tables;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fjall::config::PartitioningPolicy;
use fjall::{
    AbstractTree, Database, DatabaseBuilder, Keyspace, KeyspaceCreateOptions, PersistMode,
};
use quorate_common::descriptors;
use quorate_common::fs::sync_directory;
use quorate_core::store::{Refill, RefillStep, Row, Store};
use quorate_core::types::ClusterId;

use crate::descriptors::{retry, wait_for_spare};

pub use self::check::{clear as clear_store, has_backend, remove_tables, remove_unlisted};
pub use self::error::StorageError;
pub use self::history::{History, RECENT, SMALL_CACHE};
pub use self::recover::Recovery;
pub use self::snapshot::{attach as attach_snapshot, read as read_snapshot};
pub use self::tables::Tables;

/// The name of fjall's keyspace. It is part of the format.
const KEYSPACE: &str = "state";
/// fjall's block cache, mainly for indexes and filters. The store caches values itself.
const CACHE: u64 = 8 << 20;
/// Half the size of one of fjall's journals, so that flushed ones can be removed. Small in tests:
/// they need tables soon.
const MEMTABLE: u64 = if cfg!(test) { 128 << 10 } else { 32 << 20 };

/// The size of a memtable while a snapshot or backup is written.
const REFILL_MEMTABLE: u64 = 8 << 20;

/// Full memtables that are left to fjall's worker.
const MOST_MEMTABLES: usize = 3;

/// Bytes that are written in one batch while a durable copy is made.
const PART: usize = 1 << 20;

/// An open database.
pub struct Storage {
    pub path: PathBuf,
    pub database: Database,
    pub rows: Keyspace,
    /// Set whenever a row is written, to show that a large batch is making progress.
    pub progress: Arc<AtomicBool>,
    /// The newest journal that removes all rows (T1).
    cleared: Option<PathBuf>,
}

impl Storage {
    /// Opens or makes the database.
    fn open(path: &Path) -> Result<Self, StorageError> {
        let database = builder(path).open()?;
        let rows = database.keyspace(KEYSPACE, options)?;
        Ok(Self { path: path.to_owned(), database, rows, progress: Arc::default(), cleared: None })
    }

    /// Makes a durable copy of a store in an empty directory.
    pub fn create(path: &Path, cluster: ClusterId, store: &Store) -> Result<(), StorageError> {
        let mut storage = Self::open(path)?;
        let (mut refill, steps) = Refill::begin(cluster);
        steps.into_iter().try_for_each(|step| storage.step(step))?;
        let mut capture = store.capture(cluster);
        loop {
            let part = capture.next(store, PART);
            storage.step(refill.part(&part.bytes)?)?;
            if part.last {
                return refill.end()?.into_iter().try_for_each(|step| storage.step(step));
            }
        }
    }

    /// Its tables, for whoever looks after the room that they take.
    pub fn tables(&self) -> Tables {
        Tables::new(self.path.clone(), self.rows.clone())
    }

    /// Merges all tables of a member that does not run.
    pub fn defragment(&self) -> Result<(), StorageError> {
        // Nobody would notice that fjall's worker has failed, so this does not wait for it.
        self.rows.rotate_memtable()?;
        self.flush_sealed()?;
        self.tables().merge_all().map(drop)
    }

    /// Replaces all rows by those of a received snapshot.
    pub fn refill(&mut self, cluster: ClusterId, file: &Path) -> Result<(), StorageError> {
        for_each_refill_step(cluster, file, |step| self.step(step))
    }

    fn step(&mut self, step: RefillStep) -> Result<(), StorageError> {
        match step {
            RefillStep::Write(rows) => {
                self.write(rows)?;
                self.limit_refill_memory()
            }
            RefillStep::Clear => {
                // `clear` alone leaves the files of the tables until the next start.
                wait_for_spare(&self.path);
                self.rows.tree.drop_range::<&[u8], _>(..).map_err(fjall::Error::from)?;
                self.rows.clear()?;
                self.cleared = retry(|| journal::list(&self.path))?.pop();
                // The room for the snapshot was reckoned with theirs.
                self.tables().release_former()
            }
            RefillStep::Sync => self.sync(),
        }
    }

    /// Keeps at most two small memtables, because a refill writes faster than fjall flushes.
    fn limit_refill_memory(&self) -> Result<(), StorageError> {
        if self.rows.tree.active_memtable().size() > REFILL_MEMTABLE {
            if self.rows.tree.sealed_memtable_count() > 0 {
                self.flush_sealed()?;
            }
            self.flush()?;
        }
        Ok(())
    }

    /// Writes a batch of applied rows, all or none, to where it costs and waits least.
    pub fn write_batch(&self, batch: Vec<Row>, is_large: bool) -> Result<(), StorageError> {
        let is_table = is_large || self.may_halt_journal();
        if is_table { self.write_table(batch) } else { self.write(batch) }
    }

    /// Writes all rows or none. They survive the process, but no power cut before the next sync.
    pub fn write(&self, batch: Vec<Row>) -> Result<(), StorageError> {
        self.wait_to_write_journal()?;
        let mut rows = self.database.batch().durability(Some(PersistMode::Buffer));
        for row in batch {
            self.progress.store(true, Ordering::Relaxed);
            match row.value {
                // Shared with the store, as long as fjall has them in memory.
                Some(value) => rows.insert(&self.rows, row.key, value),
                None => rows.remove(&self.rows, row.key),
            }
        }
        rows.commit()?;
        if self.rows.tree.active_memtable().size() > MEMTABLE {
            self.flush()?; // T2
        }
        Ok(())
    }

    /// Writes all rows or none to a table of their own: once, and not first to the journal. They are
    /// durable after the next sync.
    pub fn write_table(&self, mut batch: Vec<Row>) -> Result<(), StorageError> {
        if self.cleared.as_ref().is_some_and(|journal| journal.exists()) {
            return self.write(batch); // T1
        }
        retry(|| sync_directory(&self.path))?; // T1: fjall does not sync the removal of a journal.
        // The table would take the memtable along, but only a flush lets fjall end a journal.
        self.flush()?;
        self.wait_to_write_table()?;
        // Of rows with the same key, the last one counts. It comes first now.
        batch.reverse();
        batch.sort_by(|one, other| one.key.cmp(&other.key));
        batch.dedup_by(|later, first| later.key == first.key);
        wait_for_spare(&self.path);
        let mut table = self.rows.start_ingestion()?;
        for row in batch {
            self.progress.store(true, Ordering::Relaxed);
            match row.value {
                Some(value) => table.write(row.key, value)?,
                None => table.write_tombstone(row.key)?,
            }
        }
        Ok(table.finish()?)
    }

    /// Bytes of the rows that fjall has replayed from its journals, if nothing was written since.
    pub fn replayed_bytes(&self) -> u64 {
        self.database.write_buffer_size()
    }

    /// Begins to write to a table what is in fjall's memory.
    pub fn flush(&self) -> Result<(), StorageError> {
        wait_for_spare(&self.path);
        if self.rows.tree.sealed_memtable_count() >= MOST_MEMTABLES {
            self.flush_sealed()?; // T4
        }
        Ok(self.rows.rotate_memtable().map(drop)?)
    }

    /// Writes the full memtables to a table, as fjall's worker does it: no table is ahead of the journal.
    fn flush_sealed(&self) -> Result<(), StorageError> {
        self.sync()?;
        wait_for_spare(&self.path);
        let tree = &self.rows.tree;
        Ok(tree.flush(&tree.get_flush_lock(), 0).map(drop).map_err(fjall::Error::from)?)
    }

    /// Writes the newest journal anew and syncs. What an earlier process wrote may be in the page
    /// cache alone, and after a failed sync the kernel would never write it again.
    pub fn renew(&self) -> Result<(), StorageError> {
        journal::rewrite_newest(&self.path)?;
        self.sync()
    }

    pub fn sync(&self) -> Result<(), StorageError> {
        Ok(self.database.persist(PersistMode::SyncAll)?)
    }
}

/// Runs the steps that replace a backend with the snapshot in `file`.
fn for_each_refill_step(
    cluster: ClusterId,
    file: &Path,
    mut run: impl FnMut(RefillStep) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    let (mut refill, steps) = Refill::begin(cluster);
    steps.into_iter().try_for_each(&mut run)?;
    let mut parts = snapshot::Parts::open(file)?;
    while let Some(part) = parts.next(refill.blocks())? {
        run(refill.part(part)?)?;
    }
    refill.end()?.into_iter().try_for_each(run)
}

/// The options of a new keyspace. One that exists keeps its own.
///
/// By default the index and the filter of a table are one block each, too large for the cache: every read of a row
/// would read both whole. So both are in parts.
fn options() -> KeyspaceCreateOptions {
    KeyspaceCreateOptions::default()
        .max_memtable_size(MEMTABLE)
        .compaction_strategy(pace::merges())
        .index_block_partitioning_policy(PartitioningPolicy::all(true))
        .filter_block_partitioning_policy(PartitioningPolicy::all(true))
}

/// The capacity of fjall's descriptor cache. It rounds that up to a multiple of its shards, so the
/// share is rounded down. Below one descriptor per shard, every read of a block opens its table.
fn cached_tables() -> usize {
    const MAX_SHARDS: usize = 32;
    descriptors::shares().cached_tables() / MAX_SHARDS * MAX_SHARDS
}

fn builder(path: &Path) -> DatabaseBuilder<Database> {
    let files = cached_tables();
    Database::builder(path).cache_size(CACHE).worker_threads(1).max_cached_files(Some(files))
}

#[cfg(test)]
pub mod tests;
