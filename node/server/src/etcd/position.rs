//! Where an etcd member's log stands. Reading this converts no keys and replays no requests, so it
//! also works on data that cannot be migrated.

use std::path::Path;

use quorate_core::types::{Index, LogId, Term};
use quorate_core::wal::Identity;

use super::database::DatabaseFile;
use super::wal::Log;
use super::{Membership, database_path, members, read_backend, wal_path};

/// The position of one member.
pub(crate) struct Position {
    /// The member that owns the directory.
    pub owner: Identity,
    /// The last entry of its WAL.
    pub last: LogId,
    /// The entry at the higher of the WAL's commit index and the database's consistent index.
    pub committed: LogId,
    /// Its peers. If the files do not determine them, these are the ones in the database.
    pub members: Membership,
    /// Whether etcd's tools have restored a backup here, and no etcd cluster has run on it.
    pub is_restored: bool,
}

impl Position {
    /// Reads a data directory. `wal` is the WAL directory, if that is elsewhere.
    pub(crate) fn read(data: &Path, wal: Option<&Path>) -> Result<Self, String> {
        let (path, wal) = (database_path(data), wal_path(data, wal));
        let in_database = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
        let file = DatabaseFile::open(&path).map_err(|error| in_database(&error))?;
        let database = file.pin().map_err(|error| in_database(&error))?;
        let backend = read_backend(&database).map_err(|error| in_database(&error))?;
        let log = Log::read(&wal).map_err(|error| format!("{}: {error}", wal.display()))?;
        let (last, index) = (log.last(), Index(log.commit.max(backend.applied)));
        let is_restored = log.is_restored() && index <= last.index;
        // etcd 3.4 and its restore tool leave the term that a backup had.
        let has_term = !is_restored && backend.cluster_minor > Some(4);
        let applied_term = Term(if has_term { backend.applied_term } else { 0 });
        let members = members::read(&data.join("member/snap"), &backend, &log);
        Ok(Self {
            owner: log.owner.ok_or_else(|| format!("{}: the WAL is empty", wal.display()))?,
            last,
            committed: LogId { index, term: log.term_up_to(index).max(applied_term) },
            members: members
                .unwrap_or(Membership { current: backend.members, previous: Vec::new() }),
            is_restored,
        })
    }
}
