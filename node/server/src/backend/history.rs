//! What the store reads again from its durable copy: pairs that were replaced some time ago.
//!
//! Reading happens while the store is locked, and mostly comes from the page cache. A pair that cannot
//! be read stops the member, like a write that fails: the member must not answer with anything else.
//!
//! Not here: which pairs leave the memory (core's `mvcc/archive.rs`).

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use fjall::Keyspace;
use quorate_core::store::{Archive, Recent, Revision, Store, pair_at, pair_key};

use crate::error::ErrorKind;
use crate::supervisor::fail;

/// What stays in memory: enough for watchers that are a little behind.
pub(super) const RECENT: Recent = Recent { changes: 10_000, bytes: 4 << 20 };

/// Bytes after which nothing more is read ahead.
const AHEAD_BYTES: usize = 256 << 10;

/// The history of one store in the durable copy. A store that replaces it has another one.
pub struct History {
    path: PathBuf,
    rows: Keyspace,
    written: AtomicI64,
}

impl History {
    pub(super) fn new(path: PathBuf, rows: Keyspace) -> Self {
        Self { path, rows, written: AtomicI64::new(0) }
    }

    /// That of a store which is about to replace the present one. The durable copy does not have it yet.
    pub fn of_next(&self, store: &mut Store) -> Arc<Self> {
        let next = Arc::new(Self::new(self.path.clone(), self.rows.clone()));
        store.archive_in(Arc::clone(&next) as Arc<dyn Archive>, RECENT);
        next
    }

    /// The durable copy has every record up to this revision.
    pub fn note(&self, revision: i64) {
        self.written.store(revision, Ordering::Release);
    }
}

impl Archive for History {
    fn written(&self) -> i64 {
        self.written.load(Ordering::Acquire)
    }

    fn read(&self, from: Revision, most: usize) -> Vec<(Revision, Bytes)> {
        let found = if most == 1 { self.one(from) } else { self.some(from, most) };
        match found {
            Ok(found) if found.first().is_some_and(|(at, _)| *at == from) => found,
            Ok(_) => self.give_up(from, &"revision not found"),
            Err(error) => self.give_up(from, &error),
        }
    }
}

impl History {
    fn one(&self, at: Revision) -> Result<Vec<(Revision, Bytes)>, fjall::Error> {
        Ok(self.rows.get(pair_key(at))?.map(|record| (at, record.into())).into_iter().collect())
    }

    fn some(&self, from: Revision, most: usize) -> Result<Vec<(Revision, Bytes)>, fjall::Error> {
        let (mut found, mut bytes) = (Vec::with_capacity(most), 0);
        let last = Revision { main: i64::MAX, sub: u32::MAX };
        for row in self.rows.range(pair_key(from)..=pair_key(last)) {
            let (key, record) = row.into_inner()?;
            // Tombstones stay in memory.
            let Some(at) = pair_at(&key) else { continue };
            bytes += record.len();
            found.push((at, record.into()));
            if found.len() == most || bytes >= AHEAD_BYTES {
                break;
            }
        }
        Ok(found)
    }

    fn give_up(&self, at: Revision, why: &dyn fmt::Display) -> ! {
        fail(
            ErrorKind::Storage,
            format_args!(
                "cannot read revision {at} from the backend in {}: {why}; exiting to avoid \
                 returning incorrect data",
                self.path.display()
            ),
        )
    }
}

impl fmt::Debug for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "History({}, up to {})", self.path.display(), self.written())
    }
}
