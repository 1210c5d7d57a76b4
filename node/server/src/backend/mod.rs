//! The backend, which persists the store's rows in a single fjall keyspace.
//!
//! ```text
//!   startup   check.rs     verifies table checksums
//!             recover.rs   reads tables (reader.rs) and journals (journal.rs), read-only
//!             stray.rs     moves stray files out of fjall's way
//!             Storage      opened once all startup checks have passed
//!   running   snapshot.rs  reads received snapshots
//!             backpressure.rs      delays batches while many tables are unmerged
//!             tables.rs    defragments
//!             history.rs   reads evicted values
//!             spill.rs     holds compacted values for slow readers
//!   offline   salvage/     finds the readable rows in corrupt files
//! ```
//!
//! The storage thread writes the store's changes as one atomic batch every few seconds. After a
//! sync it notifies consensus (`Input::Stored`), which may then truncate the WAL. After a crash,
//! the backend ends at a batch no earlier than the last sync, and the WAL is replayed from there.
//!
//! ```text
//!   small batch --> journal, memtable --when full--> table \
//!   large batch -----------------------------------> table --> merged with older ones
//! ```
//!
//! A received snapshot is installed by clearing and rewriting all rows (the core's `Refill`). If a
//! crash interrupts that, the backend is treated as empty.
//!
//! These invariants work around fjall's behavior:
//! - No table bypasses the journal while any journal contains a clear. fjall replays its journals
//!   on open, and the clear would remove that table too.
//! - The writer that fills a memtable rotates it. Otherwise fjall would queue a request for its
//!   worker on every write, and the worker deadlocks if its own queue is full.
//! - Sequence numbers increase across journals and tables. After a clear, fjall would restart the
//!   count, and panic when it later replays that journal after rotating to a newer one.
//! - Sealed memtables do not accumulate while fjall's worker runs or waits for a merge. Four of
//!   them would halt all writes.
//! - Nothing is compressed, because recovery and salvage parse the files. fjall compresses by default
//!   if any crate in the program enables its `lz4` feature.

mod backpressure;
mod check;
pub(crate) mod error;
mod history;
mod journal;
mod reader;
mod recover;
pub(crate) mod salvage;
mod snapshot;
pub(crate) mod space;
mod spill;
mod stray;
mod tables;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fjall::config::{CompressionPolicy, PartitioningPolicy};
use fjall::{
    AbstractTree, CompressionType, Database, DatabaseBuilder, Keyspace, KeyspaceCreateOptions,
    PersistMode,
};
use quorate_common::descriptors;
use quorate_common::fs::sync_directory;
use quorate_core::store::{Refill, RefillStep, Row, Store, blocking};
use quorate_core::types::ClusterId;

use crate::descriptors::{retry, wait_for_free_descriptors};

pub(crate) use self::check::clear as clear_store;
pub(crate) use self::check::{has_backend, remove_tables, remove_unlisted};
pub(crate) use self::error::StorageError;
pub(crate) use self::history::{History, RECENT, SMALL_CACHE};
pub(crate) use self::recover::Recovery;
pub(crate) use self::snapshot::{attach as attach_snapshot, read as read_snapshot};
pub(crate) use self::tables::Tables;

/// The name of fjall's keyspace. It is part of the format.
const KEYSPACE: &str = "state";
/// fjall's block cache, mainly for indexes and filters. The store caches values itself.
const CACHE: u64 = 8 << 20;
/// The memtable size: half a fjall journal, so that flushed journals can be removed. Tests use a
/// small size to produce tables quickly.
const MEMTABLE_BYTES: u64 = if cfg!(test) { 128 << 10 } else { 32 << 20 };

/// The size of a memtable while a snapshot is written.
const REFILL_MEMTABLE: u64 = 8 << 20;

/// The maximum number of sealed memtables left for fjall's worker to flush.
const MAX_SEALED_MEMTABLES: usize = 3;

/// The batch size for creating a backend from a store.
const CREATE_BATCH_BYTES: usize = 256 << 10;

