//! The reasons for rejecting a proposal.

use core::fmt;

use crate::NodeId;

/// Why a proposal was not appended to the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ProposeError {
    /// This node is not the leader. Contains the leader, if known.
    NotLeader(Option<NodeId>),
    /// A leadership transfer is in progress.
    Transferring,
    /// The previous membership change, or the first entry of the term, is not committed yet.
    ChangePending,
    /// The membership neither enters nor leaves joint consensus from the current one.
    InvalidChange,
    /// The leader would no longer be a voter.
    RemovesLeader,
}

impl fmt::Display for ProposeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotLeader(Some(id)) => return write!(f, "not the leader; retry on node {id}"),
            Self::NotLeader(None) => "no leader is known; retry later",
            Self::Transferring => "a leadership transfer is in progress; retry later",
            Self::ChangePending => "an earlier membership change may be uncommitted; retry later",
            Self::InvalidChange => "a membership change must enter or leave joint consensus",
            Self::RemovesLeader => "the change removes the leader; transfer leadership first",
        })
    }
}

impl core::error::Error for ProposeError {}
