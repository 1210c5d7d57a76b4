//! Converts between member IDs, which start at 1, and the simulator's indexes, which start at 0.

use quorate_core::types::NodeId;

/// Returns the ID of the member at an index.
pub(crate) fn id(member: usize) -> NodeId {
    NodeId(member as u64 + 1)
}

/// Returns the index of the member with an ID.
pub(crate) fn index_of(node: NodeId) -> usize {
    node.0 as usize - 1
}
