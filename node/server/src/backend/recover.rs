//! Loads the keyspace from the backend without changing any file.
//!
//! ```text
//!   store/   tables ---- reader.rs ------------------------------+--> Loader --> Store
//!            journals -- journal.rs, up to the last valid batch -+
//!
//!   valid and consistent with the WAL  ->  journals are truncated, fjall opens store/
//!   otherwise                          ->  startup fails with the files unchanged
//! ```
//!
//! On open, fjall truncates journals, removes unknown files and merges tables. That could destroy
//! repairable data in a corrupt directory, so fjall opens it last.
//!
//! Invariants:
//! - Nothing is created, changed or removed before [`Recovery::open`].
//! - The rows are those that fjall will have after opening: a later batch overrides earlier ones
//!   and the tables. The tables contain all batches up to some sequence number.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::{io, iter, thread};

use bytes::Bytes;
use quorate_core::store::{Loader, Revision, Store, pair_key, position_key, position_of};
use quorate_core::types::LogId;

use super::check::{Checked, check, clear, remove_leftovers};
use super::error::StorageError;
use super::history::{END, History, RECENT, Records, Source, first_records};
use super::journal::{self, Batch, Journal};
use super::reader::TableReader;
use super::{Storage, stray};

/// File names used by fjall.
const LOCK: &str = "lock";
const FIRST_JOURNAL: &str = "0.jnl";
/// The size of the batches that the reading thread passes to the loader.
const BATCH_BYTES: usize = 512 << 10;

type RowResult = Result<(Bytes, Bytes), StorageError>;

/// A backend that has not been opened for writing yet.
pub(crate) struct Recovery {
    path: PathBuf,
    /// `None` if the backend is empty.
    rows: Option<Arc<Rows>>,
    journals: Vec<Journal>,
    /// One more than the highest sequence number in the journals.
    next_batch: u64,
    /// A required file that is missing. This is acceptable only if the WAL still has its first
    /// entry.
    missing: Option<PathBuf>,
}

/// The rows of our keyspace.
struct Rows {
    keyspace: u64,
    tables: TableReader,
    journal: JournalRows,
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
    pub(crate) fn read(path: &Path) -> Result<Self, StorageError> {
        let mut recovery = Self {
            path: path.to_owned(),
            rows: None,
            journals: Vec::new(),
            next_batch: 0,
            missing: None,
        };
        let (keyspace, tables) = match check(path)? {
            Checked::Missing(file) => return Ok(Self { missing: Some(file), ..recovery }),
            Checked::Empty => return Ok(recovery),
            Checked::Keyspace { id, directory, runs } => {
                (id, TableReader::open(&directory, &runs)?)
            }
        };
        let mut journal_rows =
            JournalRows { stored: tables.last_batch(), ..JournalRows::default() };
        let mut last = None;
        for path in journal::list(path)? {
            let journal = Journal::read(path, &mut last, |batch| {
                recovery.next_batch = recovery.next_batch.max(batch.number.saturating_add(1));
                journal_rows.add(keyspace, batch);
            })?;
            recovery.journals.push(journal);
        }
        recovery.rows = Some(Arc::new(Rows { keyspace, tables, journal: journal_rows }));
        Ok(recovery)
    }

    /// Returns the last entry in the backend, or `None` if it is empty or a snapshot was replacing
    /// it.
    pub(crate) fn position(&self) -> Result<Option<LogId>, StorageError> {
        let key = position_key();
        let row = self.rows.as_ref().and_then(|rows| rows.range(&key, &key).next()).transpose()?;
        Ok(row.map(|(_, value)| position_of(&value)).transpose()?)
    }

    /// Returns the total size of the tables.
    pub(crate) fn table_bytes(&self) -> u64 {
        self.rows.as_ref().map_or(0, |rows| rows.tables.bytes())
    }

