//! Read-only access to a node's state.

use core::fmt;

use super::{Node, Role};
use crate::{Config, HardState, Index, Log, LogEntry, NodeId, Progress, Quorum, Term, Ticks};

/// The role of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum RoleKind {
    /// Responds to leaders and candidates.
    Follower,
    /// Checks whether it could win an election.
    PreCandidate,
    /// Requests votes.
    Candidate,
    /// Accepts commands and replicates the log.
    Leader,
}

impl<E: LogEntry, M> Node<E, M> {
    /// Returns this node's ID.
    pub fn id(&self) -> NodeId {
        self.config.id
    }

    /// Returns this node's settings.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Returns `currentTerm`: the latest term that this node has seen.
    pub fn current_term(&self) -> Term {
        self.current_term
    }

    /// Returns `votedFor`: the candidate that received this node's vote in the current term.
    pub fn voted_for(&self) -> Option<NodeId> {
        self.voted_for
    }

    pub(crate) fn hard_state(&self) -> HardState {
        HardState { term: self.current_term, vote: self.voted_for }
    }

    /// Returns the log, which also holds `commitIndex`.
    pub fn log(&self) -> &Log<E> {
        &self.log
    }

    /// Returns `lastApplied`: the highest index that the driver has reported as applied.
    pub fn last_applied(&self) -> Index {
        self.last_applied
    }

    /// Returns the current role.
    pub fn role(&self) -> RoleKind {
        match self.role {
            Role::Follower => RoleKind::Follower,
            Role::PreCandidate { .. } => RoleKind::PreCandidate,
            Role::Candidate { .. } => RoleKind::Candidate,
            Role::Leader(_) => RoleKind::Leader,
        }
    }

    /// Whether this node is the leader of its current term.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Returns the leader of the current term, if known.
    pub fn leader_id(&self) -> Option<NodeId> {
        self.leader_id
    }

    /// Returns the time since the election timer was reset. A leader's timer does not run.
    pub fn election_elapsed(&self) -> Ticks {
        self.election_elapsed
    }

    /// Returns the value of [`Self::election_elapsed`] at which the timer expires.
    pub fn randomized_election_timeout(&self) -> Ticks {
        self.randomized_election_timeout
    }

    /// Returns a candidate's votes or a pre-candidate's pre-votes.
    pub fn votes_received(&self) -> impl Iterator<Item = NodeId> {
        let votes = match &self.role {
            Role::PreCandidate { votes } | Role::Candidate { votes } => Some(votes),
            Role::Follower | Role::Leader(_) => None,
        };
        votes.into_iter().flatten().copied()
    }

    /// Whether the log still lacks acknowledged entries that were lost to corruption.
    pub fn lacks_acknowledged_entries(&self) -> bool {
        !self.repair.is_complete()
    }

    /// Returns the progress of every follower if this node is the leader.
    pub fn followers(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        let followers = self.role.leader().into_iter().flat_map(|leader| &leader.followers);
        followers.map(|(id, progress)| (*id, progress))
    }

    /// Returns the progress of one follower if this node is the leader.
    pub fn progress(&self, id: NodeId) -> Option<&Progress> {
        self.role.leader()?.followers.get(&id)
    }

    /// Returns the index of the term's first entry if this node is the leader.
    pub fn noop_index(&self) -> Option<Index> {
        self.role.leader().map(|leader| leader.noop_index)
    }

    /// Returns the membership in effect.
    pub fn membership(&self) -> &E::Membership {
        self.log.membership()
    }

    /// Whether this node is the cluster's only voter.
    pub fn is_only_voter(&self) -> bool {
        self.membership().voters().eq([self.id()])
    }

    /// Whether this leader may append a membership change. It must have committed an entry of its
    /// term and the previous change (thesis §4.1).
    pub fn can_change_membership(&self) -> bool {
        self.has_committed_in_term()
            && !self.is_transferring()
            && self.log.membership_index() <= self.log.commit_index()
    }

    /// Whether follower `id` has everything that the leader had at its last quorum check, so that
    /// making it a voter would not delay commits (thesis §4.2.1).
    ///
    /// After each check, this is false until the follower responds, so poll it on every tick.
    pub fn has_caught_up(&self, id: NodeId) -> bool {
        self.role.leader().zip(self.progress(id)).is_some_and(|(leader, progress)| {
            progress.activity.is_recent() && progress.match_index >= leader.quorum_check.last_index
        })
    }

    /// Whether the commit index is a valid read index because this leader is a quorum on its own.
    pub fn can_read_locally(&self) -> bool {
        self.can_confirm_with(self.id())
    }

    /// Returns the number of reads that this leader has yet to confirm.
    pub fn pending_reads(&self) -> usize {
        self.role.leader().map_or(0, |leader| leader.reads.pending())
    }

    /// Whether a leadership transfer is in progress.
    pub fn is_transferring(&self) -> bool {
        self.role.leader().is_some_and(|leader| leader.transfer.is_some())
    }

    /// Returns the `eligible` active voter that could take over soonest. Prefers voters that
    /// responded since the last quorum check, then the longest log.
    pub fn best_successor(&self, eligible: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        self.followers()
            .filter(|(id, _)| self.membership().is_voter(*id))
            .filter(|(id, progress)| progress.activity.is_active() && eligible(*id))
            .max_by_key(|(_, progress)| (progress.activity.is_recent(), progress.match_index))
            .map(|(id, _)| id)
    }

    /// Whether this leader is giving up leadership because its disk or state machine has stalled.
    pub fn is_stalled(&self) -> bool {
        self.role.leader().is_some_and(|leader| leader.stalls.is_stalled(&self.config))
            && !self.is_only_voter()
    }
}

impl fmt::Display for RoleKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Follower => "follower",
            Self::PreCandidate => "pre-candidate",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        })
    }
}
