//! The reasons for rejecting a proposal or the start of a node.

use core::fmt;

use crate::{LogId, NodeId};

/// Why a proposal was not appended to the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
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
    /// The target of a membership change is joint or has no voters.
    InvalidTarget,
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
            Self::InvalidTarget => "the target membership must have one nonempty set of voters",
        })
    }
}

impl core::error::Error for ProposeError {}

/// Why [`Raft::new`](crate::Raft::new) rejected its settings or its initial state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum StartError {
    /// The heartbeat interval is zero, or not less than the election timeout.
    HeartbeatInterval,
    /// The range of election timeouts is empty, or exceeds `u32::MAX` ticks.
    ElectionTimeoutRange,
    /// This field of [`Limits`](crate::Limits) is zero, which would stop replication.
    ZeroLimit(&'static str),
    /// This entry does not follow the previous entry or the log's base.
    EntryOutOfOrder(LogId),
    /// This entry has a later term than the hard state.
    LogAheadOfTerm(LogId),
    /// The log cannot continue a state machine that ends with this entry.
    AppliedNotInLog(LogId),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HeartbeatInterval => {
                f.write_str("heartbeat_interval must be at least 1 and less than election_timeout")
            }
            Self::ElectionTimeoutRange => f.write_str(
                "election_timeout must not exceed elections.max_timeout, and both must fit in 32 bits",
            ),
            Self::ZeroLimit(name) => write!(f, "limits.{name} must be at least 1"),
            Self::EntryOutOfOrder(id) => write!(f, "stored entry {id} does not follow its predecessor"),
            Self::LogAheadOfTerm(id) => write!(f, "stored entry {id} is ahead of the stored term"),
            Self::AppliedNotInLog(id) => {
                write!(f, "the log does not continue from the state machine's last entry, {id}")
            }
        }
    }
}

impl core::error::Error for StartError {}
