//! A simulated data directory, as the core's startup planner reads and changes it.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::snap::file_name;
use quorate_core::startup::{Area, BackendError, Directory, Operation};
use quorate_core::store::{
    Damage, Loader, Reader, Recent, Refill, RefillStep, Store, position_key, position_of,
};
use quorate_core::types::{ClusterId, LogId};
use quorate_core::wal::ReadDisk;

use crate::env::archive::History;
use crate::env::backend::DurableStore;
use crate::env::disk::Disk;

/// The contents of a data directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct DataDirectory {
    /// The WAL.
    pub log: Disk,
    /// Received snapshots.
    pub snapshots: Disk,
    /// The identity file and the marker files.
    pub identity: Disk,
    /// The backend.
    pub store: DurableStore,
    /// The record of its backup generations.
    pub generations: Option<Bytes>,
    /// The state of its backup, and the marker of a missing generation.
    pub backup_state: Option<Bytes>,
    pub has_backup_marker: bool,
    /// The segments that wait for their upload, by file name.
    pub backup_spool: BTreeMap<String, Bytes>,
}

/// A data directory, with the memory limits for loading its keyspace.
pub(crate) struct DirectoryReader<'a> {
    pub data: &'a DataDirectory,
    pub cache: Option<(Recent, u64)>,
}

impl DataDirectory {
    pub(crate) fn disk_mut(&mut self, area: Area) -> &mut Disk {
        match area {
            Area::Member => &mut self.identity,
            Area::Wal => &mut self.log,
            Area::Snapshots => &mut self.snapshots,
        }
    }

    /// Executes a startup step.
    pub(crate) fn execute(&mut self, operation: Operation) {
        match operation {
            Operation::Wal(op) => self.log.execute(&op),
            Operation::File(area, op) => self.disk_mut(area).execute(&op),
            Operation::ClearBackend => self.store = DurableStore::default(),
            Operation::SyncBackend => self.store.sync(),
            Operation::InstallSnapshot(cluster, snapshot) => {
                let steps = self.refill_steps(cluster, snapshot);
                let steps = steps.expect("the snapshot was read before");
                steps.into_iter().for_each(|step| self.refill_step(step));
            }
            Operation::WriteBackend(rows) => self.store.write(rows),
            Operation::OpenBackend | Operation::Report(_) => {}
        }
    }

    /// The steps that replace the backend with a received snapshot.
    pub(crate) fn refill_steps(
        &self,
        cluster: ClusterId,
        snapshot: LogId,
    ) -> Result<Vec<RefillStep>, Damage> {
        let mut file = self.snapshot_file(snapshot);
        let (mut refill, mut steps) = Refill::begin(cluster);
        while let Some(len) = refill.blocks().part_len(&file).filter(|len| *len <= file.len()) {
            steps.push(refill.part(&file.split_to(len))?);
        }
        steps.extend(refill.end()?);
        Ok(steps)
    }

    pub(crate) fn refill_step(&mut self, step: RefillStep) {
        match step {
            RefillStep::Write(rows) => self.store.write(rows),
            RefillStep::Clear => self.store.clear(),
            RefillStep::Sync => self.store.sync(),
        }
    }

    /// The last entry that is synced in the backend.
    pub(crate) fn synced_position(&self) -> LogId {
        let position = self.store.synced().find(|(key, _)| **key == position_key());
        position.and_then(|(_, value)| position_of(value).ok()).unwrap_or_default()
    }

    /// The last entry that was written to the backend.
    pub(crate) fn stored(&self) -> LogId {
        let position = self.store.get(&position_key());
        position.and_then(|value| position_of(value).ok()).unwrap_or_default()
    }

    pub(crate) fn snapshot_file(&self, snapshot: LogId) -> Bytes {
        let Ok(file) = self.snapshots.read(&file_name(snapshot));
        file
    }
}

impl DirectoryReader<'_> {
    fn loader(&self) -> Loader {
        let loader = Loader::new();
        match self.cache {
            Some((recent, bytes)) => loader.caching(recent, bytes),
            None => loader,
        }
    }
}

impl Directory for DirectoryReader<'_> {
    type Disk = Disk;

    fn disk(&self, area: Area) -> &Disk {
        match area {
            Area::Member => &self.data.identity,
            Area::Wal => &self.data.log,
            Area::Snapshots => &self.data.snapshots,
        }
    }

    fn root(&self) -> String {
        "data".to_owned()
    }

    fn path(&self, area: Area) -> String {
        format!("{area:?}").to_lowercase()
    }

    fn backend_path(&self) -> String {
        "store".to_owned()
    }

    fn has_backend(&self) -> Result<bool, BackendError> {
        Ok(!self.data.store.rows().is_empty())
    }

    fn backend_position(&mut self) -> Result<Option<LogId>, BackendError> {
        let position = self.data.store.get(&position_key());
        position.map(|value| position_of(value)).transpose().map_err(corrupt)
    }

    fn backend_flaw(&self) -> Option<String> {
        None
    }

    fn load_backend(&mut self) -> Result<Store, BackendError> {
        let mut loader = self.loader();
        for (key, value) in self.data.store.rows() {
            loader.row(key, value).map_err(corrupt)?;
        }
        let mut store = loader.finish().map_err(corrupt)?;
        if let Some((recent, _)) = self.cache {
            // Forcing a new cluster applies entries before the backend is open.
            History::of(&mut store, recent.changes).fill(&self.data.store, store.revision());
        }
        Ok(store)
    }

    fn load_snapshot(&self, cluster: ClusterId, snapshot: LogId) -> Result<Store, BackendError> {
        let mut file = self.data.snapshot_file(snapshot);
        let mut reader = Reader::new(cluster, self.loader());
        while let Some(len) = reader.blocks().part_len(&file).filter(|len| *len <= file.len()) {
            reader.part(&file.split_to(len)).map_err(corrupt)?;
        }
        let mut store = reader.finish(snapshot).map_err(corrupt)?;
        if let Some((recent, _)) = self.cache {
            let file = self.data.snapshot_file(snapshot);
            History::of(&mut store, recent.changes).read_snapshot(file, store.revision());
        }
        Ok(store)
    }
}

fn corrupt(error: impl std::fmt::Display) -> BackendError {
    BackendError::Corrupt(error.to_string())
}
