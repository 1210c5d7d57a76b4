//! The sets of links that a fault cuts or holds back.

use crate::protocol::{NodeId, names};

#[derive(Clone, Debug)]
pub(crate) enum Partition {
    /// Between this group and all other nodes.
    Around(Vec<NodeId>),
    Between(NodeId, Vec<NodeId>),
    /// From the first node to the second.
    Link(NodeId, NodeId),
    Into(NodeId),
    OutOf(NodeId),
    /// All, except those between the first node and the others.
    Star(Vec<NodeId>),
}

impl Partition {
    pub(crate) fn includes(&self, from: NodeId, to: NodeId) -> bool {
        let joins = |node: NodeId, others: &[NodeId]| {
            (from == node && others.contains(&to)) || (to == node && others.contains(&from))
        };
        match self {
            Self::Around(group) => group.contains(&from) != group.contains(&to),
            Self::Between(node, others) => joins(*node, others),
            Self::Link(sender, recipient) => (from, to) == (*sender, *recipient),
            Self::Into(node) => to == *node,
            Self::OutOf(node) => from == *node,
            Self::Star(nodes) => !joins(nodes[0], nodes),
        }
    }

    /// Describes a fault that cuts these links, and returns the nodes that it concerns.
    pub(crate) fn describe(&self) -> (String, Vec<NodeId>) {
        match self {
            Self::Around(group) => {
                (format!("cut off {} from the others", names(group)), group.clone())
            }
            Self::Between(node, others) => {
                (format!("cut the links between n{node} and {}", names(others)), vec![*node])
            }
            Self::Link(from, to) => {
                (format!("cut the link from n{from} to n{to}"), vec![*from, *to])
            }
            Self::Into(node) => (format!("drop all messages to n{node}"), vec![*node]),
            Self::OutOf(node) => (format!("drop all messages from n{node}"), vec![*node]),
            Self::Star(nodes) => {
                (format!("connect only n{} with {}", nodes[0], names(&nodes[1..])), nodes.clone())
            }
        }
    }
}
