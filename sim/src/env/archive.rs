//! The view of the backend from which a member reads evicted records.
//!
//! ```text
//!   batches --written--> rows of this process --read--> loads of evicted records
//! ```
//! It contains only what the member found at startup and has written since. A member that relies on
//! a row too early, or on a row of a replaced store, does not find it and fails.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use quorate_core::store::{
    Archive, Batch, Recent, Revision, SnapshotFile, SpillFile, Store, Values, pair_at, pair_key,
};

use crate::env::backend::DurableStore;

/// The backend rows of one store, and the revision up to which they are complete.
#[derive(Debug, Default)]
pub(crate) struct History {
    rows: Mutex<DurableStore>,
    /// The installed snapshot, which is read until the backend has been replaced.
    snapshot: Mutex<Option<SnapshotFile<Bytes>>>,
    written: AtomicI64,
    reads: AtomicU64,
    /// The records that were ever corrupted, each with the number of corrupted reads that remain.
    corrupted: Mutex<Vec<(Revision, u32)>>,
    pub(crate) spilled: MemorySpill,
}

/// The spill file. The playground cannot link the testkit, which has a similar one.
#[derive(Debug, Default)]
pub(crate) struct MemorySpill(Mutex<BTreeMap<Revision, Bytes>>);

impl MemorySpill {
    pub(crate) fn records(&self) -> MutexGuard<'_, BTreeMap<Revision, Bytes>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SpillFile for MemorySpill {
    fn write(&self, at: Revision, record: &[u8]) {
        let before = self.records().insert(at, Bytes::copy_from_slice(record));
        assert!(before.is_none(), "{at} is spilled twice");
    }

    fn read(&self, at: Revision) -> Option<Bytes> {
        self.records().get(&at).cloned()
    }

    fn remove(&self, at: Revision) {
        assert!(self.records().remove(&at).is_some(), "{at} was not spilled");
    }
}

/// An injected error that stops a member.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ReadError {
    Io,
    Corrupted(Revision),
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io => f.write_str("input/output error in a backend read"),
            Self::Corrupted(at) => write!(f, "a record of revision {} is corrupted", at.main),
        }
    }
}

impl History {
    /// Attaches an empty archive to `store`. The last `recent` changes stay in memory.
    pub(crate) fn of(store: &mut Store, recent: u64) -> Arc<Self> {
        let history = Arc::new(Self::default());
        store.archive_in(Arc::clone(&history) as Arc<dyn Archive>, Self::recent(recent));
        history
    }

    /// Converts a number of changes into a limit on in-memory history.
    pub(crate) fn recent(changes: u64) -> Recent {
        Recent { changes, bytes: u64::MAX }
    }

    /// Copies the rows of a backend that is complete up to `revision`.
    pub(crate) fn fill(&self, backend: &DurableStore, revision: i64) {
        let mut rows = self.rows();
        rows.clone_from(backend);
        *self.snapshot() = None;
        rows.sync();
        self.written.store(revision, Ordering::Relaxed);
    }

    /// Serves the rows up to `revision` from a snapshot file, until [`Self::fill`].
    pub(crate) fn read_snapshot(&self, file: Bytes, revision: i64) {
        *self.snapshot() = Some(SnapshotFile::open(file).expect("the snapshot was validated"));
        self.written.store(revision, Ordering::Relaxed);
    }

    /// Drops the rows of a store that was replaced, so that loads in progress miss them.
    pub(crate) fn clear(&self) {
        *self.rows() = DurableStore::default();
    }

    /// Runs a load, in which a number of reads of one record may be corrupted. Other reads are
    /// never affected, because the invariants make some.
    pub(crate) fn load(&self, values: &mut Values, corruption: Option<(Revision, u32)>) {
        self.corrupted().extend(corruption);
        values.load();
        if let Some((_, reads)) = self.corrupted().last_mut() {
            *reads = 0;
        }
    }

    fn corrupted(&self) -> MutexGuard<'_, Vec<(Revision, u32)>> {
        self.corrupted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn records(&self, from: Revision, max: usize) -> Vec<(Revision, Bytes)> {
        if let Some(file) = &*self.snapshot() {
            return file.read(from, max).expect("the snapshot was validated");
        }
        let rows = self.rows();
        let kvs = rows.synced_from(pair_key(from));
        let kvs = kvs.filter_map(|(key, row)| Some((pair_at(key)?, row)));
        kvs.take(max).map(|(at, row)| (at, row.clone())).collect()
    }

    fn snapshot(&self) -> MutexGuard<'_, Option<SnapshotFile<Bytes>>> {
        self.snapshot.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a batch that was written to the backend.
    pub(crate) fn write(&self, batch: &Batch) {
        let mut rows = self.rows();
        rows.write(batch.rows.clone());
        rows.sync();
        self.written.store(batch.revision, Ordering::Relaxed);
    }

    /// Returns the number of reads since the last call.
    pub(crate) fn take_reads(&self) -> u64 {
        self.reads.swap(0, Ordering::Relaxed)
    }

    fn rows(&self) -> MutexGuard<'_, DurableStore> {
        self.rows.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Archive for History {
    fn written(&self) -> i64 {
        self.written.load(Ordering::Relaxed)
    }

    fn read(&self, from: Revision, max: usize) -> Vec<(Revision, Bytes)> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        let mut records = self.records(from, max);
        if let Some((corrupted, reads @ 1..)) = self.corrupted().last_mut()
            && let Some((_, record)) = records.iter_mut().find(|(at, _)| at == corrupted)
            && let Some((last, rest)) = record.split_last()
        {
            // The record usually still decodes, so only its hash reveals the change.
            *record = [rest, &[last ^ 1]].concat().into();
            *reads -= 1;
        }
        records
    }

    fn spill_file(&self) -> Option<&dyn SpillFile> {
        Some(&self.spilled)
    }

    fn lost(&self, at: Revision) -> ! {
        let is_injected = self.corrupted().iter().any(|(corrupted, _)| *corrupted == at);
        assert!(
            is_injected,
            "a member exited because it could not load record {at} from an intact backend that is \
             written up to revision {}; expected the load to succeed",
            self.written()
        );
        resume_unwind(Box::new(ReadError::Corrupted(at)))
    }
}
