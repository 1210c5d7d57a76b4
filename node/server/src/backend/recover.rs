//! Reads the key space from its files without changing any of them.
//!
//! ```text
//!   store/   tables ---- reader.rs ------------------------------+--> Loader --> Store
//!            journals -- journal.rs, up to the last valid batch -+
//!
//!   the store is whole, and fits the log   ->  journals are cut, fjall opens store/
//!   it does not                            ->  the start is refused, and nothing was changed
//! ```
//! When fjall opens a directory, it shortens journals, removes unknown files and merges tables. In
//! a damaged directory that could destroy what might still be repaired. So fjall opens it last.
//!
//! Invariants:
//! - R1. Nothing is created, changed or removed before [`Recovery::open`].
//! - R2. The rows are those that fjall will have after opening the store: a later batch replaces
//!   the rows of earlier ones and of the tables. The tables hold all batches up to a certain
//!   number.
//!
//! Not here: what the rows mean (core's `Loader`), how journals are read (`journal.rs`), whether
//! tables are what was written (`check.rs`).

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_core::store::{Loader, Store, position_key, position_of};
use quorate_core::types::LogId;

use super::check::{Checked, check, clear, remove_leftovers};
use super::error::StorageError;
use super::journal::{self, Batch, Journal};
use super::reader::TableReader;
use super::{Storage, stray};

/// fjall's names.
const LOCK: &str = "lock";
const FIRST_JOURNAL: &str = "0.jnl";

/// The files of a key space before they are opened for writing.
pub struct Recovery {
    path: PathBuf,
    /// None if the key space is empty.
    tables: Option<Tables>,
    journals: Vec<Journal>,
    journal_rows: JournalRows,
    /// Behind the numbers of all batches in the journals.
    next_batch: u64,
    /// A file that belongs to every set of tables and is missing. That is in order only if the log
    /// still has its first entry.
    missing: Option<PathBuf>,
}

/// The tables of our keyspace.
struct Tables {
    keyspace: u64,
    rows: TableReader,
}

/// The rows of the journals that are not in the tables yet.
#[derive(Default)]
struct JournalRows {
    /// The last batch that is in the tables.
    stored: Option<u64>,
    /// Whether a later batch has removed all rows of the tables.
    cleared: bool,
    rows: BTreeMap<Bytes, Option<Bytes>>,
}

impl Recovery {
    /// Reads the files in a directory.
    pub fn read(path: &Path) -> Result<Self, StorageError> {
        let mut recovery = Self {
            path: path.to_owned(),
            tables: None,
            journals: Vec::new(),
            journal_rows: JournalRows::default(),
            next_batch: 0,
            missing: None,
        };
        let tables = match check(path)? {
            Checked::Missing(file) => return Ok(Self { missing: Some(file), ..recovery }),
            Checked::Empty => return Ok(recovery),
            Checked::Keyspace { id, directory, runs } => {
                Tables { keyspace: id, rows: TableReader::open(&directory, &runs)? }
            }
        };
        let journal_rows = &mut recovery.journal_rows;
        journal_rows.stored = tables.rows.last_batch();
        let mut last = None;
        for path in journal::list(path)? {
            let journal = Journal::read(path, &mut last, |batch| {
                recovery.next_batch = recovery.next_batch.max(batch.number.saturating_add(1));
                journal_rows.add(tables.keyspace, batch);
            })?;
            recovery.journals.push(journal);
        }
        recovery.tables = Some(tables);
        Ok(recovery)
    }

    /// The last entry that the store holds; none if it is empty, or was being replaced by a
    /// snapshot.
    pub fn position(&self) -> Result<Option<LogId>, StorageError> {
        let mut position = None;
        let key = position_key();
        self.rows(&key, &key, |_, value| {
            position = Some(position_of(value)?);
            Ok(())
        })?;
        Ok(position)
    }

    /// The size of its tables in bytes.
    pub fn table_bytes(&self) -> u64 {
        self.tables.as_ref().map_or(0, |tables| tables.rows.bytes())
    }