    /// Loads the store with at most `cache` bytes of values. It reads the others from these files,
    /// so it needs another source after [`Self::open`].
    pub(crate) fn load(&self, cache: u64) -> Result<Store, StorageError> {
        let Some(rows) = &self.rows else { return Ok(Store::new()) };
        let mut loader = Loader::new().caching(RECENT, cache);
        // Reading the rows takes about as long as validating and indexing them.
        thread::scope(|scope| {
            let (sender, batches) = sync_channel(2);
            scope.spawn(move || rows.batches().try_for_each(|batch| sender.send(batch)));
            batches
                .into_iter()
                .flatten()
                .try_for_each(|row| row.and_then(|(key, value)| Ok(loader.row(&key, &value)?)))
        })?;
        let mut store = loader.finish()?;
        History::attach(&mut store, &self.path, Arc::clone(rows));
        Ok(store)
    }

    /// Describes a corrupt or missing file in an otherwise readable backend, to explain why the
    /// backend ends before the WAL begins.
    pub(crate) fn corruption(&self) -> Option<String> {
        let first = self.path.join(FIRST_JOURNAL);
        let no_journal = self.journals.is_empty() && !first.exists();
        let missing = self.missing.clone().or(no_journal.then_some(first));
        let missing = missing.map(|path| format!("{} is missing", path.display()));
        missing.or_else(|| self.journals.iter().find_map(Journal::corruption))
    }

    /// Opens the database for writing.
    pub(crate) fn open(self) -> Result<Storage, StorageError> {
        let Self { path, rows, journals, next_batch, .. } = self;
        if let Some(keyspace) = rows.map(|rows| rows.keyspace) {
            remove_leftovers(&path);
            stray::move_aside(&path, Some(keyspace))?;
            create_empty_files(&path, journals.is_empty())?;
        } else {
            clear(&path)?;
        }
        journals.iter().try_for_each(Journal::truncate)?;
        let journal_with_clear =
            journals.iter().rev().find_map(Journal::path_if_clears).map(Path::to_owned);
        let storage = Storage { journal_with_clear, ..Storage::open(&path)? };
        storage.database.supervisor.seqno.fetch_max(next_batch); // Never reuse a number.
        Ok(storage)
    }
}

impl Rows {
    /// Returns all rows in batches. An error is the last item of its batch.
    fn batches(&self) -> impl Iterator<Item = Vec<RowResult>> {
        let mut rows = self.range(&[], &[u8::MAX]).fuse();
        iter::from_fn(move || {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            while bytes < BATCH_BYTES
                && let Some(row) = rows.next()
            {
                bytes += row.as_ref().map_or(BATCH_BYTES, |(key, value)| key.len() + value.len());
                batch.push(row);
            }
            (!batch.is_empty()).then_some(batch)
        })
    }

    /// Returns the rows in `from..=to`, in key order. Journal rows override the tables.
    fn range(&self, from: &[u8], to: &[u8]) -> impl Iterator<Item = RowResult> + use<'_> {
        let bounds = Bytes::copy_from_slice(from)..=Bytes::copy_from_slice(to);
        let mut newer = self.journal.rows.range(bounds).peekable();
        let older = (!self.journal.cleared).then(|| self.tables.range(from, to));
        let mut older = older.into_iter().flatten().peekable();
        iter::from_fn(move || {
            loop {
                let is_next = |(key, _): &(&Bytes, _)| {
                    older
                        .peek()
                        .is_none_or(|row| row.as_ref().is_ok_and(|row| key[..] <= row.0[..]))
                };
                let Some((key, value)) = newer.next_if(is_next) else {
                    return Some(older.next()?.map(|(key, value)| (key.into(), value.into())));
                };
                older.next_if(|row| row.as_ref().is_ok_and(|row| key[..] == row.0[..]));
                if let Some(value) = value {
                    return Some(Ok((key.clone(), value.clone())));
                }
            }
        })
    }
}

impl Source for Arc<Rows> {
    fn read(&self, from: Revision, max: usize) -> Result<Records, StorageError> {
        first_records(self.range(&pair_key(from), &pair_key(END)), max)
    }
}

impl JournalRows {
    /// Applies a batch as fjall's journal replay does.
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

/// Creates the files that fjall requires, even if empty. Without a journal it would restart its
/// sequence numbers, and new rows would appear older than those in the tables.
fn create_empty_files(store: &Path, lacks_journal: bool) -> io::Result<()> {
    let mut names = [LOCK].into_iter().chain(lacks_journal.then_some(FIRST_JOURNAL));
    names.try_for_each(|name| File::create(store.join(name)).map(drop))
}
