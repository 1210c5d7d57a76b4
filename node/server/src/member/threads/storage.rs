//! The storage thread, which writes the backend, and a monitor thread for fjall.
//!
//! A write blocks while fjall's worker is lagging. If the worker has exited, for example on a full
//! disk, the write blocks forever without an error. The monitor detects that and stops the member.
//! It also frees what the worker has replaced (`backend/tables.rs`).

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use fjall::{Database, PersistMode};
use quorate_core::member::Input;
use quorate_core::snap::file_name;
use quorate_core::store::Batch;
use quorate_core::types::{Index, LogId};

use super::apply::Work;
use super::reclaim::Reclaimer;
use crate::backend::error::fail_write;
use crate::backend::{History, Storage, StorageError, Tables};
use crate::member::Member;
use crate::member::etcd_log::Checkpoints;
use crate::member::queues::inbox::Inbox;
use crate::supervisor::{fail_with, spawn};

/// Rows replayed from fjall's journal duplicate the store's in memory, so startup flushes them once
/// they reach this size.
const REPLAYED_BYTES: u64 = 1 << 20;
/// The free space that this flush requires, because the member may have exited on a full disk.
const MIN_FREE_BYTES: u64 = 256 << 20;
/// How often the monitor checks fjall.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The state of the storage thread.
pub(crate) struct StorageThread {
    pub storage: Storage,
    /// The source from which the store reloads evicted values.
    pub history: Arc<History>,
    /// The number of rows written since the last flush.
    pub unflushed: usize,
    /// The apply thread's inbox.
    pub work: Arc<Inbox<Work>>,
    /// The backend's applied index at startup.
    pub loaded: Index,
    /// The revision up to which the backend's history was removed at startup.
    pub removed_at_startup: Option<i64>,
    /// Logs periodic checkpoints in etcd's format.
    pub checkpoints: Checkpoints,
    /// The tasks from the apply thread.
    pub tasks: Receiver<Task>,
    /// The directory of received snapshots.
    pub snap: PathBuf,
    pub member: Arc<Member>,
}

/// A change to the backend.
pub(crate) enum Task {
    /// Write these rows.
    Write(Batch),
    /// Replace the backend with a received snapshot. Until then, `history` reads from the snapshot
    /// file.
    Refill { snapshot: LogId, history: Arc<History> },
}

impl StorageThread {
    /// Runs until the apply thread exits.
    pub(crate) fn run(mut self) {
        let _monitor = self.monitor();
        if let Err(error) = self.run_tasks() {
            if !self.member.outlives_failed_write() {
                fail_write(&self.storage.path, &error);
            }
            // The database must stay open for the last backup.
            self.tasks.iter().for_each(drop);
        }
    }

    fn run_tasks(&mut self) -> Result<(), StorageError> {
        let mut reclaimer = Reclaimer::start(&self.member).unwrap_or_else(|error| fail_with(error));
        self.sync_recovered()?;
        if self.storage.replayed_bytes() >= REPLAYED_BYTES
            && self.member.space.free_on_disk() >= MIN_FREE_BYTES
        {
            self.flush()?;
        }
        self.request_eviction();
        while let Ok(task) = self.tasks.recv() {
            match task {
                // The values stay in memory, because the rows are never reported as written.
                Task::Write(_) if self.member.lost_directory().is_some() => {}
                Task::Write(batch) => {
                    let backup = self.member.backup.get();
                    let is_awaited = || self.member.update_held(|held| !held.is_empty());
                    if backup
                        .is_some_and(|it| !it.wait_for_entries(batch.applied.index, is_awaited))
                    {
                        break;
                    }
                    let removed = batch.removed;
                    self.write(batch)?;
                    reclaimer.notify(removed);
                }
                Task::Refill { snapshot, history } => self.refill(snapshot, history)?,
            }
        }
        Ok(())
    }

    /// Makes an earlier process's writes durable, before the WAL is truncated or a physical
    /// compaction responds.
    fn sync_recovered(&self) -> Result<(), StorageError> {
        self.storage.rewrite_journal()?;
        self.member.inbox.push(Input::Stored(self.loaded));
        self.member.update_held(|held| held.synced(self.removed_at_startup));
        Ok(())
    }

    fn write(&mut self, batch: Batch) -> Result<(), StorageError> {
        let Batch { rows, applied, revision, removed, large } = batch;
        self.unflushed += rows.len();
        let begin = Instant::now();
        self.storage.write_batch(rows, large)?;
        self.member.metrics.disk.store_writes.observe(begin.elapsed().as_secs_f64());
        self.mark_written(revision);
        self.sync(applied, removed)?;
        // A memtable row has 200 bytes of overhead, and keeps alive a value that the store has
        // evicted.
        let max_rows = self.member.store().batch_rows();
        if self.unflushed >= max_rows {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), StorageError> {
        self.unflushed = 0;
        self.storage.flush()
    }

    /// Records that the backend has all rows up to `revision`.
    fn mark_written(&self, revision: i64) {
        self.history.set_written(revision);
        self.request_eviction();
    }

    /// Wakes the apply thread if it has values to evict.
    fn request_eviction(&self) {
        if self.member.store().has_to_archive() {
            self.work.push(Work::Evict);
        }
    }

    fn refill(&mut self, snapshot: LogId, history: Arc<History>) -> Result<(), StorageError> {
        let begin = Instant::now();
        let file = self.snap.join(file_name(snapshot));
        self.storage.refill(self.member.identity.cluster, &file)?;
        history.move_to(&self.storage.path, self.storage.rows.clone());
        self.history = history;
        self.request_eviction();
        self.member.metrics.server.installing.set(0);
        tracing::info!(%snapshot, seconds = begin.elapsed().as_secs_f32(), "stored a snapshot");
        self.member.inbox.push(Input::Installed(snapshot));
        Ok(())
    }

    fn sync(&mut self, applied: LogId, removed: Option<i64>) -> Result<(), StorageError> {
        let begin = Instant::now();
        self.checkpoints
            .save(self.member.identity.member, applied.index, || self.storage.sync())?;
        self.member.metrics.disk.store_syncs.observe(begin.elapsed().as_secs_f64());
        self.member.inbox.push(Input::Stored(applied.index));
        self.member.update_held(|held| held.synced(removed));
        self.member.space.refresh_tables(|| self.member.store());
        Ok(())
    }

    /// Starts the monitor thread, which runs until the returned sender is dropped.
    fn monitor(&self) -> Sender<()> {
        let (end, ended) = channel();
        let (path, database) = (self.storage.path.clone(), self.storage.database.clone());
        let (tables, member) = (self.storage.tables(), Arc::clone(&self.member));
        let thread = spawn("engine", move || {
            while ended.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if member.lost_directory().is_some() {
                    break;
                }
                if let Err(error) = check_engine(&database, &tables) {
                    if member.outlives_failed_write() {
                        break;
                    }
                    fail_write(&path, &error);
                }
                // Another process may have used or freed disk space.
                member.space.refresh_tables(|| member.store());
            }
            if let Some(reason) = member.lost_directory() {
                member.space.abandon(reason);
            }
        });
        thread.unwrap_or_else(|error| fail_with(error));
        end
    }
}

fn check_engine(database: &Database, tables: &Tables) -> Result<(), StorageError> {
    database.persist(PersistMode::Buffer)?;
    tables.release_old_versions()
}
