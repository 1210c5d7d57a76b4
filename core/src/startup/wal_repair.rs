//! Decides whether a corrupt WAL is repaired.
//!
//! ```text
//!   the backend has the unreadable entries      repaired, nothing is lost
//!   entries are lost, and there are peers       repaired, the leader sends them again
//!   entries are lost, and there are no peers    rejected
//!   the hard state is unreadable                rejected in any case
//! ```
//! `wal/repair.rs` builds the new WAL, and `extensions/log_repair.rs` restricts the member meanwhile.

use alloc::vec;
use alloc::vec::Vec;

use super::directory::{Area, BackendError, Directory, Operation};
use super::planner::Options;
use super::report::{Notice, StartError};
use crate::types::LogId;
use crate::wal::{self, Damage};

pub(super) fn plan(
    dir: &mut impl Directory,
    options: &Options,
    corruption: Damage,
) -> Result<Vec<Operation>, StartError> {
    let path = dir.path(Area::Wal);
    let (stored, lists_peers) = match dir.load_backend() {
        Ok(store) => (store.applied(), store.configuration().all().count() > 1),
        // A later step replaces the backend.
        Err(BackendError::Corrupt(_)) => (LogId::default(), false),
        Err(error @ BackendError::Io(_)) => return Err(error.in_backend(&dir.backend_path())),
    };
    let repair = wal::plan_repair(dir.disk(Area::Wal), stored, &corruption)
        .map_err(|corruption| StartError::of_wal(corruption, &path))?;
    if repair.lost.is_some() && !lists_peers && !options.names_peers {
        return Err(StartError::of_wal(corruption, &path));
    }
    let mut ops =
        vec![Operation::Report(Notice::RepairingWal(corruption.within(&path), repair.lost))];
    if stored != LogId::default() {
        // The new WAL omits the entries that the backend has, so they must be durable there.
        ops.extend([Operation::OpenBackend, Operation::SyncBackend]);
    }
    ops.extend(repair.plan.into_iter().map(Operation::Wal));
    Ok(ops)
}
