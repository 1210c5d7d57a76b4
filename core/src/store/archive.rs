//! Moves values out of memory once the backend has them.
//!
//! ```text
//!   apply --rows--> backend --written()--> archive --> stubs in place of records
//!                      ^                                  |
//!                      +------------- Values <------------+-- reads
//! ```
//!
//! The driver provides the backend, and lets the store archive in steps. A store without a backend
//! keeps everything in memory. `mvcc/archive.rs` and `mvcc/cache.rs` choose what to evict.

use alloc::sync::Arc;

use bytes::Bytes;

use super::Store;
use super::mvcc::{Archive, Kind, Recent, Record, Revision, Stored, Values};
use super::rows::{RowKey, hash_of};

/// Returns the backend key of the put at revision `at`.
#[must_use]
pub fn pair_key(at: Revision) -> Bytes {
    RowKey::Record(at, Kind::Put).encode()
}

/// Returns the revision in a put's backend key, or `None` for any other row.
#[must_use]
pub fn pair_at(key: &[u8]) -> Option<Revision> {
    match RowKey::parse(key) {
        Ok(RowKey::Record(at, Kind::Put)) => Some(at),
        Ok(_) | Err(_) => None,
    }
}

impl Store {
    /// Sets the backend from which evicted values are read. Superseded values may then be evicted,
    /// except for `recent` ones.
    pub fn archive_in(&mut self, archive: Arc<dyn Archive>, recent: Recent) {
        self.keyspace.archive_in(archive, recent);
    }

    /// Also evicts current values while the values in memory exceed `bytes`.
    pub fn limit_cache(&mut self, bytes: u64) {
        self.keyspace.limit_cache(bytes);
    }

    /// Returns the size of the values in memory that [`Store::limit_cache`] applies to.
    #[must_use]
    pub fn cached_bytes(&self) -> u64 {
        self.keyspace.cached_bytes().unwrap_or(0)
    }

    /// Returns the records that are not evicted, oldest first, including tombstones and those of
    /// an unfinished entry. For diagnostics: this visits every record.
    pub fn records_in_memory(&self) -> impl Iterator<Item = (Revision, &Record)> {
        let records = self.keyspace.records_from(Revision { main: 0, sub: 0 });
        records.filter_map(|(at, stored)| match stored {
            Stored::Held(record) => Some((at, record)),
            Stored::Archived(_) => None,
        })
    }

    /// Returns the key that changed at `at`, unless compaction has removed that record.
    #[must_use]
    pub fn key_at(&self, at: Revision) -> Option<&[u8]> {
        let (next, stored) = self.keyspace.records_from(at).next()?;
        (next == at).then(|| stored.key())
    }

    /// Offers the values that a client's read has loaded to the cache. This is optional. Returns
    /// whether the cache was full.
    pub fn cache(&mut self, values: &Values) -> bool {
        self.keyspace.cache(values)
    }

    /// Whether it is time for [`Store::archive`].
    #[must_use]
    pub fn has_to_archive(&self) -> bool {
        self.keyspace.has_to_archive()
    }

    /// Whether [`Store::archive`] is urgent, because the cache is over its capacity.
    #[must_use]
    pub fn has_to_evict(&self) -> bool {
        self.keyspace.has_to_evict()
    }

    /// Visits at most `budget` changes, and frees the values that they replaced or that exceed the
    /// cache. Returns less than `budget` if there is nothing left to do.
    pub fn archive(&mut self, budget: usize) -> usize {
        self.keyspace.archive(budget)
    }
}

/// Returns the hash of a put's row.
pub(super) fn hash_put_row(at: Revision, record: &[u8]) -> u64 {
    hash_of(&pair_key(at), record)
}
