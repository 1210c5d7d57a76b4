//! A model of one member's backend, as atomic batches of rows.
//!
//! ```text
//!   base (synced) | batch | batch | batch      a crash loses some of the last batches,
//!                 +----- not synced ----+      a sync moves all of them into the base
//! ```
//! This replaces the server's storage engine (fjall). Durability comes from the WAL, so the backend
//! is written later, and not synced after each batch. A crash may roll it back, but never to a
//! partial batch or past the last sync. `node/server/src/backend/tests/` checks that the real
//! engine behaves the same way.
//!
//! Clearing is the one exception. The engine drops its table files immediately, but rows that exist
//! only in its journal disappear only with the journal. If a crash loses the clear, some rows
//! reappear and others do not.
//!
//! Clones share their synced rows until one of them changes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::store::Row;

use crate::base::keyed_rng::{KeyedRng, fold};

/// The maximum number of batches that a killed process may lose from its own buffers.
const MAX_BUFFERED_BATCHES: u64 = 2;
/// The number of rows per million that are in the journal but not yet in table files.
const IN_JOURNAL_PPM: u32 = 500_000;

/// A simulated backend.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct DurableStore {
    base: Arc<BTreeMap<Bytes, Bytes>>,
    unsynced: VecDeque<Change>,
}

/// A single write.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Change {
    Rows(Vec<Row>),
    Clear,
}

impl DurableStore {
    /// Writes a batch, which is not durable yet.
    pub(crate) fn write(&mut self, rows: Vec<Row>) {
        self.unsynced.push_back(Change::Rows(rows));
    }

    /// Removes all rows. The removal is not durable until the next sync.
    pub(crate) fn clear(&mut self) {
        self.unsynced.push_back(Change::Clear);
    }

    /// Makes everything that was written durable.
    pub(crate) fn sync(&mut self) {
        if !self.unsynced.is_empty() {
            let base = Arc::make_mut(&mut self.base);
            self.unsynced.drain(..).for_each(|change| change.apply(base));
        }
    }

    /// Simulates a process kill or a power loss. Returns the number of lost batches.
    pub(crate) fn crash(&mut self, rng: KeyedRng, power_loss: bool) -> usize {
        let max_lost = if power_loss { self.unsynced.len() as u64 } else { MAX_BUFFERED_BATCHES };
        let lost_count =
            rng.named("batches").below(max_lost + 1).min(self.unsynced.len() as u64) as usize;
        let lost = self.unsynced.split_off(self.unsynced.len() - lost_count);
        if lost.iter().any(|change| matches!(change, Change::Clear)) {
            let rng = rng.named("cleared");
            Arc::make_mut(&mut self.base)
                .retain(|key, _| rng.of(fold(key)).happens(IN_JOURNAL_PPM));
        }
        lost_count
    }

    /// Returns the synced rows, in key order.
    pub(crate) fn synced(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.base.iter()
    }

    /// Returns the synced rows from `key` onward.
    pub(crate) fn synced_from(&self, key: Bytes) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.base.range(key..)
    }

    /// The value of a row, if there is one.
    #[must_use]
    pub(crate) fn get(&self, key: &[u8]) -> Option<&Bytes> {
        for change in self.unsynced.iter().rev() {
            match change {
                Change::Clear => return None,
                Change::Rows(rows) => {
                    if let Some(row) = rows.iter().rev().find(|row| row.key == key) {
                        return row.value.as_ref();
                    }
                }
            }
        }
        self.base.get(key)
    }

    /// All rows, in the order of their keys.
    #[must_use]
    pub(crate) fn rows(&self) -> BTreeMap<&Bytes, &Bytes> {
        let mut rows = self.base.iter().collect();
        self.unsynced.iter().for_each(|change| change.overlay(&mut rows));
        rows
    }
}

impl Change {
    /// Like `apply`, but borrows the rows.
    fn overlay<'a>(&'a self, on: &mut BTreeMap<&'a Bytes, &'a Bytes>) {
        match self {
            Self::Clear => on.clear(),
            Self::Rows(rows) => rows.iter().for_each(|row| {
                match &row.value {
                    Some(value) => on.insert(&row.key, value),
                    None => on.remove(&row.key),
                };
            }),
        }
    }

    fn apply(self, to: &mut BTreeMap<Bytes, Bytes>) {
        match self {
            Self::Clear => to.clear(),
            Self::Rows(rows) => rows.into_iter().for_each(|row| {
                match row.value {
                    Some(value) => to.insert(row.key, value),
                    None => to.remove(&row.key),
                };
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(n: u8) -> Vec<Row> {
        vec![Row { key: vec![n].into(), value: Some(vec![n].into()) }]
    }

    #[test]
    fn lost_clear_restores_only_some_rows() {
        let left = |seed| {
            let mut store = DurableStore::default();
            (1..=20).for_each(|n| store.write(batch(n)));
            store.sync();
            store.clear();
            assert!(store.rows().is_empty());
            store.crash(KeyedRng::new(seed, "backend"), true);
            store.rows().len()
        };
        let left: Vec<usize> = (0..50).map(left).collect();
        assert!(left.contains(&0) && left.iter().any(|left| (1..20).contains(left)), "{left:?}");
        assert!(!left.contains(&20), "the table files survived: {left:?}");
    }

    #[test]
    fn crash_loses_only_the_newest_unsynced_batches() {
        for seed in 0..50 {
            let mut store = DurableStore::default();
            store.write(batch(1));
            store.sync();
            (2..=5).for_each(|n| store.write(batch(n)));
            let lost_count = store.crash(KeyedRng::new(seed, "backend"), seed % 2 == 0);
            let keys: Vec<u8> = store.rows().keys().map(|key| key[0]).collect();
            assert_eq!(keys, (1..=5 - lost_count as u8).collect::<Vec<_>>(), "seed {seed}");
            assert!(seed % 2 == 0 || lost_count <= MAX_BUFFERED_BATCHES as usize);
        }
    }
}
