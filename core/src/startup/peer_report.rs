//! What a running member reports to a process that is not connected to it.

use super::Introduction;
use crate::member::View;
use crate::types::{ClusterId, LogId, NodeId};
use crate::wal::Identity;

/// The state of the member at some peer URL. A member that does not respond is no evidence.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PeerReport {
    /// Its cluster and member IDs.
    pub identity: Identity,
    /// The token of its [start](super::Start).
    pub process: u64,
    /// The leader that it knows, which may be itself.
    pub leader: Option<NodeId>,
    /// See [`View::is_only_voter`].
    pub is_only_voter: bool,
    /// Its last log entry.
    pub last: LogId,
    /// See [`View::is_under_repair`].
    pub is_under_repair: bool,
    /// Whether it is starting with `--force-new-cluster`, which may yet be rejected.
    pub is_being_forced: bool,
}

impl PeerReport {
    /// Returns a member's report, or `None` until it has joined its cluster.
    #[must_use]
    pub fn of(cluster: ClusterId, own: &Introduction, view: &View) -> Option<Self> {
        own.joined.then_some(Self {
            identity: Identity { cluster, member: own.member },
            process: own.start.token,
            leader: view.leader,
            is_only_voter: view.is_only_voter,
            last: view.last,
            is_under_repair: view.is_under_repair,
            is_being_forced: false,
        })
    }
}
