//! Leadership transfer requests (MA-8).
//!
//! The transfer starts immediately, and the request completes when the new leader is known. A
//! failed transfer is not retried. The target may still campaign because of an earlier message, so
//! the request waits until it times out.

use alloc::vec::Vec;

use super::{Member, Output};
use crate::api::Unavailable;
use crate::types::NodeId;

/// The desired leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Goal {
    /// The given member.
    To(NodeId),
    /// Any member other than this one.
    Away,
}

/// Pending transfer requests, with their request numbers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transfers {
    waiting: Vec<(u64, Goal)>,
}

impl Member {
    /// Starts a transfer. Resigning succeeds immediately on a member that is not the leader.
    pub(super) fn on_transfer_request(&mut self, n: u64, goal: Goal) {
        let target = match goal {
            Goal::To(_) if !self.raft.node().is_leader() => Err(Unavailable::NotLeader),
            Goal::To(target) if !self.raft.node().membership().counts(target) => {
                Err(Unavailable::BadTransferee)
            }
            Goal::To(target) => Ok(target),
            Goal::Away if !self.raft.node().is_leader() => Ok(self.raft.node().id()),
            Goal::Away if self.raft.node().is_only_voter() => Ok(self.raft.node().id()),
            Goal::Away => {
                let is_voter = |node| self.raft.node().membership().counts(node);
                let has_space = |node| is_voter(node) && !self.disks.is_full(node);
                let target = self.raft.node().best_successor(has_space);
                target
                    .or_else(|| self.raft.node().best_successor(is_voter))
                    .ok_or(Unavailable::Unhealthy)
            }
        };
        match target {
            Ok(target) if target == self.raft.node().id() => {
                self.pending.remove(n);
                self.replies.push(Output::Moved(self.id(n)));
            }
            Ok(target) => {
                self.raft.transfer_leadership(target);
                self.transfers.wait(n, goal);
            }
            Err(error) => {
                self.pending.remove(n);
                self.replies.push(Output::Reply(self.id(n), error));
            }
        }
    }

    /// Responds to the requests whose goal is reached.
    pub(super) fn complete_transfers(&mut self) {
        for n in self.transfers.fulfilled(self.raft.node().id(), self.raft.node().leader_id()) {
            self.pending.remove(n);
            self.replies.push(Output::Moved(self.id(n)));
        }
    }
}

impl Transfers {
    fn wait(&mut self, n: u64, goal: Goal) {
        self.waiting.push((n, goal));
    }

    /// Removes and returns the requests whose goal is reached.
    fn fulfilled(&mut self, own: NodeId, leader: Option<NodeId>) -> Vec<u64> {
        let Some(leader) = leader else { return Vec::new() };
        let is_met = |goal: Goal| match goal {
            Goal::To(target) => leader == target,
            Goal::Away => leader != own,
        };
        self.waiting.extract_if(.., |(_, goal)| is_met(*goal)).map(|(n, _)| n).collect()
    }

    /// Returns the number of pending requests.
    pub(crate) fn pending_count(&self) -> usize {
        self.waiting.len()
    }

    /// Forgets a request that has timed out. Returns whether it waited here.
    pub(crate) fn forget(&mut self, n: u64) -> bool {
        let before = self.waiting.len();
        self.waiting.retain(|(other, _)| *other != n);
        before != self.waiting.len()
    }
}
