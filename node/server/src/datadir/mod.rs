//! The data directory: its layout, and a lock so that only one process uses it.
//!
//! ```text
//!   <data-dir>/member/        mode 0700
//!     cluster-<id>-<number>   empty: names the cluster; also in the WAL directory
//!     identity                the IDs of this directory and of the peers' directories
//!     generations             what this member has created under --backup-url
//!     backup-state            its crashes, and the ID of its report in that archive
//!     backup-backlog/         the segments that wait for their upload
//!     backup-missing          empty: that archive lacks a generation
//!     running                 the times of recent crashes; a graceful shutdown removes it
//!     lock                    held exclusively while the process lives
//!     forced, cut-off-ID      empty: see the core's `startup/markers.rs`
//!     no-quota                empty: likewise
//!     wal/                    the WAL, unless --wal-dir is set
//!     store/                  the backend (fjall), which lags the WAL
//!     store.corrupted/        only during a repair: see `quarantine.rs`
//!     snap/                   received snapshots
//!   <data-dir>/proxy/         only during a migration from etcd: see `fence.rs`
//! ```

pub(crate) mod fence;
pub(crate) mod foreign;
pub(crate) mod identity;
pub(crate) mod paths;
pub(crate) mod quarantine;
pub(crate) mod rejection;
pub(crate) mod running;

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use quorate_common::fs::make_directory;
use quorate_core::migration::{Stage, Status};

use self::fence::Fence;
use self::foreign::reject_foreign;
use crate::backend::space::measure;
use crate::backend::{remove_tables, remove_unlisted};
use crate::error::{Classify, Error, ErrorKind};

const LOCK: &str = "lock";
/// A freshly formatted ext4 disk contains this directory.
pub(crate) const LOST_AND_FOUND: &str = "lost+found";
/// The name of `member/` until it is complete.
pub const DRAFT: &str = "member.new";
/// The remedy for an I/O error during startup.
pub(crate) const CHECK_DISK: &str =
    "check the owner and permissions of that path and the free disk space, and start again";
/// Free bytes that are enough for everything a startup writes before it opens the backend.
const STARTUP_SPACE: u64 = 64 << 20;

/// A data directory that this process has locked.
#[derive(Debug)]
pub struct DataDir {
    root: PathBuf,
    member: PathBuf,
    wal: PathBuf,
    created: CreatedDirs,
    migration: Option<Status>,
    /// The operating system releases these when the process exits.
    locks: Vec<File>,
}

impl DataDir {
    /// Creates any missing directories and takes the lock. `wal` overrides the WAL's location.
    pub fn open(root: &Path, wal: Option<&Path>) -> Result<Self, Error> {
        reject_foreign(root)?;
        let migration = Fence::of(root).read().or_kind(ErrorKind::Startup)?;
        let member = root.join("member");
        let created_root = !root.exists();
        for directory in
            [root.to_owned(), member.clone()].iter().chain(wal.map(Path::to_owned).iter())
        {
            make_directory(directory)
                .map_err(|error| disk_error("create the directory", directory, error))?;
        }
        check_mode(root);
        let mut locks = vec![lock(&member.join(LOCK))?];
        // Another member may be configured with the same WAL directory.
        locks.extend(wal.map(|wal| lock_directory(wal, "--wal-dir")).transpose()?);
        let wal = wal.map_or_else(|| member.join("wal"), Path::to_owned);
        // Check only after locking, because another process could write here until then.
        let was_empty = is_empty(&member) && (!wal.exists() || is_empty(&wal));
        let created =
            CreatedDirs { root: root.to_owned(), wal: wal.clone(), created_root, was_empty };
        for directory in [&wal, &member.join("store"), &member.join("snap")] {
            make_directory(directory).map_err(|error| disk_error("create", directory, error))?;
        }
        let data = Self { root: root.to_owned(), member, wal, created, migration, locks };
        if measure(&data.store()).free < STARTUP_SPACE {
            // A failed merge may have filled the disk. Reading the backend reports any corruption.
            let _ = remove_unlisted(&data.store());
        }
        Ok(data)
    }

    /// Opens a stopped member's directory for reading, and creates nothing. Shared locks keep the
    /// member from starting meanwhile.
    pub fn open_read_only(root: &Path, wal: Option<&Path>) -> Result<Self, Error> {
        if Fence::of(root).read().is_ok_and(|it| it.is_some_and(|it| it.stage() == Stage::Decided))
        {
            return Err(ErrorKind::Startup.with(format!(
                "the migration of {} from etcd was interrupted: start the member to finish it",
                root.display()
            )));
        }
        reject_foreign(root)?;
        let member = root.join("member");
        let mut locks = Vec::from_iter(lock_member(root)?);
        if let Some(wal) = wal {
            locks.extend(lock_shared(wal, wal, "--wal-dir")?);
        }
        let (root, wal) = (root.to_owned(), wal.map_or_else(|| member.join("wal"), Path::to_owned));
        let created = CreatedDirs {
            root: root.clone(),
            wal: wal.clone(),
            created_root: false,
            was_empty: false,
        };
        Ok(Self { root, member, wal, created, migration: None, locks })
    }

    /// Returns what this startup created.
    pub fn created(&self) -> &CreatedDirs {
        &self.created
    }