/// An open database.
pub(crate) struct Storage {
    pub path: PathBuf,
    pub database: Database,
    pub rows: Keyspace,
    /// Set whenever a row is written, to show that a large batch is making progress.
    pub progress: Arc<AtomicBool>,
    /// The size above which the memtable is flushed.
    pub memtable_bytes: u64,
    /// The newest journal that contains a clear. No table may bypass the journal while it exists.
    journal_with_clear: Option<PathBuf>,
}

impl Storage {
    /// Opens or creates the database.
    fn open(path: &Path) -> Result<Self, StorageError> {
        Self::open_with(builder(path), path)
    }

    fn open_with(builder: DatabaseBuilder<Database>, path: &Path) -> Result<Self, StorageError> {
        let database = builder.open()?;
        let is_new = !database.keyspace_exists(KEYSPACE);
        let rows = database.keyspace(KEYSPACE, options)?;
        // A new keyspace ends with a merge of fjall's catalog, whose error fjall discards. The merge
        // takes a sequence number, and makes it visible only once its files are synced.
        if is_new && database.visible_seqno() != database.seqno() {
            let reason = "the storage engine could not write or sync its catalog; check the disk";
            return Err(StorageError::Failed(reason.to_owned()));
        }
        // fjall does not sync the creation of its keyspaces' directories.
        retry(|| sync_directory(&path.join(check::KEYSPACES)))?;
        Ok(Self {
            path: path.to_owned(),
            database,
            rows,
            progress: Arc::default(),
            memtable_bytes: MEMTABLE_BYTES,
            journal_with_clear: None,
        })
    }

    /// Creates a backend with the contents of `store` in an empty directory. The rows come in key
    /// order, so they are written straight to tables, without a journal or a memtable.
    pub(crate) fn create(
        path: &Path,
        cluster: ClusterId,
        store: &Store,
    ) -> Result<(), StorageError> {
        // Without fjall's worker, all I/O happens on this thread, which then gets every error.
        let mut storage = Self::open_with(builder(path).worker_threads_unchecked(0), path)?;
        let (mut refill, _) = Refill::begin(cluster); // There is nothing to clear.
        let mut capture = store.capture(cluster);
        let mut tables = storage.rows.start_ingestion()?;
        while !refill.blocks().is_done() {
            let part = blocking(|values| capture.next(store, CREATE_BATCH_BYTES, values));
            let RefillStep::Write(rows) = refill.part(&part.bytes)? else {
                unreachable!("a part of a snapshot consists of rows")
            };
            for row in rows {
                tables.write(row.key, row.value.unwrap_or_default())?;
            }
        }
        tables.finish()?;
        // This only moves the tables to the last level, where they do not count as unmerged.
        storage.rows.tree.compact(backpressure::merge_strategy(), 0).map_err(fjall::Error::from)?;
        refill.end()?.into_iter().try_for_each(|step| storage.step(step))
    }

    /// Returns a handle for measuring and defragmenting the tables.
    pub(crate) fn tables(&self) -> Tables {
        Tables::new(self.path.clone(), self.rows.clone())
    }

    /// Merges all tables of a stopped member.
    pub(crate) fn defragment(&self) -> Result<(), StorageError> {
        // Flush here instead of waiting for fjall's worker, whose failure would go unnoticed.
        self.rows.rotate_memtable()?;
        self.flush_sealed()?;
        self.tables().merge_all().map(drop)
    }

