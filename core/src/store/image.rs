//! Applied rows on their way to the disk: they are collected, and written in atomic batches.
//!
//! ```text
//!  apply --rows--> Image --take--> Batch { rows ..., position } --> one atomic write
//!                    ^ at the latest when it is full
//! ```
//! A crash loses the batches that were not written, never a part of one. The log is replayed from
//! the position of the last whole batch (KV-31).
//!
//! Invariants:
//! - I1. A batch holds every row of the entries up to its position that no earlier batch holds, and
//!   the position itself. So at each batch boundary the table is the state after some entry.
//!
//! Not here: when a batch is taken, and its writing (the driver).

use alloc::vec::Vec;

use super::Store;
use super::rows::{Position, Row};
use crate::entry::Entry;
use crate::planted::Bug;
use crate::types::LogId;

/// Rows that fill a batch, at least. Small ones take more memory than their bytes.
const FEWEST_ROWS: usize = 10_000;
/// The same at most.
const MOST_ROWS: usize = 25_000;
/// Between these, it is so many times fewer than the store has. What a batch replaces stays in memory until it is
/// written, which shows beside a small store. Merging batches into the table takes the longer, the larger that is.
const BATCHES: u64 = 16;
/// Bytes that fill one. The log may keep their commands in memory until they are written.
const FULL_BYTES: usize = 32 << 20;

/// Rows that are applied and not yet handed to the disk.
#[derive(Debug)]
pub struct Image {
    rows: Vec<Row>,
    bytes: usize,
    /// Bytes of the commands that were applied since the last batch. They may have changed nothing, and so have
    /// no rows, but the log keeps them until then.
    commands: usize,
    /// Rows that fill the next batch.
    full_rows: usize,
    /// The position of the last batch (I1).
    last: Option<Position>,
}

/// Rows to be written all or not at all, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Batch {
    /// The rows; a later one replaces an earlier one with the same key.
    pub rows: Vec<Row>,
    /// The last applied entry when this is written.
    pub applied: LogId,
    /// The current revision when this is written.
    pub revision: i64,
    /// The compact revision up to which removal is finished when this is written; none before the
    /// first.
    pub removed: Option<i64>,
    /// Whether it is large enough for a table of its own.
    pub large: bool,
}

impl Image {
    /// No rows.
    #[must_use]
    pub fn new(_: Option<Bug>) -> Self {
        Self { rows: Vec::new(), bytes: 0, commands: 0, full_rows: FEWEST_ROWS, last: None }
    }

    /// Returns the number of rows in a full batch, for a store with `total` rows.
    pub(super) fn batch_rows(total: u64) -> usize {
        let rows = usize::try_from(total / BATCHES).unwrap_or(usize::MAX);
        rows.clamp(FEWEST_ROWS, MOST_ROWS)
    }

    /// Adds the rows of an applied entry, or of a step of removal.
    pub fn push(&mut self, rows: Vec<Row>) {
        self.bytes += rows.iter().map(Row::weight).sum::<usize>();
        self.rows.extend(rows);
        // `take` adds the position while it holds the store, and must not copy all rows for that.
        self.rows.reserve(1);
    }

    /// Notes entries that were applied.
    pub fn note(&mut self, entries: &[Entry]) {
        self.commands += entries.iter().map(|entry| entry.command.len()).sum::<usize>();
    }

    /// Drops all waiting rows: the store was replaced by a snapshot.
    pub fn clear(&mut self) {
        self.rows.clear();
        self.bytes = 0;
    }

    /// How many bytes wait.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether a batch must be taken now.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.is_large() || self.commands >= FULL_BYTES
    }

    fn is_large(&self) -> bool {
        self.bytes >= FULL_BYTES || self.rows.len() >= self.full_rows
    }

    /// Takes all waiting rows as one batch (I1). All rows of `store` must have been pushed.
    pub fn take(&mut self, store: &Store) -> Vec<Batch> {
        let (position, large) = (store.position(), self.is_large());
        self.full_rows = store.batch_rows();
        // A large batch is mostly followed by another one. Growing to that would leave as much memory behind.
        let expected = if large { self.rows.len().min(self.full_rows) } else { 0 };
        let mut rows =
            core::mem::replace(&mut self.rows, Vec::with_capacity(expected + expected / 8));
        rows.push(position.encode());
        (self.bytes, self.commands) = (0, 0);
        let Position { applied, removed, revision, .. } = position;
        let last = self.last.replace(position);
        assert!(
            last.is_none_or(|last| last.applied.index <= position.applied.index),
            "I1: the store is behind the last batch",
        );
        alloc::vec![Batch { rows, applied, revision, removed, large }]
    }
}
