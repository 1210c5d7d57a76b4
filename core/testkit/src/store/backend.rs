//! An in-memory backend from which a store reloads evicted history.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use quorate_core::store::{Archive, Recent, Revision, SpillFile, Store, pair_at, pair_key};

use crate::store::harness::Disk;

/// A copy of the backend's rows, as of the last update.
#[derive(Debug, Default)]
pub struct DiskCopy {
    rows: Mutex<Disk>,
    written: AtomicI64,
    /// The number of read calls.
    pub reads: AtomicUsize,
    /// How many records were read.
    pub records: AtomicUsize,
    pub spilled: MemorySpill,
}

/// A spill file in memory.
#[derive(Debug, Default)]
pub struct MemorySpill(Mutex<BTreeMap<Revision, Bytes>>);

impl MemorySpill {
    pub fn records(&self) -> MutexGuard<'_, BTreeMap<Revision, Bytes>> {
        self.0.lock().unwrap()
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

impl DiskCopy {
    /// Attaches a new copy to `store`, which then keeps only the versions replaced by the last
    /// `changes` changes in memory.
    pub fn of(store: &mut Store, changes: u64) -> Arc<Self> {
        let copy = Arc::new(Self::default());
        let recent = Recent { changes, bytes: u64::MAX };
        store.archive_in(Arc::clone(&copy) as Arc<dyn Archive>, recent);
        copy
    }

    /// Updates the copy to `disk`, which is complete up to `revision`.
    pub fn follow(&self, disk: &Disk, revision: i64) {
        self.rows.lock().unwrap().clone_from(disk);
        self.written.store(revision, Ordering::Relaxed);
    }
}

impl Archive for DiskCopy {
    fn spill_file(&self) -> Option<&dyn SpillFile> {
        Some(&self.spilled)
    }

    fn written(&self) -> i64 {
        self.written.load(Ordering::Relaxed)
    }

    fn read(&self, from: Revision, limit: usize) -> Vec<(Revision, Bytes)> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        let rows = self.rows.lock().unwrap();
        let records = rows.range(pair_key(from).to_vec()..);
        let records = records.filter_map(|(key, row)| Some((pair_at(key)?, row)));
        let records =
            records.take(limit).inspect(|_| _ = self.records.fetch_add(1, Ordering::Relaxed));
        records.map(|(at, row)| (at, Bytes::copy_from_slice(row))).collect()
    }
}
