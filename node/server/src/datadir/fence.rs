//! The fence that keeps etcd from starting on a directory that is being migrated, or has been.
//!
//! ```text
//!   <data-dir>/proxy/   etcd 3.4 to 3.7 exit, changing nothing, if this exists beside member/
//!     README
//!     status            the core's `migration::Status` and its CRC-32C; absent until the log is offered
//!     returning         empty: `utl unfence --force` is moving files
//!   <data-dir>/member/snap/db/   replaces proxy/ once all members have migrated: etcd cannot open it
//!   <data-dir>/member/snap/converted-<member>   that member's etcd data, as a Quorate snapshot
//! ```

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use prost::Message;
use quorate_common::fs::{make_directory, remove_all_if_there, sync_directory};
use quorate_core::migration::Status;
use quorate_core::types::NodeId;

use crate::error::{Error, ErrorKind};

/// The name of the fence. etcd used it for the data of its v2 proxy.
pub(crate) const FENCE: &str = "proxy";
const STATUS: &str = "status";
const RETURNING: &str = "returning";
const CONVERTED: &str = "converted-";
const README: &str = "\
This directory keeps etcd from starting here, because Quorate is migrating or has migrated its data.
Do not delete it to start etcd: that can lose acknowledged writes or split the cluster.
`quorate utl unfence --data-dir DIR` removes it if that is safe.
";

/// The fence of a data directory, whether it exists or not.
#[derive(Clone, Debug)]
pub(crate) struct Fence {
    root: PathBuf,
}

impl Fence {
    pub(crate) fn of(root: &Path) -> Self {
        Self { root: root.to_owned() }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.root.join(FENCE)
    }

    pub(crate) fn exists(&self) -> bool {
        self.path().exists()
    }

    /// Whether the fence exists, and is not the data of a v2 proxy.
    pub(crate) fn is_own(&self) -> bool {
        self.path().is_dir() && !self.path().join("cluster").exists()
    }

    /// The directory of etcd's database and of the converted data.
    pub(crate) fn snap(&self) -> PathBuf {
        self.root.join("member/snap")
    }

    /// The file with the converted data of `owner`.
    pub(crate) fn converted(&self, owner: NodeId) -> PathBuf {
        self.snap().join(format!("{CONVERTED}{owner}"))
    }

    /// Creates the fence durably.
    pub(crate) fn raise(&self) -> Result<(), Error> {
        let raised = make_directory(&self.path())
            .and_then(|()| fs::write(self.path().join("README"), README))
            .and_then(|()| sync_directory(&self.root));
        raised.map_err(|error| Error::file("create", &self.path(), error))
    }

    /// Returns `None` until the member has offered its log or learned the decision.
    pub(crate) fn read(&self) -> Result<Option<Status>, Error> {
        let path = self.path().join(STATUS);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if is_absent(&error) => return Ok(None),
            // This is the first read of the directory, and the file usually does not exist.
            Err(error) if fs::read_dir(&self.root).is_err() => {
                return Err(super::disk_error("read the data directory", &self.root, error));
            }
            Err(error) => {
                return Err(Error::file("read", &path, error));
            }
        };
        let intact = |(body, sum): &(&[u8], &[u8; 4])| crc32c::crc32c(body).to_be_bytes() == **sum;
        let body = bytes.split_last_chunk().filter(intact);
        let status = body.and_then(|(body, _)| Status::decode(body).ok());
        status.map(Some).ok_or_else(|| {
            ErrorKind::Storage.with(format!(
                "{} is corrupted; if all members have migrated, delete {}; otherwise replace this \
                 member",
                path.display(),
                self.path().display()
            ))
        })
    }

    /// Replaces the status atomically and durably, and creates the fence if it is missing.
    pub(crate) fn write(&self, status: &Status) -> Result<(), Error> {
        if !self.exists() {
            self.raise()?;
        }
        let path = self.path().join(STATUS);
        let (draft, mut bytes) = (path.with_extension("draft"), status.encode_to_vec());
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
        let written = File::create(&draft)
            .and_then(|mut file| file.write_all(&bytes).and_then(|()| file.sync_all()))
            .and_then(|()| fs::rename(&draft, &path))
            .and_then(|()| sync_directory(&self.path()));
        written.map_err(|error| Error::file("write", &path, error))
    }

    /// Deletes all converted data, including incomplete files.
    pub(crate) fn remove_converted(&self) -> io::Result<()> {
        if !self.snap().try_exists()? {
            return Ok(());
        }
        for file in fs::read_dir(self.snap())? {
            let file = file?;
            if file.file_name().to_string_lossy().starts_with(CONVERTED) {
                fs::remove_file(file.path())?;
            }
        }
        Ok(())
    }

    /// Keeps both servers from starting until the fence is removed.
    pub(crate) fn begin_return(&self) -> Result<(), Error> {
        self.raise()?;
        let path = self.path().join(RETURNING);
        let created = fs::write(&path, "").and_then(|()| sync_directory(&self.path()));
        created.map_err(|error| Error::file("create", &path, error))
    }

    pub(crate) fn is_returning(&self) -> bool {
        self.path().join(RETURNING).exists()
    }

    /// Replaces the fence with a directory in place of etcd's database.
    pub(crate) fn seal(&self) -> Result<(), Error> {
        let path = self.snap().join("db");
        // If a stray file has that name, etcd still fails on Quorate's WAL.
        if !path.is_file() {
            let made = make_directory(&path).and_then(|()| fs::write(path.join("README"), README));
            made.map_err(|error| Error::file("create", &path, error))?;
        }
        self.remove()
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.snap().join("db").is_dir()
    }

    /// Deletes the fence and the converted data, whatever the status is.
    pub(crate) fn remove(&self) -> Result<(), Error> {
        let removed = self
            .remove_converted()
            .and_then(|()| remove_all_if_there(&self.path()))
            .and_then(|()| sync_directory(&self.root));
        removed.map_err(|error| Error::file("remove", &self.path(), error))
    }
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}
