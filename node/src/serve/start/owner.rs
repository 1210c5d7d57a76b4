//! Keeps a log and a key space of different clusters apart.
//!
//! ```text
//!   restored/member/cluster-5e1f..      the key space is of this cluster
//!   --wal-dir: cluster 8c02..           the log from before the restore: refused
//! ```
//! With `--wal-dir` they are in two places, and every cluster begins at the same entry. So a log may seem to fit a key
//! space that it has nothing to do with, and would be replayed over it. The id is the name of an empty file: that is
//! there whole or not at all.
//!
//! Not here: whether the entries of a log fit the key space (core's `actors::fit`).

use std::fs::{self, File};
use std::io;
use std::path::Path;

use quorate_core::types::ClusterId;

use super::datadir::DataDir;

const PREFIX: &str = "cluster-";

/// Refuses a log of this cluster if the data directory is of another one.
pub fn check(data: &DataDir, log: ClusterId) -> Result<(), String> {
    let noted = noted(data.member())
        .map_err(|error| format!("cannot list {}: {error}", data.member().display()))?;
    match noted.iter().find(|id| **id != log.to_string()) {
        None => Ok(()),
        Some(own) => Err(format!(
            "{} is of cluster {own}, but the log in {} is of cluster {log}; nothing was changed: give \
             the --wal-dir with which this data directory was made or restored, or none if it had none",
            data.root().display(),
            data.wal().display()
        )),
    }
}

/// Notes durably in the directory `member` that it is of this cluster, and of no other.
pub fn note(member: &Path, cluster: ClusterId) -> Result<(), String> {
    let write = || {
        let (noted, path) = (noted(member)?, |id: &str| member.join(format!("{PREFIX}{id}")));
        if noted == [cluster.to_string()] {
            return Ok(());
        }
        noted.iter().try_for_each(|id| fs::remove_file(path(id)))?;
        File::create(path(&cluster.to_string()))?.sync_all()?;
        File::open(member)?.sync_all()
    };
    write().map_err(|error| format!("cannot write to {}: {error}", member.display()))
}

/// The ids that are noted. Release 0.1.0 notes none.
fn noted(member: &Path) -> io::Result<Vec<String>> {
    let mut ids = Vec::new();
    for file in fs::read_dir(member)? {
        let name = file?.file_name();
        let id = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        ids.extend(id.filter(|id| u64::from_str_radix(id, 16).is_ok()).map(str::to_owned));
    }
    Ok(ids)
}
