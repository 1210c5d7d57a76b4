//! Buffers applied rows, and groups them into atomic backend batches.
//!
//! ```text
//!  apply --rows--> Image --take--> Batch { rows ..., position } --> one atomic write
//!                    ^ at the latest when it is full
//! ```
//! A crash loses only whole batches. The WAL is replayed from the position in the last written one
//! (KV-31).
//!
//! A batch contains its position row and all rows since the previous batch. At every batch
//! boundary, the backend therefore holds the state after some entry.

use alloc::vec::Vec;

use super::Store;
use super::rows::{Position, Row};
use crate::entry::Entry;
use crate::types::LogId;

/// The lower bound on the row count of a full batch. Rows are limited as well as bytes, because
/// small ones take more memory than their size.
const MIN_BATCH_ROWS: usize = 10_000;
/// The upper bound on the row count of a full batch.
const MAX_BATCH_ROWS: usize = 25_000;
/// Within those bounds, a batch holds the store's row count divided by this. Small stores need
/// small batches, because replaced values stay in memory until written. Large stores need large
/// ones, because merging a batch takes longer there.
const BATCH_DIVISOR: u64 = 16;
/// The size of a full batch. The Raft log may keep its commands in memory until it is written.
pub const FULL_BATCH_BYTES: usize = 32 << 20;

/// A write buffer of applied rows that have not been passed to the backend yet.
#[derive(Debug)]
pub struct Image {
    rows: Vec<Row>,
    bytes: usize,
    /// The size of the commands applied since the last batch. Even those that produced no rows stay
    /// in the log until the next one.
    command_bytes: usize,
    /// The row count at which the next batch is full.
    full_rows: usize,
    full_bytes: usize,
    /// The position of the last batch.
    last: Option<Position>,
}

/// Rows to write atomically, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Batch {
    /// The rows; a later one replaces an earlier one with the same key.
    pub rows: Vec<Row>,
    /// The last applied entry as of this batch.
    pub applied: LogId,
    /// The revision as of this batch.
    pub revision: i64,
    /// The latest compact revision whose removal is finished as of this batch, if any.
    pub removed: Option<i64>,
    /// Whether it is large enough for a table of its own.
    pub large: bool,
}

impl Image {
    /// Creates an empty buffer whose batches are full at `full_bytes`.
    #[must_use]
    pub fn new(full_bytes: usize) -> Self {
        let full_rows = MIN_BATCH_ROWS;
        Self { rows: Vec::new(), bytes: 0, command_bytes: 0, full_rows, full_bytes, last: None }
    }

    /// Returns the number of rows in a full batch, for a store with `total` rows.
    pub(super) fn batch_rows(total: u64) -> usize {
        let rows = usize::try_from(total / BATCH_DIVISOR).unwrap_or(usize::MAX);
        rows.clamp(MIN_BATCH_ROWS, MAX_BATCH_ROWS)
    }

    /// Adds the rows of an applied entry, or of a step of removal.
    pub fn push(&mut self, rows: Vec<Row>) {
        self.bytes += rows.iter().map(Row::weight).sum::<usize>();
        self.rows.extend(rows);
        // `take` adds the position while it holds the store, and must not copy all rows for that.
        self.rows.reserve(1);
    }

    /// Accounts for the commands of applied entries.
    pub fn note(&mut self, entries: &[Entry]) {
        self.command_bytes += entries.iter().map(|entry| entry.command.len()).sum::<usize>();
    }

    /// Drops all waiting rows: the store was replaced by a snapshot.
    pub fn clear(&mut self) {
        self.rows.clear();
        self.bytes = 0;
    }

    /// Returns the size of the buffered rows.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether a batch must be taken now.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.is_large() || self.command_bytes >= self.full_bytes
    }

    fn is_large(&self) -> bool {
        self.bytes >= self.full_bytes || self.rows.len() >= self.full_rows
    }

    /// Takes all buffered rows as one batch. All rows of `store` must have been pushed.
    pub fn take(&mut self, store: &Store) -> Vec<Batch> {
        let (position, large) = (store.position(), self.is_large());
        self.full_rows = store.batch_rows();
        // A large batch is usually followed by another. Preallocate, because growing would waste as
        // much memory again.
        let expected = if large { self.rows.len().min(self.full_rows) } else { 0 };
        let mut rows =
            core::mem::replace(&mut self.rows, Vec::with_capacity(expected + expected / 8));
        rows.push(position.encode());
        (self.bytes, self.command_bytes) = (0, 0);
        let Position { applied, removed, revision, .. } = position;
        let last = self.last.replace(position);
        assert!(
            last.is_none_or(|last| last.applied.index <= position.applied.index),
            "the store is behind the last batch",
        );
        alloc::vec![Batch { rows, applied, revision, removed, large }]
    }
}
