//! Gives the core's startup planner access to a real data directory, and executes its operations.

use quorate_core::snap::file_name;
use quorate_core::startup::{Area, BackendError, Directory, Operation};
use quorate_core::store::Store;
use quorate_core::types::{ClusterId, LogId};

use crate::backend::{Recovery, Storage, StorageError, clear_store, has_backend, read_snapshot};
use crate::datadir::{DataDir, quarantine};
use crate::disk::Disk;
use crate::error::{Error, ErrorKind};

/// The files of a data directory during startup.
pub(crate) struct Files<'a> {
    data: &'a DataDir,
    /// The bytes of values that a loaded keyspace keeps in memory.
    cache: u64,
    /// `member/`.
    pub member: Disk,
    /// The WAL directory.
    pub wal: Disk,
    /// The directory of received snapshots.
    pub snapshots: Disk,
    /// The backend, while it is only read.
    recovery: Option<Recovery>,
    /// The backend, once it is open for writing.
    pub storage: Option<Storage>,
}

impl<'a> Files<'a> {
    /// Opens nothing yet.
    pub(crate) fn new(data: &'a DataDir, cache: u64) -> Self {
        let [member, wal, snapshots] = [data.member(), &data.wal(), &data.snap()].map(Disk::new);
        Self { data, cache, member, wal, snapshots, recovery: None, storage: None }
    }

    /// Executes one step of the planner.
    pub(crate) fn execute(&mut self, operation: Operation) -> Result<(), Error> {
        let (path, snapshots) = (self.data.store(), self.data.snap());
        let written = match operation {
            Operation::Wal(op) => return self.execute(Operation::File(Area::Wal, op)),
            Operation::File(area, op) => {
                let disk = match area {
                    Area::Member => &mut self.member,
                    Area::Wal => &mut self.wal,
                    Area::Snapshots => &mut self.snapshots,
                };
                return disk.execute(&op).map_err(|error| ErrorKind::Storage.with_cause(error));
            }
            Operation::Report(notice) => {
                match notice.is_warning() {
                    true => tracing::warn!("{notice}"),
                    false => tracing::info!("{notice}"),
                }
                Ok(())
            }
            Operation::ClearBackend => {
                (self.recovery, self.storage) = (None, None);
                quarantine::keep(self.data.member());
                clear_store(&path).map_err(StorageError::from)
            }
            Operation::OpenBackend => {
                self.take_recovery().and_then(Recovery::open).map(|it| self.storage = Some(it))
            }
            Operation::SyncBackend => self.open_storage().rewrite_journal(),
            Operation::InstallSnapshot(cluster, snapshot) => {
                self.open_storage().refill(cluster, &snapshots.join(file_name(snapshot)))
            }
            Operation::WriteBackend(rows) => self.open_storage().write(rows),
        };
        written.map_err(|error| {
            ErrorKind::Storage.with(write_error(self.data, &error)).caused_by(error)
        })
    }

    fn open_storage(&mut self) -> &mut Storage {
        self.storage.as_mut().expect("the planner opens the backend before it writes")
    }

    fn take_recovery(&mut self) -> Result<Recovery, StorageError> {
        self.storage = None; // An open backend changes its files in the background.
        self.recovery.take().map_or_else(|| Recovery::read(&self.data.store()), Ok)
    }

    fn recovery(&mut self) -> Result<&Recovery, StorageError> {
        let recovery = self.take_recovery()?;
        Ok(self.recovery.insert(recovery))
    }
}

impl Directory for Files<'_> {
    type Disk = Disk;

    fn disk(&self, area: Area) -> &Disk {
        match area {
            Area::Member => &self.member,
            Area::Wal => &self.wal,
            Area::Snapshots => &self.snapshots,
        }
    }

    fn root(&self) -> String {
        self.data.root().display().to_string()
    }

    fn path(&self, area: Area) -> String {
        self.disk(area).directory().display().to_string()
    }

    fn backend_path(&self) -> String {
        self.data.store().display().to_string()
    }

    fn has_backend(&self) -> Result<bool, BackendError> {
        has_backend(&self.data.store()).map_err(|error| BackendError::Io(error.to_string()))
    }

    fn backend_position(&mut self) -> Result<Option<LogId>, BackendError> {
        Ok(self.recovery()?.position()?)
    }

    fn backend_flaw(&self) -> Option<String> {
        self.recovery.as_ref()?.corruption()
    }

    fn load_backend(&mut self) -> Result<Store, BackendError> {
        let cache = self.cache;
        Ok(self.recovery()?.load(cache)?)
    }

    fn load_snapshot(&self, cluster: ClusterId, snapshot: LogId) -> Result<Store, BackendError> {
        Ok(read_snapshot(cluster, &self.data.snap().join(file_name(snapshot)), snapshot)?)
    }
}

impl From<StorageError> for BackendError {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Corrupt(reason) => Self::Corrupt(reason),
            StorageError::Failed(reason) => Self::Io(reason),
        }
    }
}

/// Formats the error for a backend that cannot be opened or written.
pub(crate) fn write_error(data: &DataDir, error: &StorageError) -> String {
    format!("cannot open the backend in {}: {error}", data.store().display())
}
