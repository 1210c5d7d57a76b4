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
    /// The leader that it knows. That is itself if it leads, or is about to lead without its peers.
    pub leader: Option<NodeId>,
    /// Its last log entry.
    pub last: LogId,
    /// See [`View::is_under_repair`].
    pub is_under_repair: bool,
}

impl PeerReport {
    /// Returns a member's report, or `None` until it has joined its cluster.
    #[must_use]
    pub fn of(cluster: ClusterId, own: &Introduction, view: &View) -> Option<Self> {
        own.joined.then_some(Self {
            identity: Identity { cluster, member: own.member },
            process: own.start.token,
            leader: if view.is_only_voter { Some(own.member) } else { view.leader },
            last: view.last,
            is_under_repair: view.is_under_repair,
        })
    }
}