    /// The whole store.
    pub fn load(&self) -> Result<Store, StorageError> {
        self.load_with(Loader::new())
    }

    /// The store without its older replaced pairs, which it reads from the [`History`](crate::backend::History) later.
    pub fn load_recent(&self) -> Result<Store, StorageError> {
        self.load_with(Loader::new().keeping(Some(crate::backend::history::RECENT)))
    }

    fn load_with(&self, mut loader: Loader) -> Result<Store, StorageError> {
        self.rows(&[], &[u8::MAX], |key, value| Ok(loader.row(key, value)?))?;
        Ok(loader.finish()?)
    }

    /// Names a file that is damaged or missing, if there is one, though the rest can be read. It
    /// explains why the key space ends earlier than the log begins.
    pub fn flaw(&self) -> Option<String> {
        let first = self.path.join(FIRST_JOURNAL);
        let no_journal = self.journals.is_empty() && !first.exists();
        let missing = self.missing.clone().or(no_journal.then_some(first));
        let missing = missing.map(|path| format!("{} is missing", path.display()));
        missing.or_else(|| self.journals.iter().find_map(Journal::flaw))
    }

    /// Opens the database, to go on writing to it.
    pub fn open(self) -> Result<Storage, StorageError> {
        let Self { path, tables, journals, next_batch, .. } = self;
        if let Some(keyspace) = tables.map(|tables| tables.keyspace) {
            remove_leftovers(&path);
            stray::move_aside(&path, Some(keyspace))?;
            create_empty_files(&path, journals.is_empty())?;
        } else {
            clear(&path)?;
        }
        journals.iter().try_for_each(Journal::cut)?;
        let cleared = journals.iter().rev().find_map(Journal::clears).map(Path::to_owned);
        let storage = Storage { cleared, ..Storage::open(&path)? };
        storage.database.supervisor.seqno.fetch_max(next_batch); // T3
        Ok(storage)
    }

    /// Calls `show` with the rows from one key to another, both included, in order.
    fn rows(
        &self,
        from: &[u8],
        to: &[u8],
        mut show: impl FnMut(&[u8], &[u8]) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let bounds = (Bytes::copy_from_slice(from), Bytes::copy_from_slice(to));
        let mut newer = self.journal_rows.rows.range(bounds.0..=bounds.1).peekable();
        let tables = self.tables.iter().filter(|_| !self.journal_rows.cleared);
        for row in tables.flat_map(|tables| tables.rows.range(from, to)) {
            let (key, value) = row?;
            while let Some((before, row)) = newer.next_if(|(newer, _)| newer[..] < key[..]) {
                row.as_ref().map_or(Ok(()), |value| show(before, value))?;
            }
            match newer.next_if(|(newer, _)| newer[..] == key[..]) {
                Some((_, row)) => row.as_ref().map_or(Ok(()), |value| show(&key, value))?,
                None => show(&key, &value)?,
            }
        }
        newer.try_for_each(|(key, row)| row.as_ref().map_or(Ok(()), |value| show(key, value)))
    }
}

impl JournalRows {
    /// Adds a batch as fjall does it when it opens (R2).
    fn add(&mut self, keyspace: u64, batch: Batch) {
        for change in batch.changes.into_iter().filter(|change| change.keyspace == keyspace) {
            match change.row {
                None => *self = Self { stored: None, cleared: true, rows: BTreeMap::new() },
                Some(_) if self.stored.is_some_and(|stored| batch.number <= stored) => {}
                Some((key, value)) => {
                    self.rows.insert(key, value);
                }
            }
        }
    }
}

/// Creates the files that fjall needs beside its tables, though they may be empty. Without a journal it would number
/// batches from the beginning, and new rows would count as older than those in the tables (T3).
fn create_empty_files(store: &Path, lacks_journal: bool) -> io::Result<()> {
    let mut names = [LOCK].into_iter().chain(lacks_journal.then_some(FIRST_JOURNAL));
    names.try_for_each(|name| File::create(store.join(name)).map(drop))
}
