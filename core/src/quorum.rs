//! The voters of a cluster, and their encoding in log entries. [`Quorum`] has the quorum rules.

use alloc::collections::BTreeSet;
use core::fmt;

use bytes::Bytes;
use prost::Message as _;
use quorate_raft::Quorum;
pub use quorate_raft::{majority, majority_value};

use crate::api::wire::command::Action;
use crate::api::wire::{Command, Voters};
use crate::types::NodeId;

/// A Raft configuration: the set of voters, or two sets during joint consensus.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Configuration {
    /// The voters.
    pub voters: BTreeSet<NodeId>,
    /// The previous voters during joint consensus; otherwise empty.
    pub outgoing: BTreeSet<NodeId>,
}

impl Configuration {
    /// Creates a non-joint configuration.
    #[must_use]
    pub fn of(voters: impl IntoIterator<Item = NodeId>) -> Self {
        Self { voters: voters.into_iter().collect(), outgoing: BTreeSet::new() }
    }

    /// Returns the configuration that a log entry's command sets, if any.
    ///
    /// Such commands are recognized by their first bytes, because they have no request ID before
    /// the action.
    #[must_use]
    pub fn in_command(command: &Bytes) -> Option<Self> {
        let begins = |tag: [u8; 2]| command.starts_with(&tag);
        if !begins(BOOTSTRAP_TAG) && !begins(VOTERS_TAG) {
            return None;
        }
        match Command::decode(command.clone()).ok()?.action? {
            Action::Configuration(initial) => {
                let voters = initial.members.iter().filter(|member| !member.is_learner);
                Some(Self::of(voters.map(|member| NodeId(member.id))))
            }
            Action::Voters(voters) => Some(Self::from(&voters)),
            _ => None,
        }
    }

    /// Whether a quorum needs a majority of two sets.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        Quorum::is_joint(self)
    }

    /// Whether a node is a voter in either set.
    #[must_use]
    pub fn counts(&self, node: NodeId) -> bool {
        self.is_voter(node)
    }

    /// Returns the voters of both sets.
    pub fn all(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.voters()
    }

    /// Whether the voters that agree form a quorum.
    pub fn is_quorum(&self, agrees: impl Fn(NodeId) -> bool) -> bool {
        Quorum::is_quorum(self, agrees)
    }
}

impl Quorum for Configuration {
    fn incoming(&self) -> &BTreeSet<NodeId> {
        &self.voters
    }

    fn outgoing(&self) -> &BTreeSet<NodeId> {
        &self.outgoing
    }
}

/// The encoded tags of `configuration` and `voters` in `log.proto`.
const BOOTSTRAP_TAG: [u8; 2] = [0xa2, 0x01];
const VOTERS_TAG: [u8; 2] = [0xd2, 0x01];

impl From<&Voters> for Configuration {
    fn from(wire: &Voters) -> Self {
        let set = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
        Self { voters: set(&wire.voters), outgoing: set(&wire.outgoing) }
    }
}

impl From<&Configuration> for Voters {
    fn from(configuration: &Configuration) -> Self {
        let ids = |set: &BTreeSet<NodeId>| set.iter().map(|node| node.0).collect();
        Self { voters: ids(&configuration.voters), outgoing: ids(&configuration.outgoing) }
    }
}

impl fmt::Display for Configuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("voters")?;
        self.voters.iter().try_for_each(|node| write!(f, " {node}"))?;
        if self.is_joint() {
            f.write_str(" and until then")?;
            self.outgoing.iter().try_for_each(|node| write!(f, " {node}"))?;
        }
        Ok(())
    }
}
