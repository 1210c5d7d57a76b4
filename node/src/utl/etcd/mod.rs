//! The data directory of a stopped etcd: its keys, users and leases as a store.
//!
//! ```text
//!   member/snap/db    all up to some entry      --Store::restore--> Store
//!   member/wal/       the log, which goes on    --apply-----------> Store
//! ```
//! An etcd that was killed has entries in its log that its database does not hold yet. They are applied
//! here, so that nothing acknowledged is lost. No file of the directory is changed.
//!
//! Not here: the log's form (`log.rs`).

mod log;

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use quorate_core::raft::Entry;
use quorate_core::store::{Database, Operation, Restoration, Store};
use quorate_core::types::{LogId, Term};
use serde_json::Value;

use super::backup::BackupFile;
use crate::ctl::Failure;
use crate::serve::config::url::Url;
use crate::serve::start::foreign::is_of_etcd;

/// What is in the directory.
pub struct Etcd {
    /// All keys, users and leases.
    pub store: Store,
    /// The last entry of its log.
    pub last: LogId,
    /// The members of its cluster, with the URLs at which the others find them.
    pub members: BTreeMap<String, Vec<Url>>,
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
    let _lock = lock(&path)?;
    let within = |why: &dyn std::fmt::Display| format!("{}: {why}", path.display());
    let file = BackupFile::open(&path).map_err(Failure::into_text)?;
    let database = Database::open(file).map_err(|why| within(&why))?;
    let mut store =
        Store::restore(&database, Restoration::default()).map_err(|why| within(&why))?;
    let members = members(&database).map_err(|why| within(&why))?;
    let applied = applied(&database).map_err(|why| within(&why))?;
    let wal = wal.map_or_else(|| data.join("member/wal"), Path::to_owned);
    let (commands, last) = log::commands_behind(&wal, applied)?;
    for command in commands {
        let index = store.applied().index.next();
        replay(&mut store, Entry { index, term: Term(1), command })?;
    }
    Ok(Etcd { store, last, members })
}

/// Releases of etcd differ in the rights that they ask of a transaction: one that is refused here may have been done there.
fn replay(store: &mut Store, entry: Entry) -> Result<(), String> {
    let mut done = None;
    store.apply_each(&[entry], |_| false, |_, applied| done = applied);
    if store.auth().is_enabled() && done == Some((Operation::Txn, false)) {
        let why = "it cannot be told whether this etcd has permitted a transaction right before it ended; \
                   start it once more, put a key, and stop it with SIGTERM";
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
            "{} is in use: stop the etcd that runs on it, or let it run and take a backup with \
             `quorate ctl snapshot save`",
            path.display()
        )),
        Err(TryLockError::Error(error)) => Err(format!("cannot lock {}: {error}", path.display())),
    }
}

/// The last entry whose effects the database holds; 0 before the first key.
fn applied(database: &Database<BackupFile>) -> Result<u64, String> {
    let meta = database.bucket("meta").map_err(|why| why.to_string())?;
    let Some(mut meta) = meta else { return Ok(0) };
    while let Some(pair) = meta.next_pair().map_err(|why| why.to_string())? {
        if let (b"consistent_index", Some(index)) = (&pair.key[..], pair.value.first_chunk()) {
            return Ok(u64::from_be_bytes(*index));
        }
    }
    Ok(0)
}

fn members(database: &Database<BackupFile>) -> Result<BTreeMap<String, Vec<Url>>, String> {
    let mut all = BTreeMap::new();
    let Some(mut members) = database.bucket("members").map_err(|why| why.to_string())? else {
        return Ok(all);
    };
    while let Some(pair) = members.next_pair().map_err(|why| why.to_string())? {
        let odd = || format!("member {} cannot be read", pair.key.escape_ascii());
        let member: Value = serde_json::from_slice(&pair.value).map_err(|_| odd())?;
        let name = member["name"].as_str().unwrap_or_default().to_owned();
        let urls = member["peerURLs"].as_array().ok_or_else(odd)?;
        let urls = urls.iter().map(|url| url.as_str().and_then(|url| url.parse().ok()));
        all.insert(name, urls.collect::<Option<Vec<Url>>>().ok_or_else(odd)?);
    }
    Ok(all)
}
