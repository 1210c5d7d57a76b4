//! Turns the warnings that a member logs into evidence, for as long as they recur.
//!
//! Advice about the configuration is no evidence, because the operator may have chosen it. Neither
//! is a warning that only follows from another problem, such as a lost leader.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::Kind;
use crate::api::diagnosispb::{Warning, WarningCause};
use crate::types::NodeId;

/// The recent warnings of one member. Times are those of any monotonic clock.
#[derive(Debug, Default)]
pub struct Warnings(BTreeMap<WarningCause, Series>);

/// The occurrences of a warning, each before the previous one has expired.
#[derive(Debug)]
struct Series {
    first: Duration,
    last: Duration,
    peer: Option<NodeId>,
}

impl Warnings {
    pub fn record(&mut self, cause: WarningCause, peer: Option<NodeId>, now: Duration) {
        let earlier = self.0.get(&cause).filter(|series| now < series.last + validity(cause));
        let first = earlier.map_or(now, |series| series.first);
        self.0.insert(cause, Series { first, last: now, peer });
    }

    /// Call it when the operation that failed has succeeded.
    pub fn clear(&mut self, cause: WarningCause) {
        self.0.remove(&cause);
    }

    #[must_use]
    pub fn list(&self, now: Duration) -> Vec<Warning> {
        let current = self.0.iter().filter(|(cause, series)| {
            now < series.last + validity(**cause) && series.last >= series.first + grace(**cause)
        });
        let warning = |(cause, series): (&WarningCause, &Series)| Warning {
            cause: (*cause).into(),
            peer: series.peer.map_or(0, |peer| peer.0),
        };
        current.map(warning).collect()
    }
}

/// Returns how long an occurrence counts. That exceeds the interval between retries.
fn validity(cause: WarningCause) -> Duration {
    use WarningCause::*;
    Duration::from_secs(match cause {
        Overload => 10,
        Unknown | ConnectionLimit | FileDescriptors | DuplicateProcess | SeparateCluster => 30,
        RejectedSnapshot | ContradictingPeer => 120,
        Merge | WalSegment | HashMismatch | BackupDelete | BackupRead | BackupReport => 300,
        // A process compares the histories only once.
        BackupFork => 3600,
    })
}

/// Returns how long a warning must have recurred. A short burst of these needs no operator.
fn grace(cause: WarningCause) -> Duration {
    use WarningCause::*;
    let may_pass = matches!(cause, Overload | BackupDelete | BackupRead | BackupReport);
    Duration::from_secs(if may_pass { 3 } else { 0 })
}

/// Returns the sentence that follows the member's name. `peer` is the name of the warning's peer.
pub(super) fn describe(cause: WarningCause, peer: &str) -> Option<(Kind, String)> {
    use WarningCause::*;
    let limit = "raise its open file limit (ulimit -n, or LimitNOFILE= in systemd)";
    let access = "check its log output, and the permissions at --backup-url";
    Some(match cause {
        Unknown => return None,
        ConnectionLimit => (
            Kind::Resources,
            format!(
                "rejects new clients, because it has too many connections; close some, or {limit}"
            ),
        ),
        FileDescriptors => (Kind::Resources, format!("has run out of file descriptors; {limit}")),
        Overload => (
            Kind::Resources,
            "rejects requests with \"too many requests\"; reduce the load, or add capacity".into(),
        ),
        Merge => (
            Kind::Storage,
            "cannot merge its backend's tables, so it frees no disk space; see its log output"
                .into(),
        ),
        WalSegment => {
            (Kind::Storage, "cannot create its next WAL segment; see its log output".into())
        }
        RejectedSnapshot => {
            (Kind::Storage, format!("has rejected a snapshot from {peer}; see its log output"))
        }
        DuplicateProcess => (
            Kind::Identity,
            format!(
                "is dialed by a second process with the member ID of {peer}; stop the one that \
                 runs on a copy of the data directory"
            ),
        ),
        ContradictingPeer => (
            Kind::Identity,
            "ignores a peer whose data directory is from another point in time; see its log output"
                .into(),
        ),
        HashMismatch => (
            Kind::Identity,
            format!(
                "has found that the keyspace of {peer} differs, but cannot raise the CORRUPT \
                 alarm; compare `ctl endpoint hashkv --cluster`"
            ),
        ),
        SeparateCluster => (
            Kind::Identity,
            "is a cluster of its own, but its --initial-cluster lists a member of a separate \
             cluster; correct that flag, and give no client the endpoints of both"
                .into(),
        ),
        BackupFork => (
            Kind::Backup,
            "has found another history in its archive; give a restored or new cluster its own \
             --backup-url"
                .into(),
        ),
        BackupDelete => (Kind::Backup, format!("cannot delete its expired backups; {access}")),
        BackupRead => (Kind::Backup, format!("cannot read its backups; {access}")),
        BackupReport => (Kind::Backup, format!("cannot write its report to its archive; {access}")),
    })
}
