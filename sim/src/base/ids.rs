//! The ids of members, and their indices in the simulator's lists: ids count from 1, indices from 0.

use quorate_core::types::NodeId;

/// The id of the member at that index.
pub fn id(member: usize) -> NodeId {
    NodeId(member as u64 + 1)
}

/// The index of the member with that id.
pub fn index_of(node: NodeId) -> usize {
    node.0 as usize - 1
}
