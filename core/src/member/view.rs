//! A summary of a member's state.

use crate::raft::{Node, RoleKind};
use crate::types::{Index, LeaseCounts, LogId, NodeId, Term};

/// The state that invariants and metrics read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct View {
    /// The member's own ID.
    pub id: NodeId,
    /// The term.
    pub term: Term,
    /// The vote in that term.
    pub vote: Option<NodeId>,
    /// The role.
    pub role: RoleKind,
    /// The leader of the term, if known.
    pub leader: Option<NodeId>,
    /// Whether its configuration has no other voter, whatever its role.
    pub is_only_voter: bool,
    /// Whether this leader is the only voter and has committed an entry of its term. No entry after
    /// `commit` can then be committed elsewhere.
    pub is_sole_voter: bool,
    /// Whether this leader is giving up leadership because its WAL or store has stalled.
    pub is_stalled: bool,
    /// Whether it waits for entries or a keyspace that it has lost, and so cannot lead.
    pub is_under_repair: bool,
    /// The commit index.
    pub commit: Index,
    /// The last index that the store has reported as applied.
    pub applied: Index,
    /// The entry that precedes the first retained one.
    pub base: LogId,
    /// The last log entry.
    pub last: LogId,
    /// The last entry on disk.
    pub durable: Index,
    /// The number of pending requests of local clients.
    pub pending: usize,
    /// The numbers of leases that this member renewed and expired as leader.
    pub leases: LeaseCounts,
}

impl View {
    /// Summarizes a Raft node, without requests or leases.
    #[must_use]
    pub fn of(node: &Node) -> Self {
        let log = node.log();
        Self {
            id: node.id(),
            term: node.current_term(),
            vote: node.voted_for(),
            role: node.role(),
            leader: node.leader_id(),
            is_only_voter: node.is_only_voter(),
            is_sole_voter: node.can_read_locally(),
            is_stalled: node.is_stalled(),
            is_under_repair: node.lacks_acknowledged_entries(),
            commit: log.commit_index(),
            applied: node.last_applied(),
            base: log.base(),
            last: log.last(),
            durable: log.durable_index(),
            pending: 0,
            leases: LeaseCounts::default(),
        }
    }
}
