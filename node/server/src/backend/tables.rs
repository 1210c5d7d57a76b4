//! The tables of the durable copy: how much room they take, and how it is given back.
//!
//! A changed or removed row stays in its table until fjall merges that with others, which it does as it
//! sees fit. Defragmentation merges all of them, and so does `member/threads/reclaim.rs`. The member goes on meanwhile, and a crash at any
//! moment leaves the former tables or the new ones: fjall replaces its list of tables at once.
//!
//! fjall keeps its former lists for readers of the past, until it next begins a table from its journal.
//! They hold the files of merged tables, and the memory of rows that are in a table by now. So they are
//! released early.
//!
//! A merge that fails leaves its tables behind, and only the next start can tell them from those that fjall is writing. So
//! a member stops if the disk has failed. After damage it goes on, for a backup may still be had, and merges no more.
//!
//! Invariants:
//! - L1. An open database is read with `get` and `range` alone, which take the newest list. `iter`, `len` and
//!   fjall's snapshots may ask for one that was released, so `clippy.toml` forbids them.

use std::fs;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::thread::sleep;

use fjall::{AbstractTree, Keyspace, SeqNo};
use lsm_tree::AnyTree;
use quorate_common::clock::TICK;

use super::StorageError;
use super::check::TABLES;
use super::error::{give_up, salvage_advice};
use crate::descriptors::wait_for_spare;
use crate::supervisor;

/// The tables of an open database.
pub struct Tables {
    path: PathBuf,
    rows: Keyspace,
    /// Held by whoever merges them. Inside: why nobody may any more.
    closed: Mutex<Option<String>>,
}

impl Tables {
    pub(super) fn new(path: PathBuf, rows: Keyspace) -> Self {
        Self { path, rows, closed: Mutex::default() }
    }

    /// Their size in bytes. What was written last is in a journal, and in no table yet.
    pub fn bytes(&self) -> u64 {
        self.rows.disk_space()
    }

    /// Bytes of files that are not among them: those that a merge is writing, or has just replaced.
    pub fn bytes_of_merge(&self) -> u64 {
        let files = fs::read_dir(self.rows.path().join(TABLES)).into_iter().flatten().flatten();
        let all: u64 = files.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
        all.saturating_sub(self.bytes())
    }

    /// Merges all tables of a member that runs. Returns how many bytes they had before, and how many they have.
    pub fn merge(&self) -> Result<(u64, u64), StorageError> {
        let mut closed = self.closed.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(why) = &*closed {
            return Err(StorageError::Failed(why.clone()));
        }
        self.merge_all().inspect_err(|error| match error {
            StorageError::Failed(_) => give_up(&self.path, error),
            StorageError::Damage(what) => {
                *closed = Some(format!(
                    "a table merge detected corruption: {what}; restart the member to repair it, \
                     or, {}",
                    salvage_advice(&self.path)
                ));
            }
        })
    }

    pub(super) fn merge_all(&self) -> Result<(u64, u64), StorageError> {
        wait_for_spare(&self.path);
        // fjall's `rotate_memtable_and_wait` does not wait for a flush that somebody else has begun.
        self.rows.rotate_memtable()?;
        while self.rows.tree.sealed_memtable_count() > 0 {
            supervisor::check();
            sleep(TICK);
        }
        let before = self.bytes();
        self.release_former()?; // Their room may be needed.
        self.rows.major_compact()?;
        self.release_former()?;
        Ok((before, self.bytes()))
    }

    /// Waits for the merge that fjall's worker is running, if any.
    pub fn wait_for_worker(&self) {
        while matches!(&self.rows.tree, AnyTree::Standard(tree) if tree.is_compacting()) {
            supervisor::check();
            sleep(TICK);
        }
    }

    /// Waits until nobody merges all tables.
    pub fn wait_for_merge(&self) {
        drop(self.closed.lock());
    }

    /// Waits until nobody merges, and refuses that from then on. A merge needs fjall's worker, and the lock of the data
    /// directory.
    pub fn close(&self) {
        *self.closed.lock().unwrap_or_else(PoisonError::into_inner) =
            Some("the member is shutting down".to_owned());
    }

    /// Frees the files and the memory that only former lists of tables refer to. A read that is under way
    /// keeps what it needs.
    pub fn release_former(&self) -> Result<(), StorageError> {
        let mut lists = self.rows.tree.get_version_history_lock();
        Ok(lists.maintenance(self.rows.path(), SeqNo::MAX).map_err(fjall::Error::from)?)
    }
}