    /// Replaces all rows by those of a received snapshot.
    pub(crate) fn refill(&mut self, cluster: ClusterId, file: &Path) -> Result<(), StorageError> {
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
                wait_for_free_descriptors(&self.path);
                self.rows.tree.drop_range::<&[u8], _>(..).map_err(fjall::Error::from)?;
                self.rows.clear()?;
                self.journal_with_clear = retry(|| journal::list(&self.path))?.pop();
                // The disk space check for the snapshot assumed that the old tables are freed.
                self.tables().release_old_versions()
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

    /// Writes a batch atomically. It bypasses the journal if it is large or the journal may stall.
    pub(crate) fn write_batch(&self, batch: Vec<Row>, is_large: bool) -> Result<(), StorageError> {
        let is_table = is_large || self.may_halt_journal();
        if is_table { self.write_table(batch) } else { self.write(batch) }
    }

    /// Writes a batch atomically to the journal. It survives a process crash, but needs a sync to
    /// survive a power failure.
    pub(crate) fn write(&self, batch: Vec<Row>) -> Result<(), StorageError> {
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
        if self.rows.tree.active_memtable().size() > self.memtable_bytes {
            self.flush()?; // Leaving the rotation to fjall's worker can deadlock it.
        }
        Ok(())
    }

    /// Writes a batch atomically as its own table, bypassing the journal. It is durable after the
    /// next sync.
    pub(crate) fn write_table(&self, mut batch: Vec<Row>) -> Result<(), StorageError> {
        if self.journal_with_clear.as_ref().is_some_and(|journal| journal.exists()) {
            return self.write(batch); // Replaying the clear would remove the table.
        }
        retry(|| sync_directory(&self.path))?; // fjall does not sync the removal of a journal.
        // Ingestion would also write the memtable, but only a flush lets fjall retire a journal.
        self.flush()?;
        self.wait_to_write_table()?;
        // The last row for each key wins. Reverse first, because deduplication keeps the first.
        batch.reverse();
        batch.sort_by(|one, other| one.key.cmp(&other.key));
        batch.dedup_by(|later, first| later.key == first.key);
        wait_for_free_descriptors(&self.path);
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

    /// Returns the bytes that fjall replayed from its journals. Valid only before the first write.
    pub(crate) fn replayed_bytes(&self) -> u64 {
        self.database.write_buffer_size()
    }

    /// Starts flushing the active memtable to a table.
    pub(crate) fn flush(&self) -> Result<(), StorageError> {
        wait_for_free_descriptors(&self.path);
        if self.rows.tree.sealed_memtable_count() >= MAX_SEALED_MEMTABLES {
            self.flush_sealed()?; // One more would halt all writes.
        }
        Ok(self.rows.rotate_memtable().map(drop)?)
    }

    /// Flushes the sealed memtables. Like fjall's worker, it syncs first, so that no table is ahead
    /// of the journal.
    fn flush_sealed(&self) -> Result<(), StorageError> {
        self.sync()?;
        wait_for_free_descriptors(&self.path);
        let tree = &self.rows.tree;
        Ok(tree.flush(&tree.get_flush_lock(), 0).map(drop).map_err(fjall::Error::from)?)
    }

    /// Rewrites and syncs the newest journal. An earlier process's writes may exist only in the
    /// page cache, and the kernel does not retry them after a failed fsync.
    pub(crate) fn rewrite_journal(&self) -> Result<(), StorageError> {
        journal::rewrite_newest(&self.path)?;
        self.sync()
    }

    pub(crate) fn sync(&self) -> Result<(), StorageError> {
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

/// Returns the options for a new keyspace. An existing one keeps its own.
///
/// Indexes and filters are partitioned. By default each is a single block too large for the cache,
/// so every row lookup would read both in full.
fn options() -> KeyspaceCreateOptions {
    KeyspaceCreateOptions::default()
        .max_memtable_size(MEMTABLE_BYTES)
        .compaction_strategy(backpressure::merge_strategy())
        .data_block_compression_policy(CompressionPolicy::disabled())
        .index_block_compression_policy(CompressionPolicy::disabled())
        .index_block_partitioning_policy(PartitioningPolicy::all(true))
        .filter_block_partitioning_policy(PartitioningPolicy::all(true))
}

/// The capacity of fjall's file descriptor cache. fjall rounds it up to a multiple of its shards,
/// so we round down to stay within the backend's part of the descriptor limit. Below one descriptor
/// per shard, every read of a block opens its table.
fn cached_tables() -> usize {
    const MAX_SHARDS: usize = 32;
    descriptors::shares().cached_tables() / MAX_SHARDS * MAX_SHARDS
}

fn builder(path: &Path) -> DatabaseBuilder<Database> {
    // Without a cache, each table is open from its creation, so a backup can still read it after the
    // directory was deleted.
    let files = (!descriptors::shares().keeps_tables_open()).then(cached_tables);
    Database::builder(path)
        .cache_size(CACHE)
        .worker_threads(1)
        .max_cached_files(files)
        .journal_compression(CompressionType::None)
}

#[cfg(test)]
pub(crate) mod tests;
