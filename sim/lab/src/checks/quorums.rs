//! The majorities that a cluster may have.
//!
//! The lab cannot read a configuration entry, and a change may take effect when it is appended or
//! when it is applied. So any configuration that the operator's requests could produce is possible.

use crate::protocol::NodeId;

#[derive(Debug)]
pub(crate) struct Quorums {
    initial: NodeId,
    /// The requested changes, in order. The operator has one of each kind outstanding.
    pub added: Vec<NodeId>,
    pub removed: Vec<NodeId>,
}

impl Quorums {
    pub(crate) fn new(initial: NodeId) -> Self {
        Self { initial, added: Vec::new(), removed: Vec::new() }
    }

    /// Whether the nodes are a majority of any possible configuration.
    pub(crate) fn includes_majority(&self, nodes: &[NodeId]) -> bool {
        for adds in 0..=self.added.len() {
            for removals in 0..=self.removed.len() {
                let all = (1..=self.initial).chain(self.added[..adds].iter().copied());
                let members = all.filter(|node| !self.removed[..removals].contains(node));
                let agreeing = members.clone().filter(|node| nodes.contains(node)).count();
                // At least two nodes remain.
                if agreeing > members.count().max(2) / 2 {
                    return true;
                }
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_requested_change_may_or_may_not_have_taken_effect() {
        let mut quorums = Quorums::new(4);
        assert!(quorums.includes_majority(&[1, 2, 3]) && !quorums.includes_majority(&[2, 3]));
        quorums.removed.push(1);
        assert!(quorums.includes_majority(&[1, 2, 3]) && quorums.includes_majority(&[2, 3]));
        assert!(!quorums.includes_majority(&[1, 2]) && !quorums.includes_majority(&[1, 2, 5]));
        quorums.added.push(5);
        assert!(quorums.includes_majority(&[1, 2, 5]));
    }
}
