//! Voters and quorums (§6).
//!
//! Raft is safe because any two majorities of the same voters overlap. Majorities of different sets
//! need not, so a membership change passes through *joint consensus*, in which a quorum is a
//! majority of both sets:
//!
//! ```text
//!   {a b c}  -->  {a b c} and {b c d}  -->  {b c d}
//! ```

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::NodeId;

/// The voters of a cluster, which the paper calls its configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Membership {
    incoming: BTreeSet<NodeId>,
    outgoing: BTreeSet<NodeId>,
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
        Self { incoming: incoming.into_iter().collect(), outgoing: outgoing.into_iter().collect() }
    }

    /// Whether `next` enters or leaves joint consensus, which are the only safe steps.
    pub(crate) fn can_change_to(&self, next: &Self) -> bool {
        if self.is_joint() {
            !next.is_joint() && next.incoming == self.incoming
        } else {
            next.outgoing == self.incoming && !next.incoming.is_empty()
        }
    }
}

impl Quorum for Membership {
    fn incoming(&self) -> &BTreeSet<NodeId> {
        &self.incoming
    }

    fn outgoing(&self) -> &BTreeSet<NodeId> {
        &self.outgoing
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

    /// Whether the voters for which `agrees` returns true form a quorum.
    fn is_quorum(&self, agrees: impl Fn(NodeId) -> bool) -> bool {
        let has_majority = |voters: &BTreeSet<NodeId>| {
            voters.iter().filter(|id| agrees(**id)).count() >= majority(voters.len())
        };
        has_majority(self.incoming()) && (!self.is_joint() || has_majority(self.outgoing()))
    }

    /// Returns the highest index that a quorum has reached, given the index of each voter.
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
#[must_use]
pub fn majority_value<T: Ord + Copy>(values: &mut [T]) -> T {
    assert!(!values.is_empty(), "a quorum of a cluster without voters");
    values.sort_unstable_by(|a, b| b.cmp(a));
    values[majority(values.len()) - 1]
}
