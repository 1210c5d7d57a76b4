//! The durable copy of one member's store: batches of rows, each of which is there whole or not at
//! all.
//!
//! ```text
//!   base (synced) | batch | batch | batch      a crash loses some of the last batches,
//!                 +----- not synced ----+      a sync moves all of them into the base
//! ```
//! This stands for the storage engine of the server (fjall). The log is what members rely on, so
//! the store is written later and not synced with each batch. After a crash it may be older than it
//! was, but never half of a batch, and never older than at its last sync. The server's tests check
//! that the real engine behaves like this, too (`node/server/src/backend/tests/`).
//!
//! There is one exception. The engine removes all rows at once by dropping its table files, while
//! rows that are only in its journal are forgotten with the journal. So if a crash loses such a
//! removal, some of the rows are there again, and others are not.
//!
//! Copies of a store share its synced rows until one of them changes.
//!
//! Not here: when batches are made and written (`cluster/applier.rs`).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::store::Row;

use crate::base::fate::{Fate, fold};

/// How many of the last batches a killed process may have had in buffers of its own.
const BUFFERED: u64 = 2;
/// How many of the rows are in the journal and not in table files yet, in millionths.
const IN_THE_JOURNAL: u32 = 500_000;

/// The durable copy of a store.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DurableStore {
    base: Arc<BTreeMap<Bytes, Bytes>>,
    unsynced: VecDeque<Change>,
}

/// What was written at once.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Change {
    Rows(Vec<Row>),
    Clear,
}

impl DurableStore {
    /// Writes a batch, which is not durable yet.
    pub fn write(&mut self, rows: Vec<Row>) {
        self.unsynced.push_back(Change::Rows(rows));
    }

    /// Removes all rows, which is not durable yet, either.
    pub fn clear(&mut self) {
        self.unsynced.push_back(Change::Clear);
    }

    /// Makes everything that was written durable.
    pub fn sync(&mut self) {
        if !self.unsynced.is_empty() {
            let base = Arc::make_mut(&mut self.base);
            self.unsynced.drain(..).for_each(|change| change.apply(base));
        }
    }

    /// The process was killed, or the machine lost power. Returns how many batches are lost.
    pub fn crash(&mut self, fate: Fate, power: bool) -> usize {
        let most = if power { self.unsynced.len() as u64 } else { BUFFERED };
        let gone = fate.named("batches").below(most + 1).min(self.unsynced.len() as u64) as usize;
        let lost = self.unsynced.split_off(self.unsynced.len() - gone);
        if lost.iter().any(|change| matches!(change, Change::Clear)) {
            let fate = fate.named("cleared");
            Arc::make_mut(&mut self.base)
                .retain(|key, _| fate.of(fold(key)).happens(IN_THE_JOURNAL));
        }
        gone
    }

    /// The rows that no crash takes back, in the order of their keys.
    pub fn synced(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.base.iter()
    }

    /// The same from a key on.
    pub fn synced_from(&self, key: Bytes) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.base.range(key..)
    }

    /// The value of a row, if there is one.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<&Bytes> {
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
    pub fn rows(&self) -> BTreeMap<&Bytes, &Bytes> {
        let mut rows = self.base.iter().collect();
        self.unsynced.iter().for_each(|change| change.show(&mut rows));
        rows
    }
}

impl Change {
    /// The same as `apply`, without a copy of anything.
    fn show<'a>(&'a self, on: &mut BTreeMap<&'a Bytes, &'a Bytes>) {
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
    fn a_removal_of_all_rows_that_is_lost_leaves_some() {
        let left = |seed| {
            let mut store = DurableStore::default();
            (1..=20).for_each(|n| store.write(batch(n)));
            store.sync();
            store.clear();
            assert!(store.rows().is_empty());
            store.crash(Fate::new(seed, "vault"), true);
            store.rows().len()
        };
        let left: Vec<usize> = (0..50).map(left).collect();
        assert!(left.contains(&0) && left.iter().any(|left| (1..20).contains(left)), "{left:?}");
        assert!(!left.contains(&20), "tables stayed: {left:?}");
    }

    #[test]
    fn a_crash_takes_the_newest_batches_and_nothing_synced() {
        for seed in 0..50 {
            let mut store = DurableStore::default();
            store.write(batch(1));
            store.sync();
            (2..=5).for_each(|n| store.write(batch(n)));
            let gone = store.crash(Fate::new(seed, "vault"), seed % 2 == 0);
            let keys: Vec<u8> = store.rows().keys().map(|key| key[0]).collect();
            assert_eq!(keys, (1..=5 - gone as u8).collect::<Vec<_>>(), "seed {seed}");
            assert!(seed % 2 == 0 || gone <= BUFFERED as usize);
        }
    }
}