    /// Returns the migration status, if this directory belonged to an etcd member.
    pub fn migration(&self) -> Option<&Status> {
        self.migration.as_ref()
    }

    /// Returns the path as it was configured.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the `member/` directory.
    pub fn member(&self) -> &Path {
        &self.member
    }

    /// Returns the WAL directory.
    pub fn wal(&self) -> PathBuf {
        self.wal.clone()
    }

    /// Returns the directory of received snapshots.
    pub fn snap(&self) -> PathBuf {
        self.member.join("snap")
    }

    /// Returns the backend directory.
    pub fn store(&self) -> PathBuf {
        self.member.join("store")
    }
}

/// The directories that a startup created. A rejected startup removes them, so that the correct
/// data can be moved there and a retry fails for the same reason.
#[derive(Clone, Debug)]
pub struct CreatedDirs {
    root: PathBuf,
    wal: PathBuf,
    /// Whether the data directory itself is new.
    created_root: bool,
    /// Whether it contained no files.
    was_empty: bool,
}

impl CreatedDirs {
    /// Removes what was created.
    pub fn undo(&self) {
        if let Err(error) = self.remove() {
            let root = self.root.display();
            tracing::warn!("cannot remove the unused new data directory {root}: {error}");
        }
    }

    /// Removes the files in a crash-safe order, so that the next startup treats any remainder as a
    /// new directory: a WAL needs no backend, and a backend without tables is empty.
    fn remove(&self) -> io::Result<()> {
        if !self.was_empty {
            return Ok(());
        }
        let member = self.root.join("member");
        remove_tables(&member.join("store"))?;
        let directories = [member.join("store"), member.join("snap"), self.wal.clone(), member];
        for directory in directories {
            let mut files = list(&directory)?;
            files.sort_unstable();
            // Remove the newest segment first, so that the WAL never has a gap.
            files.iter().rev().filter(|path| !path.is_dir()).try_for_each(fs::remove_file)?;
            // This fails for a mount point, which may stay.
            let _ = fs::remove_dir(directory);
        }
        if !self.created_root {
            return Ok(());
        }
        // Generated certificates.
        if self.root.join("fixtures").exists() {
            fs::remove_dir_all(self.root.join("fixtures"))?;
        }
        fs::remove_dir(&self.root)
    }
}

fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
}

impl Drop for DataDir {
    /// Unlocks explicitly, because a child process being spawned briefly holds copies of the
    /// descriptors.
    fn drop(&mut self) {
        for lock in &self.locks {
            // On failure, closing the last copy releases the lock.
            let _ = lock.unlock();
        }
    }
}

/// Whether a directory tree contains no files except the lock. Skips `lost+found`, which only root
/// may read. Any other unreadable directory is assumed to contain files.
fn is_empty(directory: &Path) -> bool {
    let Ok(paths) = list(directory) else { return false };
    let mut paths = paths.iter().filter(|path| !path.ends_with(LOST_AND_FOUND));
    paths.all(|path| if path.is_dir() { is_empty(path) } else { path.ends_with(LOCK) })
}

/// Warns if other users can access the data. Like etcd, does not change the mode.
fn check_mode(root: &Path) {
    let mode = root.metadata().map_or(0, |metadata| metadata.permissions().mode() & 0o777);
    if mode & 0o077 != 0 {
        let root = root.display();
        tracing::warn!(
            "data directory {root} is accessible to other users (mode {mode:o}): restrict it \
             with chmod 700"
        );
    }
}

fn lock(path: &Path) -> Result<File, Error> {
    let open = OpenOptions::new().create(true).truncate(false).write(true).open(path);
    let file = open.map_err(|error| disk_error("open", path, error))?;
    let root = path.parent().and_then(Path::parent).unwrap_or(path);
    file.try_lock().map(|()| file).map_err(|error| lock_error(error, root, "--data-dir"))
}

/// Locks the directory itself, so that the WAL directory needs no extra file.
pub(crate) fn lock_directory(path: &Path, flag: &str) -> Result<File, Error> {
    let file = File::open(path);
    let file = file.map_err(|error| disk_error("open", path, error))?;
    file.try_lock().map(|()| file).map_err(|error| lock_error(error, path, flag))
}

/// Keeps a member from starting in `root`, and fails if one is running.
pub(crate) fn lock_member(root: &Path) -> Result<Option<File>, Error> {
    lock_shared(&root.join("member").join(LOCK), root, "--data-dir")
}

/// Returns `None` if the file does not exist, in which case no member holds it.
fn lock_shared(path: &Path, directory: &Path, flag: &str) -> Result<Option<File>, Error> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file.map_err(|error| Error::file("open", path, error))?,
    };
    file.try_lock_shared().map(|()| Some(file)).map_err(|error| lock_error(error, directory, flag))
}

fn disk_error(action: &str, path: &Path, error: io::Error) -> Error {
    Error::file(action, path, error).map_message(|message| format!("{message}; {CHECK_DISK}"))
}

fn lock_error(error: TryLockError, directory: &Path, flag: &str) -> Error {
    let directory = directory.display();
    match error {
        TryLockError::WouldBlock => ErrorKind::DataDirLocked.with(format!(
            "data directory {directory} is in use by another process; stop it, or give this member a \
             {flag} of its own")),
        TryLockError::Error(error) => {
            ErrorKind::Storage.wrap(format!("cannot lock {directory}"), error)
        }
    }
}
