//! What a running member reports to a process that is not connected to it.

use alloc::collections::BTreeSet;

use super::Admission;
use crate::member::View;
use crate::types::{LogId, NodeId};
use crate::wal::Identity;

/// The state of the member at some peer URL. A member that does not respond is no evidence.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerReport {
    /// Its cluster and member IDs.
    pub identity: Identity,
    /// The token of its [start](super::Start).
    pub process: u64,
    /// The leader that it knows. That is itself if it leads, or is the only voter.
    pub leader: Option<NodeId>,
    /// The members that it has removed with `--force-new-cluster`.
    pub cut_off: BTreeSet<NodeId>,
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
    pub fn of(admission: &Admission, view: &View) -> Option<Self> {
        let own = admission.introduce();
        own.joined.then(|| Self {
            identity: admission.identity,
            process: own.start.token,
            leader: if view.is_only_voter { Some(own.member) } else { view.leader },
            cut_off: admission.cut_off.clone(),
            last: view.last,
            is_under_repair: view.is_under_repair,
            is_being_forced: false,
        })
    }
}
