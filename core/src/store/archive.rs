//! Replaced pairs leave the memory: only the durable copy has their bytes then.
//!
//! ```text
//!   apply --rows--> durable copy --written()--> archive --> stubs in place of records
//!                        ^                                     |
//!                        +------------- read <-----------------+-- who asks for the past
//! ```
//! The driver says from when on there is a durable copy, and lets the store archive in steps. A store
//! without one keeps everything in memory.
//!
//! Not here: which pairs are archived (`mvcc/archive.rs`).

use alloc::sync::Arc;

use bytes::Bytes;

use super::Store;
use super::mvcc::{Archive, Kind, Recent, Record, Revision};
use super::rows::{RowKey, hash_of};

/// The key of a pair's row in the durable copy.
#[must_use]
pub fn pair_key(at: Revision) -> Bytes {
    RowKey::Record(at, Kind::Put).encode()
}

/// The revision of a pair, by the key of its row; none if this is another row.
#[must_use]
pub fn pair_at(key: &[u8]) -> Option<Revision> {
    match RowKey::parse(key) {
        Ok(RowKey::Record(at, Kind::Put)) => Some(at),
        Ok(_) | Err(_) => None,
    }
}

impl Store {
    /// From now on, replaced pairs may be archived in this durable copy, but for recent ones.
    pub fn archive_in(&mut self, archive: Arc<dyn Archive>, recent: Recent) {
        self.space.archive_in(archive, recent);
    }

    /// Whether it is time for [`Store::archive`].
    #[must_use]
    pub fn has_to_archive(&self) -> bool {
        self.space.has_to_archive()
    }

    /// Takes a step: visits at most `budget` changes, and gives up the memory of the pairs that they
    /// have replaced. Returns how many it has visited: less than `budget` if there is nothing left to do.
    pub fn archive(&mut self, budget: usize) -> usize {
        self.space.archive(budget, hash_of_pair)
    }
}

/// The hash of a pair's row.
pub(super) fn hash_of_pair(at: Revision, record: &Record) -> u64 {
    hash_of(&pair_key(at), record.as_ref())
}
