//! The data directory as the planner sees it: what it reads, and the operations that change it.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::recovery;
use super::report::{ErrorKind, Notice, StartError};
use crate::snap::{Opening, SnapshotFiles, file_name};
use crate::store::{Row, Store};
use crate::types::{ClusterId, LogId};
use crate::wal::{FileOp, ReadDisk, Recovered};

/// A subdirectory whose files the core plans.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Area {
    /// `member/`: the identity file and the marker files.
    Member,
    /// `member/wal/`, or `--wal-dir`.
    Wal,
    /// `member/snap/`: received snapshots.
    Snapshots,
}

/// Read access to a data directory. No method changes data.
pub trait Directory {
    /// Reads the files of one area.
    type Disk: ReadDisk;

    /// The files of an area.
    fn disk(&self, area: Area) -> &Self::Disk;
    /// The path of the data directory, for messages.
    fn root(&self) -> String;
    /// The path of an area, for messages.
    fn path(&self, area: Area) -> String;
    /// The path of the backend, for messages.
    fn backend_path(&self) -> String;
    /// Whether a backend was ever created here.
    fn has_backend(&self) -> Result<bool, BackendError>;
    /// The last entry in the backend; `None` if it is empty or was being replaced.
    fn backend_position(&mut self) -> Result<Option<LogId>, BackendError>;
    /// Names a missing or corrupt file that explains why the backend lags behind the WAL.
    fn backend_flaw(&self) -> Option<String>;
    /// Loads the keyspace from the backend.
    fn load_backend(&mut self) -> Result<Store, BackendError>;
    /// Loads the keyspace from a received snapshot.
    fn load_snapshot(&self, cluster: ClusterId, snapshot: LogId) -> Result<Store, BackendError>;
}

/// Why the backend or a snapshot cannot be read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BackendError {
    /// The files are corrupt or missing, so the keyspace may be replaced.
    Corrupt(String),
    /// The system returned an error. The files may be intact, and must stay.
    Io(String),
}

/// One startup step. The process may crash between any two, and exits if one fails.
///
/// The enum is exhaustive on purpose: a driver must not skip a step that it does not know.
#[derive(Debug)]
pub enum Operation {
    /// Creates, repairs or appends to the WAL.
    Wal(FileOp),
    /// Changes any other file.
    File(Area, FileOp),
    /// Deletes the backend.
    ClearBackend,
    /// Opens the backend for writing, and creates it if it is missing.
    OpenBackend,
    /// Makes the open backend durable, including what an earlier process left in the page cache.
    SyncBackend,
    /// Replaces the contents of the open backend with a received snapshot.
    InstallSnapshot(ClusterId, LogId),
    /// Writes one atomic batch to the open backend.
    WriteBackend(Vec<Row>),
    /// Reports a decision to the operator.
    Report(Notice),
}

/// The keyspace of a data directory.
#[derive(Debug, Default)]
pub struct Keyspace {
    /// Its contents.
    pub store: Store,
    /// The snapshot that it was read from, if a crash interrupted the installation.
    pub resumed: Option<LogId>,
}

impl Keyspace {
    /// Reads the keyspace, and checks that it matches the WAL.
    pub fn read(dir: &mut impl Directory, wal: &Recovered) -> Result<Self, StartError> {
        let path = dir.backend_path();
        let failed = |error: BackendError| error.in_backend(&path);
        let position = dir.backend_position().map_err(failed)?;
        let files = SnapshotFiles::open(dir.disk(Area::Snapshots)).map_err(StartError::io)?;
        let file = format!("{}/{}", dir.path(Area::Snapshots), file_name(wal.base));
        let opening = files.decide(wal.base, position).map_err(|gap| {
            let gap = format!("{gap}; the missing snapshot is {file}");
            failed(BackendError::Corrupt(dir.backend_flaw().unwrap_or(gap)))
        })?;
        let keyspace = match opening {
            Opening::UseStore => Self { store: dir.load_backend().map_err(failed)?, resumed: None },
            Opening::Install { snapshot, .. } => {
                let store = dir.load_snapshot(wal.identity.cluster, snapshot);
                let store = store.map_err(|error| error.in_snapshot(&file))?;
                Self { store, resumed: Some(snapshot) }
            }
        };
        recovery::check_consistency(wal, &keyspace.store).map_err(|mismatch| {
            ErrorKind::Mismatch.because(format!("{} and {path}: {mismatch}", dir.path(Area::Wal)))
        })?;
        Ok(keyspace)
    }
}

impl BackendError {
    /// Converts this into a startup error for the backend at `path`.
    #[must_use]
    pub fn in_backend(self, path: &str) -> StartError {
        match self {
            Self::Corrupt(cause) => ErrorKind::BackendCorrupt
                .because(format!("the backend in {path} is corrupted: {cause}")),
            Self::Io(cause) => {
                StartError::io(format!("cannot read the backend in {path}: {cause}"))
            }
        }
    }

    fn in_snapshot(self, file: &str) -> StartError {
        let (kind, cause) = match self {
            Self::Corrupt(cause) => (ErrorKind::BackendCorrupt, cause),
            Self::Io(cause) => (ErrorKind::Io, cause),
        };
        kind.because(format!("cannot install {file}: {cause}"))
    }
}
