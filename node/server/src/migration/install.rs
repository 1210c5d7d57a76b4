//! Turns a fenced directory into a Quorate member's, once a log is chosen.
//!
//! A member that holds the chosen data starts as if it had received it as a snapshot. Any other
//! starts with an empty log, and the leader sends it a snapshot. Each step can be repeated after a crash.

use std::path::Path;
use std::{fs, io};

use quorate_common::fs::{make_directory, sync_directory};
use quorate_core::migration::{Log, Stage, Status};
use quorate_core::snap;
use quorate_core::startup::{Incarnation, Roster};
use quorate_core::types::NodeId;
use quorate_core::wal::{self, FileOp, Wal};

use super::archive::Archive;
use crate::config::Config;
use crate::datadir::fence::Fence;
use crate::disk::Disk;
use crate::error::{Error, ErrorKind};
use crate::etcd::wal_path;
use crate::member::threads::random_id;

/// Installs the decision in `status`, and records that the migration is complete.
pub(crate) fn run(config: &Config, fence: &Fence, mut status: Status) -> Result<(), Error> {
    let (root, snap, store) =
        (&config.data_dir, fence.snap(), config.data_dir.join("member/store"));
    let wal = wal_path(root, config.wal_dir.as_deref());
    let failed = |error: io::Error| Error::file("migrate", root, error);
    let chosen = status.decision().expect("the agreement has decided");
    let Log { term, index, owner, .. } = *chosen;
    tracing::info!(term, index, "continuing from the etcd log of member {}", NodeId(owner));
    if status.log.index > index || status.log.term > term {
        tracing::warn!(
            "this member's etcd log continues to term {}, index {}. Those entries are not known to \
             be committed, and are dropped; if a member migrated from an outdated copy of its \
             directory, they may be acknowledged writes, so keep etcd's files",
            status.log.term,
            status.log.index
        );
    }
    let archive = Archive::of(root, Some(&wal));
    archive.store().map_err(failed)?;
    let (converted, snapshot) =
        (fence.converted(NodeId(owner)), snap.join(snap::file_name(chosen.base())));
    // A copy of this member may have offered another log under the same ID.
    let is_other_log = owner == status.log.owner && *chosen != status.log;
    if !is_other_log && converted.try_exists().map_err(failed)? {
        fs::rename(converted, &snapshot).map_err(failed)?;
    }
    fence.remove_converted().and_then(|()| sync_directory(&snap)).map_err(failed)?;
    let (mut new_wal, mut new_roster) = (Vec::new(), Vec::new());
    if snapshot.try_exists().map_err(failed)? {
        Wal::create_behind(status.identity(), chosen.base(), &mut new_wal);
    } else {
        Wal::create_empty(status.identity(), &mut new_wal);
        // It is already a member, so it need not wait for a quorum that may depend on its own vote.
        let mut roster = Roster::new(Incarnation(random_id()));
        roster.join();
        new_roster = roster.save();
    }
    if wal::owner(&Disk::new(&wal)).is_none() {
        execute(&wal, &new_wal)?;
    }
    execute(&root.join("member"), &new_roster)?;
    // It marks the directory as Quorate's, even if member/wal has segments from before --wal-dir.
    make_directory(&store).map_err(|error| Error::file("create", &store, error))?;
    status.set_stage(Stage::Complete);
    fence.write(&status)?;
    let [snap, wal] = archive.etcd();
    let (snap, wal) = (snap.display(), wal.display());
    tracing::info!("migrated from etcd; its files are stale, and you may delete {snap} and {wal}");
    Ok(())
}

fn execute(directory: &Path, operations: &[FileOp]) -> Result<(), Error> {
    let mut disk = Disk::new(directory);
    operations
        .iter()
        .try_for_each(|op| disk.execute(op))
        .map_err(|error| ErrorKind::Storage.with_cause(error))
}
