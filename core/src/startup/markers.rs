//! Marker files: empty files whose names record a fact, so that a crash cannot tear them.
//!
//! ```text
//!   cluster-<id>-<number>   in member/ and beside the WAL: the two belong together
//!   forced                  the previous start had --force-new-cluster
//!   cut-off-<member>        --force-new-cluster removed this member; outlives the backend
//!   no-quota                the data exceeded the default quota at its first start
//! ```
//! With `--wal-dir`, the WAL of an unrelated member can appear to match the backend: all clusters
//! begin with the same entry, and equal flags give equal cluster IDs. The random number tells them
//! apart. A directory without that marker (release 0.1.0, or emptied) adopts the other one's.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use super::directory::{Area, Directory, Operation};
use super::report::{ErrorKind, Notice, StartError};
use crate::router::{QuotaHistory, quota};
use crate::types::{ClusterId, NodeId};
use crate::wal::{FileOp, ReadDisk};

const FORCED: &str = "forced";
const CUT_OFF: &str = "cut-off-";
const NO_QUOTA: &str = "no-quota";
/// A file of zeros that release 0.1.0 preallocated.
const SPARE: &str = "wal.spare";

/// The marker files of a data directory.
#[derive(Debug, Default)]
pub struct Markers {
    /// The files in `member/`.
    names: BTreeSet<String>,
    wal_owner: Option<Owner>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Owner {
    cluster: ClusterId,
    number: u64,
}

impl Markers {
    /// Lists the markers of a directory.
    pub fn read(dir: &impl Directory) -> Result<Self, StartError> {
        let list = |area| dir.disk(area).list().map(BTreeSet::from_iter).map_err(StartError::io);
        Ok(Self { names: list(Area::Member)?, wal_owner: Owner::find(&list(Area::Wal)?) })
    }

    /// Returns the operations that mark `member/` and the WAL directory of a restored member. Both
    /// get the same random `number`.
    #[must_use]
    pub fn of_restored(cluster: ClusterId, number: u64) -> Vec<FileOp> {
        create(Owner { cluster, number }.name())
    }

    /// Rejects a WAL of `cluster` that belongs to another data directory.
    pub fn check_owner(&self, dir: &impl Directory, cluster: ClusterId) -> Result<(), StartError> {
        let Some(own) = Owner::find(&self.names) else { return Ok(()) };
        let owner = if own.cluster != cluster {
            format!("cluster {cluster}, not {}", own.cluster)
        } else if self.wal_owner.is_some_and(|wal| wal.cluster == cluster && wal != own) {
            "another data directory".into()
        } else {
            return Ok(());
        };
        let (wal, root) = (dir.path(Area::Wal), dir.root());
        let cause = format!("the WAL in {wal} does not belong to {root}: it belongs to {owner}");
        Err(ErrorKind::Mismatch.because(cause).with_remedy(
            "set the --wal-dir with which this data directory was created or restored, or omit \
             the flag if it had none",
        ))
    }

    /// Gives both directories the same owner. `number` is random.
    pub(super) fn set_owner(&self, cluster: ClusterId, number: u64, out: &mut Vec<Operation>) {
        let own = Owner::find(&self.names);
        let known = own.into_iter().chain(self.wal_owner).find(|owner| owner.cluster == cluster);
        let owner = known.unwrap_or(Owner { cluster, number });
        for (area, old) in [(Area::Wal, self.wal_owner), (Area::Member, own)] {
            let ops = match old {
                Some(old) if old == owner => continue,
                Some(old) => {
                    vec![FileOp::Rename { from: old.name(), to: owner.name() }, FileOp::SyncDir]
                }
                None => create(owner.name()),
            };
            out.extend(ops.into_iter().map(|op| Operation::File(area, op)));
        }
    }

    pub(super) fn was_forced(&self) -> bool {
        self.names.contains(FORCED)
    }

    pub(super) fn set_forced(&mut self, forced: bool, out: &mut Vec<Operation>) {
        self.set(FORCED, forced, out);
    }

    pub(super) fn cut_off(&self) -> BTreeSet<NodeId> {
        let ids = self.names.iter().filter_map(|name| hex(name.strip_prefix(CUT_OFF)?));
        ids.map(NodeId).collect()
    }

    pub(super) fn add_cut_off(&mut self, member: NodeId, out: &mut Vec<Operation>) {
        self.set(&format!("{CUT_OFF}{member}"), true, out);
    }

    pub(super) fn remove_spare(&mut self, out: &mut Vec<Operation>) {
        self.set(SPARE, false, out);
    }

    /// Decides the quota. Data from release 0.1.0 or from a backup may exceed the default. It has
    /// no identity file yet, and only then does its size, given as `first`, matter.
    pub(super) fn quota(
        &mut self,
        flag: Option<i64>,
        first: QuotaHistory,
        out: &mut Vec<Operation>,
    ) -> Option<u64> {
        let history = match (self.names.contains(NO_QUOTA), self.names.contains(super::FILE)) {
            (true, _) => QuotaHistory::Exempt,
            (false, true) => QuotaHistory::Bound,
            (false, false) => first,
        };
        self.set(NO_QUOTA, history.exempts(flag), out);
        out.extend(history.exempts(flag).then_some(Operation::Report(Notice::NoQuota)));
        quota(flag, history)
    }

    fn set(&mut self, name: &str, present: bool, out: &mut Vec<Operation>) {
        let ops = if present && self.names.insert(name.into()) {
            create(name.into())
        } else if !present && self.names.remove(name) {
            vec![FileOp::Remove { name: name.into() }, FileOp::SyncDir]
        } else {
            return;
        };
        out.extend(ops.into_iter().map(|op| Operation::File(Area::Member, op)));
    }
}

impl Owner {
    fn find(names: &BTreeSet<String>) -> Option<Self> {
        names.iter().find_map(|name| {
            let (cluster, number) = name.strip_prefix("cluster-")?.split_once('-')?;
            Some(Self { cluster: ClusterId(hex(cluster)?), number: hex(number)? })
        })
    }

    fn name(self) -> String {
        format!("cluster-{}-{:x}", self.cluster, self.number)
    }
}

fn create(name: String) -> Vec<FileOp> {
    let create = FileOp::Create { name: name.clone(), size: 0, filled: true };
    vec![create, FileOp::Sync { name }, FileOp::SyncDir]
}

fn hex(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_start_lifts_the_quota_and_only_the_flag_restores_it() {
        for begins_large in [true, false] {
            let mut markers = Markers::default();
            let mut start = |flag, is_large: bool| {
                let in_use = if is_large { u64::MAX } else { 0 };
                let first = QuotaHistory::Unknown { in_use, has_alarm: false };
                let quota = markers.quota(flag, first, &mut Vec::new());
                markers.names.insert(crate::startup::FILE.into());
                quota.is_none()
            };
            assert_eq!(start(None, begins_large), begins_large);
            assert_eq!([start(None, false), start(None, true)], [begins_large; 2]);
            assert_eq!([start(Some(0), true), start(None, true)], [false; 2]);
        }
    }
}
