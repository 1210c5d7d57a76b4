//! Voters and quorums (§6).
//!
//! Raft is safe because any two majorities of the same voters overlap. Majorities of different sets
//! need not, so a membership change passes through *joint consensus*, in which a quorum is a
//! majority of both sets:
//!
//! ```text
//!   {a b c}  -->  {a b c} and {b c d}  -->  {b c d}
//! ```

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::{Buf, BufMut};

use crate::{NodeId, ProposeError};

/// The voters of a cluster, which the paper calls its configuration, and its learners.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub struct Membership(Box<Nodes>);

/// Boxed, so that it does not double the size of every log entry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename = "Membership"))]
struct Nodes {
    incoming: BTreeSet<NodeId>,
    outgoing: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
    /// Whether any leader leaves this joint membership as soon as it is committed.
    auto_leave: bool,
}

impl Membership {
    /// Creates a membership with a single set of voters.
    pub fn new(voters: impl IntoIterator<Item = NodeId>) -> Self {
        Self::joint([], voters)
    }

    /// Creates the joint membership that leads from the `outgoing` voters to the `incoming` ones.
    pub fn joint(
        outgoing: impl IntoIterator<Item = NodeId>,
        incoming: impl IntoIterator<Item = NodeId>,
    ) -> Self {
        let (incoming, outgoing) = (incoming.into_iter().collect(), outgoing.into_iter().collect());
        Self(Box::new(Nodes { incoming, outgoing, ..Nodes::default() }))
    }

    /// Sets the nodes that receive the log without voting (thesis §4.2.1). Incoming voters among
    /// them remain voters.
    #[must_use]
    pub fn with_learners(mut self, learners: impl IntoIterator<Item = NodeId>) -> Self {
        self.0.learners = learners.into_iter().filter(|id| !self.0.incoming.contains(id)).collect();
        self
    }

    /// Appends the membership to `buffer`, for a driver that does not use serde. Storing only the
    /// voters would lose the learners, and the mark that makes a new leader complete a change.
    pub fn encode(&self, buffer: &mut impl BufMut) {
        buffer.put_u8(self.0.auto_leave.into());
        for set in [&self.0.incoming, &self.0.outgoing, &self.0.learners] {
            buffer.put_u64(set.len() as u64);
            set.iter().for_each(|id| buffer.put_u64(id.0));
        }
    }

    /// Reads what [`Self::encode`] wrote. Returns `None` if it is truncated or malformed.
    pub fn decode(buffer: &mut impl Buf) -> Option<Self> {
        let auto_leave = buffer.try_get_u8().ok().filter(|flag| *flag <= 1)? == 1;
        let mut set = || -> Option<BTreeSet<NodeId>> {
            (0..buffer.try_get_u64().ok()?).map(|_| buffer.try_get_u64().ok().map(NodeId)).collect()
        };
        let nodes = Nodes { incoming: set()?, outgoing: set()?, learners: set()?, auto_leave };
        Some(Self(Box::new(nodes)))
    }

    /// Returns the first step of a change that completes automatically.
    pub(crate) fn step_toward(&self, target: Self) -> Result<Self, ProposeError> {
        if target.is_joint() || target.0.incoming.is_empty() {
            Err(ProposeError::InvalidTarget)
        } else if target.0.incoming == self.0.incoming {
            Ok(target)
        } else if !self.is_joint() {
            let outgoing = self.0.incoming.clone();
            Ok(Self(Box::new(Nodes { outgoing, auto_leave: true, ..*target.0 })))
        } else if self.0.auto_leave {
            Err(ProposeError::ChangePending)
        } else {
            Err(ProposeError::InvalidChange)
        }
    }

    /// Returns the second step of such a change.
    pub(crate) fn automatic_step(&self) -> Option<Self> {
        self.0.auto_leave.then(|| Self::new(self.0.incoming.clone()).with_learners(self.learners()))
    }

    /// Whether `next` enters or leaves joint consensus, which are the only safe steps.
    pub(crate) fn can_change_to(&self, next: &Self) -> bool {
        if self.is_joint() {
            !next.is_joint() && next.0.incoming == self.0.incoming
        } else {
            next.0.outgoing == self.0.incoming && !next.0.incoming.is_empty()
        }
    }
}

impl Quorum for Membership {
    fn incoming(&self) -> &BTreeSet<NodeId> {
        &self.0.incoming
    }

    fn outgoing(&self) -> &BTreeSet<NodeId> {
        &self.0.outgoing
    }

    fn learners(&self) -> impl Iterator<Item = NodeId> {
        self.0.learners.iter().copied()
    }
}

/// The quorum rules, for any representation of a membership.
pub trait Quorum {
    /// Returns the voters; during joint consensus, the new ones.
    fn incoming(&self) -> &BTreeSet<NodeId>;

    /// Returns the old voters during joint consensus, and an empty set otherwise.
    fn outgoing(&self) -> &BTreeSet<NodeId>;

    /// Whether a quorum needs a majority of two sets.
    fn is_joint(&self) -> bool {
        !self.outgoing().is_empty()
    }

    /// Whether `id` is in either set.
    fn is_voter(&self, id: NodeId) -> bool {
        self.incoming().contains(&id) || self.outgoing().contains(&id)
    }

    /// Returns the voters of both sets in ascending order.
    fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.incoming().union(self.outgoing()).copied()
    }

    /// Returns the learners; during joint consensus, the new ones.
    fn learners(&self) -> impl Iterator<Item = NodeId> {
        core::iter::empty()
    }

    /// Returns the voters followed by the other nodes that receive the log.
    fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.voters().chain(self.learners().filter(|id| !self.is_voter(*id)))
    }

    /// Whether `id` is a voter or a learner.
    fn has_node(&self, id: NodeId) -> bool {
        self.nodes().any(|node| node == id)
    }

    /// Whether the voters for which `agrees` returns true form a quorum.
    fn is_quorum(&self, agrees: impl Fn(NodeId) -> bool) -> bool {
        let has_majority = |voters: &BTreeSet<NodeId>| {
            voters.iter().filter(|id| agrees(**id)).count() >= majority(voters.len())
        };
        has_majority(self.incoming()) && (!self.is_joint() || has_majority(self.outgoing()))
    }

    /// Returns the highest index that a quorum has reached, given the index of each voter.
    /// Panics if there are no voters.
    fn quorum_index<T: Ord + Copy>(&self, index: impl Fn(NodeId) -> T) -> T {
        let reached = |voters: &BTreeSet<NodeId>| {
            majority_value(&mut voters.iter().map(|id| index(*id)).collect::<Vec<_>>())
        };
        let incoming = reached(self.incoming());
        if self.is_joint() { incoming.min(reached(self.outgoing())) } else { incoming }
    }
}

/// Returns the size of the smallest majority of `voters`.
#[must_use]
pub const fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// Returns the highest value that a majority of `values` reaches: 7 for `[7, 4, 9]`.
/// Panics if there are no values.
#[must_use]
pub fn majority_value<T: Ord + Copy>(values: &mut [T]) -> T {
    assert!(!values.is_empty(), "a quorum of a cluster without voters");
    values.sort_unstable_by(|a, b| b.cmp(a));
    values[majority(values.len()) - 1]
}
