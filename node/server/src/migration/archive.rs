//! Moves etcd's files out of Quorate's way, and back. Both can be repeated after a crash.
//!
//! ```text
//!   member/snap/etcd/, <wal>/etcd/       etcd's files after a migration
//!   member/quorate/, <wal>/quorate/      Quorate's files after a forced return to etcd
//! ```
//! Files stay on their file system, because the WAL directory may be a mount point.

use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_common::fs::{make_directory, sync_directory};

use crate::datadir::quarantine::QUARANTINE;
use crate::etcd::{numbered_files, wal_path};

const ETCD: &str = "etcd";
const QUORATE: &str = "quorate";
const DATABASE: &str = "db";

/// The directories of one member.
pub(crate) struct Archive {
    member: PathBuf,
    snap: PathBuf,
    wal: PathBuf,
}

impl Archive {
    pub(crate) fn of(root: &Path, wal: Option<&Path>) -> Self {
        Self {
            member: root.join("member"),
            snap: root.join("member/snap"),
            wal: wal_path(root, wal),
        }
    }

    /// Returns the directories of etcd's archived database and WAL.
    pub(crate) fn etcd(&self) -> [PathBuf; 2] {
        [self.snap.join(ETCD), self.wal.join(ETCD)]
    }

    /// Returns the `--data-dir` and `--wal-dir` of Quorate's files after [`Self::restore`].
    pub(crate) fn quorate(&self) -> [PathBuf; 2] {
        [self.member.join(QUORATE), self.wal.join(QUORATE)]
    }

    /// Whether etcd's database is in the archive.
    pub(crate) fn has_database(&self) -> bool {
        self.snap.join(ETCD).join(DATABASE).symlink_metadata().is_ok()
    }

    /// Whether etcd's WAL is in the archive.
    pub(crate) fn has_wal(&self) -> bool {
        numbered_files(&self.wal.join(ETCD), "wal").is_ok_and(|files| !files.is_empty())
    }

    /// Moves etcd's files aside, so that no script copies the stale database as a backup. The database
    /// moves last: Quorate's files have names like etcd's, and appear only after it is gone.
    pub(crate) fn store(&self) -> io::Result<()> {
        if !self.snap.join(DATABASE).try_exists()? {
            return Ok(());
        }
        let [snap, wal] = self.etcd();
        // An interrupted attempt has created `snap`, without the database. Anything else is left
        // from an earlier migration, and must not mix with these files.
        if !snap.exists() || self.has_database() {
            rename_old(&wal).and_then(|()| rename_old(&snap))?;
        }
        move_files(&self.snap, &snap, is_numbered)?;
        move_files(&self.wal, &wal, is_wal_file)?;
        move_files(&self.snap, &snap, |name| name == DATABASE)
    }

    /// Moves Quorate's files aside, and etcd's back. The database is the first to return, so while it
    /// is in the archive, all files outside are Quorate's.
    pub(crate) fn restore(&self) -> io::Result<()> {
        let [snap, wal] = self.etcd();
        if self.has_database() {
            let [data, own_wal] = self.quorate();
            move_files(&self.member, &data.join("member"), is_member_file)?;
            let is_own = |name: &str| is_numbered(name) || name == DATABASE;
            move_files(&self.snap, &data.join("member/snap"), is_own)?;
            move_files(&self.wal, &own_wal, is_wal_file)?;
            move_files(&snap, &self.snap, |name| name == DATABASE)?;
        }
        for (archive, directory) in [(&wal, &self.wal), (&snap, &self.snap)] {
            // If member/ was replaced, the archive in an external WAL directory is not its own.
            if snap.exists() && archive.exists() {
                move_files(archive, directory, |name| !directory.join(name).exists())?;
                let _ = fs::remove_dir(archive); // It stays if the operator has copied files back.
            }
        }
        Ok(())
    }
}

/// Segments and snapshots of either server, including broken, partial and copied ones.
fn is_numbered(name: &str) -> bool {
    name.get(..16).is_some_and(|digits| u64::from_str_radix(digits, 16).is_ok())
}

/// Whatever either server creates or interprets in a WAL directory. Other files are the operator's.
fn is_wal_file(name: &str) -> bool {
    is_numbered(name)
        || name.contains(".wal")
        || name.starts_with("cluster-")
        || ["0.tmp", "1.tmp", "clearing"].contains(&name)
}

/// What Quorate keeps directly in `member/`, apart from its lock.
fn is_member_file(name: &str) -> bool {
    ["store", QUARANTINE, quorate_core::startup::FILE, "forced", "no-quota"].contains(&name)
        || ["cluster-", "cut-off-"].iter().any(|prefix| name.starts_with(prefix))
}

fn rename_old(archive: &Path) -> io::Result<()> {
    let mut names = (1..u32::MAX).map(|number| archive.with_extension(number.to_string()));
    let free = names.find(|name| !name.exists());
    let Some(free) = free.filter(|_| archive.is_dir()) else { return Ok(()) };
    fs::rename(archive, free).and_then(|()| archive.parent().map_or(Ok(()), sync_directory))
}

fn move_files(from: &Path, to: &Path, is_moved: impl Fn(&str) -> bool) -> io::Result<()> {
    let moved = || {
        make_directory(to)?;
        for file in fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()? {
            if is_moved(&file.file_name().to_string_lossy()) {
                fs::rename(file.path(), to.join(file.file_name()))?;
            }
        }
        sync_directory(to).and_then(|()| sync_directory(from))
    };
    moved().map_err(|error| {
        io::Error::new(error.kind(), format!("cannot move files to {}: {error}", to.display()))
    })
}
