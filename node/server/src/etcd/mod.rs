//! Reads the data directory of an etcd member, and changes none of its files.
//!
//! ```text
//!   member/snap/db    the state up to some entry   --Store::restore--> Store
//!   member/wal/       the entries after it         --replay/---------> Store
//! ```
//! All entries are applied, including those after the recorded commit index, which may be committed.

mod backend;
mod blocked;
mod database;
mod members;
mod position;
mod release;
mod replay;
mod requests;
mod v2;
mod wal;

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use quorate_core::store::{Restoration, Store};
use quorate_core::types::{LogId, Seconds, Ticks};
use quorate_core::wal::Identity;

use self::backend::{Backend, read_backend};
use self::blocked::Blocked;
use self::database::DatabaseFile;
use self::replay::Replay;
use self::wal::Log;
use crate::datadir::foreign::belongs_to_etcd;

pub use self::members::{Member, Members, Membership};
pub(crate) use self::position::Position;
pub(crate) use self::wal::numbered_files;

/// etcd's default `--election-timeout`.
const DEFAULT_ELECTION: Ticks = Ticks::from_millis(1000);

/// The contents of an etcd data directory.
pub struct Etcd {
    /// All keys, users and leases.
    pub store: Store,
    /// The last entry of its log.
    pub last: LogId,
    /// The member that owns the directory.
    pub owner: Option<Identity>,
    /// The members of its cluster. A backup does not need them, so an error is left to the caller.
    pub members: Result<Membership, String>,
    /// Whether it may have v2 keys. They are not in `store`.
    pub has_v2_keys: bool,
}

/// Returns the path of etcd's database.
pub(crate) fn database_path(data: &Path) -> PathBuf {
    data.join("member/snap/db")
}

/// Returns the WAL directory, given `--data-dir` and `--wal-dir`.
pub(crate) fn wal_path(data: &Path, wal: Option<&Path>) -> PathBuf {
    wal.map_or_else(|| data.join("member/wal"), Path::to_owned)
}

/// Whether this is the data directory of an etcd. Fails if it cannot be inspected.
pub fn is_data_dir(data: &Path) -> Result<bool, String> {
    let database = database_path(data);
    let exists = database.try_exists().map_err(|error| format!("{}: {error}", database.display()));
    Ok(exists? && belongs_to_etcd(&data.join("member")))
}

/// Reads the directory of a stopped etcd. `wal` is the WAL directory, if that is elsewhere.
pub fn read(data: &Path, wal: Option<&Path>) -> Result<Etcd, String> {
    let _lock = lock(data)?;
    convert(data, wal, DEFAULT_ELECTION)?.map_err(|blocked| {
        format!(
            "{blocked}; if etcd cannot reach a quorum, stop all members and do so on a copy of \
             this member's files, adding --force-new-cluster, which discards the entries that \
             this member does not know to be committed"
        )
    })
}

/// Reads a directory without locking it. If etcd is running, a compaction can make this fail.
/// `election` is etcd's election timeout, which sets the minimum TTL of a lease.
pub(crate) fn read_unlocked(
    data: &Path,
    wal: Option<&Path>,
    election: Ticks,
) -> Result<Etcd, String> {
    convert(data, wal, election)?.map_err(|blocked| blocked.to_string())
}

/// The outer error is about the files, and the inner one about an entry.
fn convert(
    data: &Path,
    wal: Option<&Path>,
    election: Ticks,
) -> Result<Result<Etcd, Blocked>, String> {
    let path = database_path(data);
    let in_database = |reason: &dyn std::fmt::Display| format!("{}: {reason}", path.display());
    let file = DatabaseFile::open(&path).map_err(|reason| in_database(&reason))?;
    let database = file.pin().map_err(|reason| in_database(&reason))?;
    let backend = read_backend(&database).map_err(|reason| in_database(&reason))?;
    let wal = wal_path(data, wal);
    let in_wal = |error| format!("{}: {error}", wal.display());
    let log = Log::read(&wal).map_err(in_wal)?;
    if log.is_torn {
        let (wal, last) = (wal.display(), log.last());
        tracing::warn!("dropping a torn write after entry {last} in {wal}, as etcd would");
    }
    let entries = log.after(backend.applied).map_err(in_wal)?;
    let store =
        Store::restore(&database, Restoration::default()).map_err(|reason| in_database(&reason))?;
    // The WAL could grant or revoke that lease, with another result than in etcd.
    if let Some(lease) = store.stand_in_leases().next() {
        let key = store.keys_of(lease).next().unwrap_or_default().escape_ascii();
        return Err(in_database(&format!(
            "key \"{key}\" is attached to lease {lease}, which does not exist; put or delete that \
             key in etcd, or restore a backup"
        )));
    }
    let min_ttl = Seconds((3 * election.0).div_ceil(Ticks::from_millis(2000).0).cast_signed());
    let replayed = Replay::new(store, &backend, &log, min_ttl).run(entries);
    Ok(replayed.map(|store| Etcd {
        store,
        last: log.last(),
        owner: log.owner,
        members: current_members(data, &backend, &log),
        has_v2_keys: v2::has_keys(&data.join("member/snap"), &log),
    }))
}

/// Keeps etcd from opening its database until the file is closed. Fails if etcd is running.
pub(crate) fn lock(data: &Path) -> Result<File, String> {
    let path = database_path(data);
    let file = File::open(&path).map_err(|error| format!("open {}: {error}", path.display()))?;
    match file.try_lock_shared() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(format!(
            "{} is in use: stop the etcd process, or take an online backup with `quorate ctl \
             snapshot save`",
            path.display()
        )),
        Err(TryLockError::Error(error)) => Err(format!("cannot lock {}: {error}", path.display())),
    }
}

/// Returns the membership, which must include the member that owns the directory.
fn current_members(data: &Path, backend: &Backend, log: &Log) -> Result<Membership, String> {
    let members = members::read(&data.join("member/snap"), backend, log).map_err(|error| {
        format!(
            "cannot determine the members of this etcd: {error}; to migrate without them, use \
             `quorate utl snapshot save --data-dir` and restore the backup with your own \
             --initial-cluster"
        )
    })?;
    match log.owner.map(|owner| owner.member) {
        Some(owner) if !members.current.contains_key(&owner.0) => Err(format!(
            "{} belongs to member {owner}, which was removed from its cluster or has not finished \
             joining, so its data may be stale; migrate from a current member's directory",
            data.display()
        )),
        Some(_) | None => Ok(members),
    }
}
