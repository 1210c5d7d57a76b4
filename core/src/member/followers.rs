//! The groups of followers that a leader's decisions about members depend on.

use crate::raft::{Node, Progress};
use crate::types::NodeId;

/// Returns a leader's active followers, and the leader itself.
pub(crate) fn active(leader: &Node) -> impl Iterator<Item = NodeId> {
    select(leader, |progress| progress.activity().is_active()).chain([leader.id()])
}

/// Like [`active`], but omits followers that have never responded to this leader.
pub(crate) fn responsive(leader: &Node) -> impl Iterator<Item = NodeId> {
    let is_responsive = |progress: &Progress| {
        progress.activity().is_active() && progress.activity().has_responded()
    };
    select(leader, is_responsive).chain([leader.id()])
}

/// Returns the followers that have 90% of the log: etcd's rule for promoting a learner (CL-9).
pub(crate) fn promotable(leader: &Node) -> impl Iterator<Item = NodeId> {
    let last = leader.log().last().index.0;
    select(leader, move |progress| progress.match_index().0 >= last - last / 10)
}

fn select(leader: &Node, filter: impl Fn(&Progress) -> bool) -> impl Iterator<Item = NodeId> {
    leader.followers().filter(move |(_, progress)| filter(progress)).map(|(id, _)| id)
}
