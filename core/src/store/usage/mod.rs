//! Attributes the size of the keyspace to prefixes and keys, in bounded steps.
//!
//! The scan visits every stored record in key order, including those of deleted keys. It uses only
//! the lengths that the index keeps in memory, and loads no value.
//!
//! Invariants:
//! - The report describes the store at the first step. Later changes are skipped, and the removal
//!   of compacted history is suspended until the scan finishes.
//! - The scan holds two keys and two rankings, whatever the size of the keyspace.

mod prefixes;
mod ranking;

use alloc::vec::Vec;
use core::ops::AddAssign;

use self::prefixes::Prefixes;
use self::ranking::Ranking;
use super::Store;
use super::mvcc::{BYTES_PER_CHANGE, Freeze, Revision};
use super::rows::record_key_len;

/// Sorts before every change.
const OLDEST: Revision = Revision { main: 0, sub: 0 };

/// What a [`UsageScan`] reports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UsageQuery {
    /// Only keys with this prefix are counted.
    pub prefix: Vec<u8>,
    /// The byte that separates the segments of a key.
    pub separator: u8,
    /// The number of segments after `prefix` by which keys are grouped. Reduced to
    /// [`Self::MAX_DEPTH`].
    pub depth: usize,
    /// The number of prefixes, and of keys, to report. Reduced to [`Self::MAX_TOP`].
    pub top: usize,
    /// The size by which they are ranked.
    pub order: UsageOrder,
}

/// The size by which prefixes and keys are ranked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UsageOrder {
    /// Live and history bytes together.
    Total,
    /// Live bytes.
    Live,
    /// History bytes.
    History,
}

/// The space that some keys use, in the bytes that [`Store::size_in_use`] counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    /// The number of keys that exist.
    pub live_keys: u64,
    /// The size of their current versions.
    pub live_bytes: u64,
    /// The number of superseded versions and tombstones.
    pub history_versions: u64,
    /// Their size, which a compaction reclaims.
    pub history_bytes: u64,
}

/// The usage of one prefix or key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UsageEntry {
    /// The prefix or key, up to [`Self::MAX_NAME`] bytes.
    pub name: Vec<u8>,
    /// Whether `name` is incomplete.
    pub is_truncated: bool,
    /// Its usage.
    pub usage: Usage,
}

/// The result of a [`UsageScan`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UsageReport {
    /// The revision that the report describes.
    pub revision: i64,
    /// The compact revision at that time.
    pub compact_revision: i64,
    /// [`Store::size_in_use`] at that time. Besides keys, it counts leases, users and other state.
    pub size_in_use: u64,
    /// The usage of all keys that match the query.
    pub total: Usage,
    /// The largest prefixes, largest first. Each key belongs to exactly one prefix.
    pub prefixes: Vec<UsageEntry>,
    /// The largest keys, largest first.
    pub keys: Vec<UsageEntry>,
}

/// Computes a [`UsageReport`].
#[derive(Debug)]
pub struct UsageScan {
    query: UsageQuery,
    /// None before the first step.
    progress: Option<Progress>,
}

#[derive(Debug)]
struct Progress {
    freeze: Freeze,
    revision: i64,
    compact_revision: i64,
    size_in_use: u64,
    /// The key and the change at which the next step resumes.
    next: (Vec<u8>, Revision),
    /// The usage of that key's earlier changes.
    partial: Usage,
    total: Usage,
    prefixes: Prefixes,
    keys: Ranking,
}

impl UsageQuery {
    /// The largest `depth`.
    pub const MAX_DEPTH: usize = 64;
    /// The largest `top`.
    pub const MAX_TOP: usize = 1000;

    /// Creates a query for the ten largest keys and two-segment prefixes under `prefix`.
    #[must_use]
    pub fn new(prefix: Vec<u8>) -> Self {
        Self { prefix, separator: b'/', depth: 2, top: 10, order: UsageOrder::Total }
    }
}

impl UsageEntry {
    /// The length at which names are truncated.
    pub const MAX_NAME: usize = 1024;
}

impl Usage {
    fn count(&mut self, bytes: usize, is_live: bool) {
        if is_live {
            self.live_keys += 1;
            self.live_bytes += bytes as u64;
        } else {
            self.history_versions += 1;
            self.history_bytes += bytes as u64;
        }
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.live_keys += other.live_keys;
        self.live_bytes += other.live_bytes;
        self.history_versions += other.history_versions;
        self.history_bytes += other.history_bytes;
    }
}

impl UsageScan {
    /// Creates a scan, which starts with its first step.
    #[must_use]
    pub fn new(query: UsageQuery) -> Self {
        Self { query, progress: None }
    }

    /// Visits about `budget` keys and records. Returns the report once it is complete. The scan
    /// starts over if a snapshot has replaced the store since the last step.
    pub fn step(&mut self, store: &Store, budget: usize) -> Option<UsageReport> {
        let progress = self.progress.take().filter(|it| store.keyspace.is_kept_by(&it.freeze));
        let mut progress = progress.unwrap_or_else(|| Progress::new(&self.query, store));
        if progress.advance(&self.query.prefix, store, budget) {
            return Some(progress.into_report());
        }
        self.progress = Some(progress);
        None
    }
}

impl Progress {
    fn new(query: &UsageQuery, store: &Store) -> Self {
        Self {
            freeze: store.freeze(),
            revision: store.revision(),
            compact_revision: store.compact_revision(),
            size_in_use: store.size_in_use(),
            next: (query.prefix.clone(), OLDEST),
            partial: Usage::default(),
            total: Usage::default(),
            prefixes: Prefixes::new(query),
            keys: Ranking::new(query),
        }
    }

    /// Returns whether all keys with `prefix` have been visited.
    fn advance(&mut self, prefix: &[u8], store: &Store, budget: usize) -> bool {
        let (first, mut from) = (core::mem::take(&mut self.next.0), self.next.1);
        let mut spent = 0;
        for versions in store.keyspace.versions_from(&first) {
            let key = versions.key();
            if !key.starts_with(prefix) {
                break;
            }
            let live = versions.live_at(self.revision);
            for (at, stored) in versions.since(from).take_while(|(at, _)| at.main <= self.revision)
            {
                if spent > budget {
                    self.next = (key.to_vec(), at);
                    return false;
                }
                self.partial.count(record_key_len(stored.kind()) + stored.len(), live == Some(at));
                spent += 1;
            }
            from = OLDEST;
            self.finish_key(key);
            // A key that was created after the first step has no record to count, but takes time.
            spent += 1 + key.len() / BYTES_PER_CHANGE;
            if spent > budget {
                self.next = ([key, &[0]].concat(), OLDEST);
                return false;
            }
        }
        true
    }

    fn finish_key(&mut self, key: &[u8]) {
        let usage = core::mem::take(&mut self.partial);
        if usage != Usage::default() {
            self.total += usage;
            self.prefixes.add(key, usage);
            self.keys.offer(key, usage);
        }
    }

    fn into_report(self) -> UsageReport {
        let Self { revision, compact_revision, size_in_use, total, .. } = self;
        let (prefixes, keys) = (self.prefixes.into_entries(), self.keys.into_entries());
        UsageReport { revision, compact_revision, size_in_use, total, prefixes, keys }
    }
}
