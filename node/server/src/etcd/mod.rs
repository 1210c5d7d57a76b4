//! The data directory of a stopped etcd: its keys, users and leases as a store.
//!
//! ```text
//!   member/snap/db    all up to some entry      --Store::restore--> Store
//!   member/wal/       the log, which goes on    --apply-----------> Store
//! ```
//! An etcd that was killed has entries in its log that its database does not hold yet. They are applied
//! here, so that nothing acknowledged is lost. No file of the directory is changed.
//!
//! Not here: the log's form (`wal.rs`), the membership (`members.rs`).

mod database;
mod members;
mod wal;

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_core::raft::Entry;
use quorate_core::store::{Database, Operation, Restoration, Store};
use quorate_core::types::{LogId, Term};

use self::database::DatabaseFile;
use self::members::Backend;
use self::wal::Log;
use crate::datadir::foreign::is_of_etcd;

pub use self::members::{Member, Members};

/// What is in the directory.
pub struct Etcd {
    /// All keys, users and leases.
    pub store: Store,
    /// The last entry of its log.
    pub last: LogId,
    /// The members of its cluster. A backup does not need them, so an error is left to the caller.
    pub members: Result<Members, String>,
}

/// Where its database is.
fn database_of(data: &Path) -> PathBuf {
    data.join("member/snap/db")
}

/// Whether this is the data directory of an etcd. An error: it may not be looked into.
pub fn is_here(data: &Path) -> Result<bool, String> {
    let database = database_of(data);
    let exists = database.try_exists().map_err(|error| format!("{}: {error}", database.display()));
    Ok(exists? && is_of_etcd(&data.join("member")))
}

/// Reads a data directory. `wal` is the directory of the log, if that is elsewhere.
pub fn read(data: &Path, wal: Option<&Path>) -> Result<Etcd, String> {
    let path = database_of(data);
    let file = DatabaseFile(lock(&path)?);
    let within = |why: &dyn std::fmt::Display| format!("{}: {why}", path.display());
    let database = Database::open(file).map_err(|why| within(&why))?;
    let mut store =
        Store::restore(&database, Restoration::default()).map_err(|why| within(&why))?;
    let backend = read_backend(&database).map_err(|why| within(&why))?;
    let wal = wal.map_or_else(|| data.join("member/wal"), Path::to_owned);
    let in_wal = |error| format!("{}: {error}", wal.display());
    let log = Log::read(&wal).map_err(in_wal)?;
    let (commands, last) = log.commands_after(backend.applied).map_err(in_wal)?;
    for command in commands {
        let index = store.applied().index.next();
        replay(&mut store, Entry { index, term: Term(1), command })?;
    }
    Ok(Etcd { store, last, members: current_members(data, &backend, &log) })
}

/// Releases of etcd differ in the rights that they ask of a transaction: one that is refused here may have been done there.
fn replay(store: &mut Store, entry: Entry) -> Result<(), String> {
    let mut done = None;
    store.apply_each(&[entry], |_| false, |_, applied| done = applied);
    if store.auth().is_enabled() && done == Some((Operation::Txn, false)) {
        let why = "cannot determine whether etcd authorized a transaction just before it exited; \
             restart etcd, put a key, and stop it with SIGTERM";
        return Err(why.to_owned());
    }
    Ok(())
}

/// A running etcd has locked its database.
fn lock(path: &Path) -> Result<File, String> {
    let file = File::open(path).map_err(|error| format!("open {}: {error}", path.display()))?;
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

/// The membership, which must include the member that owns the directory.
fn current_members(data: &Path, backend: &Backend, log: &Log) -> Result<Members, String> {
    let members = members::read(&data.join("member/snap"), backend, log).map_err(|error| {
        format!(
            "cannot determine the members of this etcd: {error}; use `quorate utl snapshot save \
             --data-dir` and restore the backup with your own --initial-cluster"
        )
    })?;
    match log.owner {
        Some(owner) if !members.contains_key(&owner) => Err(format!(
            "{} belongs to member {owner:x}, which was removed from its cluster or has not finished \
             joining, so its data may be stale; migrate from a current member's directory",
            data.display()
        )),
        Some(_) | None => Ok(members),
    }
}

fn read_backend(database: &Database<DatabaseFile>) -> Result<Backend, String> {
    let meta = read_bucket(database, "meta")?;
    let get = |key: &str| meta.get(key.as_bytes());
    // The index is absent before the first write, and the storage version before etcd 3.6.
    let applied = get("consistent_index").and_then(|index| index.first_chunk());
    let applied = applied.map_or(0, |index| u64::from_be_bytes(*index));
    let is_authoritative =
        get("storageVersion").is_some_and(|version| !version.starts_with(b"3.5."));
    let members = read_bucket(database, "members")?.into_iter().map(|(key, value)| {
        let id = str::from_utf8(&key).ok().and_then(|id| u64::from_str_radix(id, 16).ok());
        let member = id.zip(serde_json::from_slice(&value).ok());
        member.ok_or_else(|| format!("cannot decode member {}", key.escape_ascii()))
    });
    Ok(Backend { members: members.collect::<Result<_, _>>()?, is_authoritative, applied })
}

fn read_bucket(
    database: &Database<DatabaseFile>,
    name: &str,
) -> Result<BTreeMap<Bytes, Bytes>, String> {
    let mut all = BTreeMap::new();
    if let Some(mut bucket) = database.bucket(name).map_err(|error| error.to_string())? {
        while let Some(pair) = bucket.next_pair().map_err(|error| error.to_string())? {
            all.insert(pair.key, pair.value);
        }
    }
    Ok(all)
}
