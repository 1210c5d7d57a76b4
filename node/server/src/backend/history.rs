//! Reads the values that the store has evicted from memory.
//!
//! ```text
//!   during startup, and in offline tools     the backend's files, unopened (`recover.rs`)
//!   after a snapshot is installed            its file, until the backend has been replaced
//!   otherwise                                the open backend
//! ```
//!
//! A failed read stops the member, as a failed write does. A read that lacks a descriptor waits.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use fjall::Keyspace;
use parking_lot::Mutex;
use quorate_core::store::{Archive, Recent, Revision, SpillFile, Store, pair_at, pair_key};

use super::StorageError;
use super::error::salvage_advice;
use super::spill::Spilled;
use crate::descriptors::retry;
use crate::error::ErrorKind;
use crate::supervisor::fail;

/// The superseded values that stay in memory: enough for watchers that lag a little.
pub(crate) const RECENT: Recent = Recent { changes: 10_000, bytes: 4 << 20 };
/// The cache of an offline tool, and of a snapshot until it is installed.
pub(crate) const SMALL_CACHE: u64 = 8 << 20;

/// A read returns no further record after this many bytes.
const READ_AHEAD_BYTES: usize = 256 << 10;
/// Sorts after every record.
pub(crate) const END: Revision = Revision { main: i64::MAX, sub: u32::MAX };

/// The result of [`Archive::read`].
pub(crate) type Records = Vec<(Revision, Bytes)>;

/// On-disk storage that records can be read from.
pub(crate) trait Source: Send + Sync {
    /// Reads as [`Archive::read`] does.
    fn read(&self, from: Revision, max: usize) -> Result<Records, StorageError>;
}

/// The evicted values of one store. A store that replaces it gets its own.
pub(crate) struct History {
    source: Mutex<Arc<(PathBuf, Box<dyn Source>)>>,
    written: AtomicI64,
    spilled: OnceLock<Spilled>,
}

impl History {
    /// Makes `store` read from `source`, which has all its records. `path` is for errors.
    pub(crate) fn attach(
        store: &mut Store,
        path: &Path,
        source: impl Source + 'static,
    ) -> Arc<Self> {
        let source = Mutex::new(Arc::new((path.to_owned(), Box::new(source) as _)));
        let written = AtomicI64::new(store.revision());
        let history = Arc::new(Self { source, written, spilled: OnceLock::new() });
        store.archive_in(Arc::clone(&history) as Arc<dyn Archive>, RECENT);
        history
    }

    /// Lets the store retain values for slow readers, in the same directory as `sibling`.
    pub(crate) fn spill_beside(&self, sibling: &Path) {
        self.spilled.get_or_init(|| Spilled::beside(sibling));
    }

    /// Switches to another source with the same records.
    pub(crate) fn move_to(&self, path: &Path, source: impl Source + 'static) {
        *self.source.lock() = Arc::new((path.to_owned(), Box::new(source)));
    }

    /// Records that the source has every record up to `revision`.
    pub(crate) fn set_written(&self, revision: i64) {
        self.written.store(revision, Ordering::Release);
    }

    fn fail_read(&self, at: Revision, reason: &dyn fmt::Display) -> ! {
        let path = self.source.lock().0.clone();
        fail(
            ErrorKind::Storage,
            format_args!(
                "cannot read revision {at} from the backend in {}: {reason}; exiting to avoid \
                 returning incorrect data; {}",
                path.display(),
                salvage_advice(&path)
            ),
        )
    }
}

impl Archive for History {
    fn written(&self) -> i64 {
        self.written.load(Ordering::Acquire)
    }

    fn read(&self, from: Revision, max: usize) -> Records {
        let source = Arc::clone(&self.source.lock());
        source.1.read(from, max).unwrap_or_else(|error| self.fail_read(from, &error))
    }

    fn lost(&self, at: Revision) -> ! {
        self.fail_read(at, &"the record is missing or corrupted")
    }

    fn spill_file(&self) -> Option<&dyn SpillFile> {
        Some(self.spilled.get()?)
    }
}

impl Source for Keyspace {
    fn read(&self, from: Revision, max: usize) -> Result<Records, StorageError> {
        if max == 1 {
            let record = retry(|| self.get(pair_key(from)))?;
            return Ok(record.map(|it| (from, it.into())).into_iter().collect());
        }
        let rows = || self.range(pair_key(from)..=pair_key(END)).map(|row| row.into_inner());
        Ok(retry(|| first_records(rows(), max))?)
    }
}

/// Collects the key-values among the first `max` of `rows`. Tombstones are always in memory.
pub(crate) fn first_records<T: AsRef<[u8]> + Into<Bytes>, E>(
    rows: impl Iterator<Item = Result<(T, T), E>>,
    max: usize,
) -> Result<Records, E> {
    let (mut found, mut bytes) = (Vec::with_capacity(max), 0);
    for row in rows.take(max) {
        let (key, record) = row?;
        bytes += record.as_ref().len();
        found.extend(pair_at(key.as_ref()).map(|at| (at, record.into())));
        if bytes >= READ_AHEAD_BYTES {
            break;
        }
    }
    Ok(found)
}

impl fmt::Debug for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "History(up to {})", self.written())
    }
}
