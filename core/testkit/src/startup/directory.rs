//! A data directory whose backend and snapshot can be corrupted or unreadable.

use quorate_core::random::Random;
use quorate_core::snap::file_name;
use quorate_core::startup::{Area, BackendError, Directory, Operation};
use quorate_core::store::Store;
use quorate_core::types::{ClusterId, LogId};

use crate::store::harness::{Disk as Rows, load};
use crate::wal::disk::Disk;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Health {
    #[default]
    Intact,
    Corrupted,
    Unreadable,
}

/// The contents of a backend or a snapshot.
#[derive(Clone, Default)]
pub(crate) struct Contents {
    pub rows: Rows,
    pub health: Health,
}

#[derive(Clone, Default)]
pub(crate) struct DataDirectory {
    pub member: Disk,
    pub wal: Disk,
    pub snapshots: Disk,
    pub backend: Contents,
    /// The rows of the backend that survive a power loss.
    pub synced: Rows,
    pub snapshot: Contents,
    pub is_backend_open: bool,
}

impl Contents {
    pub(crate) fn load(&self) -> Result<Store, BackendError> {
        match self.health {
            Health::Intact => Ok(load(&self.rows).unwrap()),
            Health::Corrupted => Err(BackendError::Corrupt("a wrong checksum".into())),
            Health::Unreadable => Err(BackendError::Io("permission denied".into())),
        }
    }
}

impl DataDirectory {
    pub(crate) fn execute(&mut self, operation: &Operation) {
        match operation {
            Operation::Wal(op) | Operation::File(Area::Wal, op) => self.wal.run(op),
            Operation::File(Area::Member, op) => self.member.run(op),
            Operation::File(Area::Snapshots, op) => self.snapshots.run(op),
            Operation::ClearBackend => {
                narrate!("  delete the backend");
                (self.backend, self.synced, self.is_backend_open) = Default::default();
            }
            Operation::OpenBackend => self.is_backend_open = true,
            Operation::SyncBackend => self.synced = self.open_rows("sync").clone(),
            Operation::InstallSnapshot(_, snapshot) => {
                let exists = self.snapshots.names().contains(&file_name(*snapshot));
                assert!(exists, "snapshot {snapshot} is installed after its file was removed");
                *self.open_rows("replace") = self.snapshot.rows.clone();
            }
            Operation::WriteBackend(batch) => {
                let rows = self.open_rows("write to");
                for row in batch {
                    match &row.value {
                        Some(value) => rows.insert(row.key.to_vec(), value.to_vec()),
                        None => rows.remove(row.key.as_ref()),
                    };
                }
            }
            Operation::Report(notice) => narrate!("reports: {notice}"),
        }
    }

    pub(crate) fn lose_power(&mut self, random: &mut Random) {
        for disk in [&mut self.member, &mut self.wal, &mut self.snapshots] {
            disk.lose_power(random);
        }
        self.backend.rows.clone_from(&self.synced);
    }

    fn open_rows(&mut self, verb: &str) -> &mut Rows {
        narrate!("  {verb} the backend");
        assert!(self.is_backend_open, "the startup tries to {verb} a backend that is not open");
        &mut self.backend.rows
    }
}

impl Directory for DataDirectory {
    type Disk = Disk;

    fn disk(&self, area: Area) -> &Disk {
        match area {
            Area::Member => &self.member,
            Area::Wal => &self.wal,
            Area::Snapshots => &self.snapshots,
        }
    }

    fn root(&self) -> String {
        "data".into()
    }

    fn path(&self, area: Area) -> String {
        format!("{area:?}").to_lowercase()
    }

    fn backend_path(&self) -> String {
        "store".into()
    }

    fn has_backend(&self) -> Result<bool, BackendError> {
        match self.backend.load() {
            Ok(_) => Ok(!self.backend.rows.is_empty()),
            Err(BackendError::Corrupt(_)) => Ok(true),
            Err(error @ BackendError::Io(_)) => Err(error),
        }
    }

    fn backend_position(&mut self) -> Result<Option<LogId>, BackendError> {
        Ok(Some(self.backend.load()?.applied()).filter(|_| !self.backend.rows.is_empty()))
    }

    fn backend_flaw(&self) -> Option<String> {
        None
    }

    fn load_backend(&mut self) -> Result<Store, BackendError> {
        self.backend.load()
    }

    fn load_snapshot(&self, _: ClusterId, _: LogId) -> Result<Store, BackendError> {
        self.snapshot.load()
    }
}
