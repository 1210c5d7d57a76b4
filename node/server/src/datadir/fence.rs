//! The fence that keeps etcd from starting on a directory that is being migrated, or has been.
//!
//! ```text
//!   <data-dir>/proxy/   etcd 3.4 to 3.7 exit, changing nothing, if this exists beside member/
//!     README
//!     status            the core's `migration::Status` and its CRC-32C; absent until the log is offered
//!   <data-dir>/member/snap/converted-<member>   that member's etcd data, as a Quorate snapshot
//! ```

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use prost::Message;
use quorate_common::fs::{make_directory, remove_all_if_there, sync_directory};
use quorate_core::migration::{Stage, Status};
use quorate_core::types::NodeId;

/// The name of the fence. etcd used it for the data of its v2 proxy.
pub const FENCE: &str = "proxy";
const STATUS: &str = "status";
const CONVERTED: &str = "converted-";
const README: &str = "\
This directory keeps etcd from starting here, because Quorate is migrating or has migrated its data.
Do not delete it to start etcd: that can lose acknowledged writes or split the cluster.
`quorate utl unfence --data-dir DIR` removes it if that is safe.
";

/// The fence of a data directory, whether it exists or not.
#[derive(Clone, Debug)]
pub struct Fence {
    root: PathBuf,
}

impl Fence {
    pub fn of(root: &Path) -> Self {
        Self { root: root.to_owned() }
    }

    pub fn path(&self) -> PathBuf {
        self.root.join(FENCE)
    }

    pub fn exists(&self) -> bool {
        self.path().exists()
    }

    /// The directory of etcd's database and of the converted data.
    pub fn snap(&self) -> PathBuf {
        self.root.join("member/snap")
    }

    /// The file with the converted data of `owner`.
    pub fn converted(&self, owner: NodeId) -> PathBuf {
        self.snap().join(format!("{CONVERTED}{owner}"))
    }

    /// Creates the fence durably.
    pub fn raise(&self) -> Result<(), String> {
        let raised = make_directory(&self.path())
            .and_then(|()| fs::write(self.path().join("README"), README))
            .and_then(|()| sync_directory(&self.root));
        raised.map_err(|error| format!("cannot create {}: {error}", self.path().display()))
    }

    /// Returns `None` until the member has offered its log or learned the decision.
    pub fn read(&self) -> Result<Option<Status>, String> {
        let path = self.path().join(STATUS);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if is_absent(&error) => return Ok(None),
            Err(error) => return Err(format!("cannot read {}: {error}", path.display())),
        };
        let intact = |(body, sum): &(&[u8], &[u8; 4])| crc32c::crc32c(body).to_be_bytes() == **sum;
        let body = bytes.split_last_chunk().filter(intact);
        let status = body.and_then(|(body, _)| Status::decode(body).ok());
        status.map(Some).ok_or_else(|| {
            format!(
                "{} is corrupted; if all members have migrated, delete {}; otherwise replace this \
                 member",
                path.display(),
                self.path().display()
            )
        })
    }

    /// Replaces the status atomically and durably.
    pub fn write(&self, status: &Status) -> Result<(), String> {
        let path = self.path().join(STATUS);
        let (draft, mut bytes) = (path.with_extension("draft"), status.encode_to_vec());
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
        let written = File::create(&draft)
            .and_then(|mut file| file.write_all(&bytes).and_then(|()| file.sync_all()))
            .and_then(|()| fs::rename(&draft, &path))
            .and_then(|()| sync_directory(&self.path()));
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))
    }

    /// Deletes all converted data, including incomplete files.
    pub fn remove_converted(&self) -> io::Result<()> {
        for file in fs::read_dir(self.snap())? {
            let file = file?;
            if file.file_name().to_string_lossy().starts_with(CONVERTED) {
                fs::remove_file(file.path())?;
            }
        }
        Ok(())
    }

    /// Deletes the fence and the converted data, whatever the status is.
    pub fn remove(&self) -> Result<(), String> {
        let removed = self
            .remove_converted()
            .and_then(|()| remove_all_if_there(&self.path()))
            .and_then(|()| sync_directory(&self.root));
        removed.map_err(|error| format!("cannot remove {}: {error}", self.path().display()))
    }
}

/// Lets etcd start on a data directory again, unless its member has offered its log.
pub fn unfence(root: &Path) -> Result<(), String> {
    let (fence, shown) = (Fence::of(root), root.display());
    let _lock = super::lock_directory(root, "--data-dir").map_err(|error| error.to_string())?;
    match fence.read()?.map(|status| status.stage()) {
        None | Some(Stage::Fenced) if fence.exists() => fence.remove(),
        None | Some(Stage::Fenced) => Err(format!("{shown} is not fenced")),
        Some(Stage::Offered) => Err(format!(
            "{shown} cannot return to etcd: a quorum was fenced, and the other members may rely on \
             this member's log; start it with Quorate to finish the migration"
        )),
        Some(Stage::Decided | Stage::Complete) => Err(format!(
            "{shown} has migrated, and etcd's files are stale; to return to etcd, stop all members, \
             run `quorate utl snapshot save`, and restore that backup with etcdutl"
        )),
    }
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}
