//! Turns a fenced directory into a Quorate member's, once a log is chosen.
//!
//! A member that holds the chosen data starts as if it had received it as a snapshot. Any other
//! starts with an empty log, and the leader sends it a snapshot. Each step can be repeated after a crash.

use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_common::fs::{make_directory, sync_directory};
use quorate_core::migration::{Stage, Status};
use quorate_core::snap;
use quorate_core::startup::{Incarnation, Roster};
use quorate_core::types::NodeId;
use quorate_core::wal::{self, FileOp, Wal};

use crate::config::Config;
use crate::datadir::fence::Fence;
use crate::disk::Disk;
use crate::etcd::{database_of, numbered_files, wal_of};
use crate::member::threads::fresh;
use crate::startup::load::LAYOUT;

/// The subdirectory of `member/snap` and of the WAL directory that keeps etcd's files.
const ARCHIVE: &str = "etcd";

/// Installs the decision in `status`, and records that the migration is complete.
pub fn run(config: &Config, fence: &Fence, mut status: Status) -> Result<(), String> {
    let (root, snap) = (&config.data_dir, fence.snap());
    let wal = wal_of(root, config.wal_dir.as_deref());
    let failed = |error: io::Error| format!("cannot migrate {}: {error}", root.display());
    let chosen = status.decision().expect("the agreement has decided");
    archive(&database_of(root), &snap, &wal).map_err(failed)?;
    let (converted, snapshot) =
        (fence.converted(NodeId(chosen.owner)), snap.join(snap::file_name(chosen.base())));
    if converted.try_exists().map_err(failed)? {
        fs::rename(converted, &snapshot).map_err(failed)?;
    }
    fence.remove_converted().and_then(|()| sync_directory(&snap)).map_err(failed)?;
    let (mut new_wal, mut new_roster) = (Vec::new(), Vec::new());
    if snapshot.try_exists().map_err(failed)? {
        Wal::create_behind(status.identity(), LAYOUT, chosen.base(), &mut new_wal);
    } else {
        Wal::create_empty(status.identity(), LAYOUT, &mut new_wal);
        // It is already a member, so it need not wait for a quorum that may depend on its own vote.
        let mut roster = Roster::new(Incarnation(fresh()));
        roster.join();
        new_roster = roster.save();
    }
    if wal::owner(&Disk::new(&wal)).is_none() {
        execute(&wal, &new_wal)?;
    }
    execute(&root.join("member"), &new_roster)?;
    status.set_stage(Stage::Complete);
    fence.write(&status)?;
    let [snap, wal] = [snap, wal].map(|directory| directory.join(ARCHIVE));
    let (snap, wal) = (snap.display(), wal.display());
    tracing::info!("migrated from etcd; its files are stale, and you may delete {snap} and {wal}");
    Ok(())
}

/// Moves etcd's files aside, so that no script copies the stale database as a backup. The database
/// moves last: Quorate's snapshots have names like etcd's, and appear only after it is gone.
fn archive(database: &Path, snap: &Path, wal: &Path) -> io::Result<()> {
    if !database.try_exists()? {
        return Ok(());
    }
    for (directory, extension) in [(wal, "wal"), (snap, "snap")] {
        let files = numbered_files(directory, extension)?.into_iter().map(|(path, _)| path);
        move_aside(directory, files)?;
    }
    // etcd preallocates its next WAL segment under one of these names.
    move_aside(
        wal,
        ["0.tmp", "1.tmp"].map(|name| wal.join(name)).into_iter().filter(|it| it.exists()),
    )?;
    move_aside(snap, [database.to_owned()].into_iter())
}

fn move_aside(directory: &Path, files: impl Iterator<Item = PathBuf>) -> io::Result<()> {
    let archive = directory.join(ARCHIVE);
    make_directory(&archive)?;
    for file in files {
        fs::rename(&file, archive.join(file.file_name().unwrap_or_default()))?;
    }
    sync_directory(&archive).and_then(|()| sync_directory(directory))
}

fn execute(directory: &Path, operations: &[FileOp]) -> Result<(), String> {
    let mut disk = Disk::new(directory);
    operations.iter().try_for_each(|op| disk.execute(op)).map_err(|error| error.to_string())
}
