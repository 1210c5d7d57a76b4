//! Measures, merges and defragments the backend's tables.
//!
//! A superseded row stays on disk until fjall happens to merge its table. Defragmentation and
//! `member/threads/reclaim.rs` merge all tables while the member keeps serving. fjall replaces its
//! manifest atomically, so a crash leaves either the old tables or the new ones.
//!
//! fjall's worker uses the strategy that was stored when the keyspace was created. Early merges
//! (the core's `EarlyMerge`) pass their own, so they work in the directories of every release.
//!
//! fjall retains old versions of the table set for snapshot readers until its next memtable
//! rotation. They pin the files of merged tables and the memory of flushed rows, so they are
//! released early.
//!
//! A failed merge leaves its output behind, which only the next startup can distinguish from tables
//! being written. A disk failure therefore stops the member. After corruption, the member stops
//! merging but keeps running, so that a backup is still possible.
//!
//! Invariant: an open database is read only with `get` and `range`, which use the latest version.
//! `iter`, `len` and fjall's snapshots may need a released one, so `clippy.toml` forbids them.

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread::sleep;

use fjall::compaction::Leveled;
use fjall::{AbstractTree, Keyspace, SeqNo};
use lsm_tree::{AnyTree, Table};
use quorate_common::clock::TICK;
use quorate_core::maintenance::EarlyMerge;
use quorate_core::router::DiskSpace;

use super::StorageError;
use super::check::TABLES;
use super::error::{fail_write, salvage_advice};
use crate::descriptors::wait_for_free_descriptors;
use crate::supervisor;

/// The tables of an open database.
pub(crate) struct Tables {
    path: PathBuf,
    rows: Keyspace,
    /// Locked during a merge. Contains the reason once further merges are rejected.
    closed: Mutex<Option<String>>,
    /// The reason why the directory is of no further use, although the member keeps running.
    abandoned: OnceLock<&'static str>,
}

impl Tables {
    pub(super) fn new(path: PathBuf, rows: Keyspace) -> Self {
        Self { path, rows, closed: Mutex::default(), abandoned: OnceLock::new() }
    }

    /// Returns the total size of the tables, which excludes recent writes that are only in a
    /// journal.
    pub(crate) fn bytes(&self) -> u64 {
        self.rows.disk_space()
    }

    /// Returns the size of the extra files that a merge is writing or has just replaced.
    pub(crate) fn merge_overhead(&self) -> u64 {
        let files = fs::read_dir(self.rows.path().join(TABLES)).into_iter().flatten().flatten();
        let all: u64 = files.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
        all.saturating_sub(self.bytes())
    }

    /// Merges all tables of a running member. Returns their size before and after.
    pub(crate) fn merge(&self) -> Result<(u64, u64), StorageError> {
        self.check_not_abandoned()?;
        let mut closed = self.closed.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(reason) = &*closed {
            return Err(StorageError::Failed(reason.clone()));
        }
        self.merge_all().inspect_err(|error| self.handle_failure(error, &mut closed))
    }

    /// Runs one step of an early merge, if one is due and `disk` has space for it.
    pub(crate) fn merge_early(
        &self,
        smallest: EarlyMerge,
        disk: DiskSpace,
    ) -> Result<(), StorageError> {
        let mut closed = self.closed.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(merge) = smallest.plan(self.bytes(), &self.new_tables()) else { return Ok(()) };
        wait_for_free_descriptors(&self.path);
        // The first one may rewrite every table. The space of earlier merges may not be free yet.
        let has_space = DiskSpace { merging: 0, ..disk }.left(self.bytes()) > 0;
        if closed.is_some() || self.is_merging() || !has_space {
            return Ok(());
        }
        let strategy = Leveled::default()
            .with_l0_threshold(EarlyMerge::THRESHOLD)
            .with_table_target_size(merge.table_bytes);
        // Reads use the latest version, so none needs a superseded row.
        let merged = self.rows.tree.compact(Arc::new(strategy), SeqNo::MAX);
        merged.map_err(|error| {
            let error = fjall::Error::from(error).into();
            self.handle_failure(&error, &mut closed);
            closed.clone().map_or(error, StorageError::Failed)
        })
    }

    /// Returns the sizes of the unmerged tables, newest first.
    fn new_tables(&self) -> Vec<u64> {
        let version = self.rows.tree.current_version();
        let size = |table: &Table| table.metadata.file_size;
        version.l0().iter().map(|run| run.iter().map(size).sum()).collect()
    }

    fn is_merging(&self) -> bool {
        matches!(&self.rows.tree, AnyTree::Standard(tree) if tree.is_compacting())
    }

    fn handle_failure(&self, error: &StorageError, closed: &mut Option<String>) {
        match error {
            StorageError::Failed(_) if self.abandoned.get().is_some() => {}
            StorageError::Failed(_) => fail_write(&self.path, error),
            StorageError::Corrupt(what) => {
                *closed = Some(format!(
                    "a table merge detected corruption: {what}; restart the member to repair it, \
                     or, {}",
                    salvage_advice(&self.path)
                ));
            }
        }
    }

    pub(super) fn merge_all(&self) -> Result<(u64, u64), StorageError> {
        wait_for_free_descriptors(&self.path);
        // fjall's `rotate_memtable_and_wait` does not wait for a flush that is already running.
        self.rows.rotate_memtable()?;
        while self.rows.tree.sealed_memtable_count() > 0 {
            supervisor::check();
            self.check_not_abandoned()?;
            sleep(TICK);
        }
        let before = self.bytes();
        self.release_old_versions()?; // The merge may need their disk space.
        self.rows.major_compact()?;
        self.release_old_versions()?;
        Ok((before, self.bytes()))
    }

    /// Waits for the merge that fjall's worker is running, if any.
    pub(crate) fn wait_for_worker(&self) {
        while self.is_merging() && self.abandoned.get().is_none() {
            supervisor::check();
            sleep(TICK);
        }
    }

    /// Waits for a running full or early merge to finish.
    pub(crate) fn wait_for_merge(&self) {
        drop(self.closed.lock());
    }

    /// Waits for a running merge, and rejects later ones. A merge needs fjall's worker and the data
    /// directory lock.
    pub(crate) fn close(&self) {
        *self.closed.lock().unwrap_or_else(PoisonError::into_inner) =
            Some("the member is shutting down".to_owned());
    }

    /// Fails full merges with this reason, including one that waits for fjall's worker. That exits
    /// if the directory is lost.
    pub(crate) fn abandon(&self, reason: &'static str) {
        self.abandoned.get_or_init(|| reason);
    }

    fn check_not_abandoned(&self) -> Result<(), StorageError> {
        self.abandoned.get().map_or(Ok(()), |reason| Err(StorageError::Failed((*reason).into())))
    }

    /// Frees the files and memory that only old versions refer to. Reads in progress keep what they
    /// need.
    pub(crate) fn release_old_versions(&self) -> Result<(), StorageError> {
        let mut versions = self.rows.tree.get_version_history_lock();
        Ok(versions.maintenance(self.rows.path(), SeqNo::MAX).map_err(fjall::Error::from)?)
    }
}
