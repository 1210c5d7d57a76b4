//! `quorate utl unfence`: lets etcd start on a data directory again.

use std::path::{Path, PathBuf};

use quorate_core::migration::Stage;
use quorate_core::wal;

use super::archive::Archive;
use super::rehearsal::remove_scratch;
use crate::datadir::fence::Fence;
use crate::datadir::foreign::is_ours;
use crate::datadir::{lock_directory, lock_member};
use crate::disk::Disk;
use crate::etcd::{self, Position, numbered_files, wal_path};

/// What `--force` risks.
pub const FORCE_WARNING: &str = "all Quorate members of this cluster must be stopped before etcd \
     starts, and all writes that they accepted after the migration are lost";

/// How the fence was lifted.
#[derive(Debug)]
pub enum Unfenced {
    /// Nothing is lost.
    Safely,
    /// The fence was lifted by force.
    Forced,
    /// etcd's files were also put back. Quorate's are now in this data and WAL directory.
    RolledBack([PathBuf; 2]),
}

/// Lifts the fence if no peer can rely on the log in this directory, or with `force`.
pub fn unfence(root: &Path, wal: Option<&Path>, force: bool) -> Result<Unfenced, String> {
    let (fence, archive) = (Fence::of(root), Archive::of(root, wal));
    let locks = lock_directory(root, "--data-dir").and_then(|it| Ok((it, lock_member(root)?)));
    let _locks = locks.map_err(|error| error.to_string())?;
    let is_restored = is_freshly_restored(root, wal);
    let wal_dir = wal_path(root, wal);
    if etcd::is_data_dir(root)? && wal::owner(&Disk::new(&wal_dir)).is_some() {
        return Err(format!(
            "{} has etcd's database, but {} still has Quorate's WAL: replace the files there with \
             the WAL that belongs to that database",
            root.display(),
            wal_dir.display()
        ));
    }
    // The fence of a finished migration is inside member/, so the restore has replaced it.
    if !fence.exists() && !archive.has_database() && !fence.is_sealed() && !is_restored {
        return Err(format!("{} is not fenced", root.display()));
    }
    let unfenced = match objection(root, &fence).filter(|_| !is_restored) {
        None => Unfenced::Safely,
        Some(_) if force => roll_back(root, wal, &fence, &archive)?,
        Some(objection) => {
            let hint = if has_wal(&wal_dir) || is_ours(&root.join("member")) {
                ""
            } else {
                " If the restored WAL is outside member/, pass --wal-dir."
            };
            return Err(format!(
                "{objection}. To return to etcd with all writes, stop all members, run `quorate utl \
                 snapshot save`, restore that backup with etcdutl into new directories, move them in \
                 place of member/ and any WAL directory, and repeat this command.{hint} Or use --force: {FORCE_WARNING}"
            ));
        }
    };
    remove_scratch(root, wal);
    fence.remove().map(|()| unfenced).map_err(|error| error.to_string())
}

/// Whether etcd's tools have restored `member/`, and neither etcd nor a migration has run on it.
pub(crate) fn is_freshly_restored(root: &Path, wal: Option<&Path>) -> bool {
    let [archive, _] = Archive::of(root, wal).etcd();
    etcd::is_data_dir(root) == Ok(true)
        && !archive.exists()
        && Position::read(root, wal).is_ok_and(|position| {
            position.is_restored && !Fence::of(root).converted(position.owner.member).exists()
        })
}

fn objection(root: &Path, fence: &Fence) -> Option<String> {
    let has_migrated = is_ours(&root.join("member")) || fence.is_returning();
    let shown = root.display();
    match fence.read().map(|status| status.map_or(Stage::Fenced, |status| status.stage())) {
        Ok(Stage::Fenced) if !has_migrated => None,
        Ok(Stage::Offered) => Some(format!(
            "{shown} cannot return to etcd: a quorum was fenced, and the other members may rely on \
             this member's log; start it with Quorate to finish the migration"
        )),
        Ok(Stage::Fenced | Stage::Decided | Stage::Complete) => {
            Some(format!("{shown} has migrated, and etcd's files are stale"))
        }
        Err(_) => Some(format!("{shown} may have migrated, because its status is unreadable")),
    }
}

fn roll_back(
    root: &Path,
    wal: Option<&Path>,
    fence: &Fence,
    archive: &Archive,
) -> Result<Unfenced, String> {
    let (shown, [old_snap, old_wal]) = (root.display(), archive.etcd());
    let is_archived = archive.has_database();
    let missing = |what: &str, directory: &Path, remedy: &str| {
        Err(format!(
            "etcd's {what} is not in {}; nothing was changed. {remedy}, or run `quorate utl \
             snapshot save` and restore that backup with etcdutl",
            directory.display()
        ))
    };
    if !is_archived && is_ours(&root.join("member")) {
        return missing("database", &old_snap, "Put it back");
    }
    // The WAL returns after the database. Until then, a WAL outside the archive is a stale one.
    if old_snap.exists() && !archive.has_wal() && (is_archived || !has_wal(&wal_path(root, wal))) {
        return missing("WAL", &old_wal, "Pass the member's --wal-dir");
    }
    let earlier = archive.quorate().into_iter().find(|path| path.exists());
    if let Some(earlier) = earlier.filter(|_| is_archived && !fence.is_returning()) {
        let earlier = earlier.display();
        return Err(format!("{earlier} is left from an earlier return to etcd: move or delete it"));
    }
    fence.begin_return().map_err(|error| error.to_string())?;
    archive.restore().map_err(|error| format!("cannot return {shown} to etcd: {error}"))?;
    Ok(if is_archived { Unfenced::RolledBack(archive.quorate()) } else { Unfenced::Forced })
}

fn has_wal(directory: &Path) -> bool {
    numbered_files(directory, "wal").is_ok_and(|files| !files.is_empty())
}
