//! Retires the nodes that a membership change removes (§6).
//!
//! A removed node campaigns until it knows that its removal is committed, so the leader keeps
//! replicating to it until then. If it is unreachable or misses the last message, its next request
//! for a vote makes the leader try again. A learner that hears no leader sends one for that purpose.
//!
//! A removed leader manages the cluster until the change is committed, and then steps down.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::outbox::WaitFor;
use crate::{LogEntry, LogId, Message, Node, NodeId, Quorum, Ticks};

/// Further nodes that request votes must wait for their turn.
const MAX_DEPARTING: usize = 64;

/// The nodes that may not know of their removal yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Removal {
    pub departing: BTreeSet<NodeId>,
}

impl Removal {
    /// Notes a request for a vote or a pre-vote. Every role does so, because the request may depose
    /// the leader.
    pub(crate) fn observe_candidate<E: LogEntry, M>(node: &mut Node<E, M>, id: NodeId) {
        if node.config.retire_removed_nodes && node.removal.departing.len() < MAX_DEPARTING {
            Self::add(node, id);
        }
    }

    /// Makes a learner without a leader contact the voters, once per election timeout. It requests
    /// a pre-vote for an empty log, which changes no state, and ignores the responses.
    pub(crate) fn tick_learner<E: LogEntry, M>(node: &mut Node<E, M>) {
        if node.config.retire_removed_nodes
            && node.leader_id.is_none()
            && node.election_elapsed() == Ticks(1)
            && node.outbox.is_hard_state_durable()
            && !node.log.may_be_voter(node.id())
            && node.log.possible_memberships().any(|membership| membership.has_node(node.id()))
        {
            for voter in node.other_voters() {
                let request = Message::PreVote { last_log: LogId::default() };
                node.send(voter, request, WaitFor::HardState);
            }
        }
    }

    /// Notes the nodes that an uncommitted change removes, or leaves them to another leader.
    pub(crate) fn update<E: LogEntry, M>(node: &mut Node<E, M>) {
        if !node.config.retire_removed_nodes || node.leader_id.is_none() {
            return;
        }
        if !node.is_leader() {
            node.removal.departing.clear();
        } else if node.log.membership_index() > node.log.commit_index() {
            let ids: Vec<_> = node.log.possible_memberships().flat_map(Quorum::nodes).collect();
            ids.into_iter().for_each(|id| Self::add(node, id));
        }
    }

    fn add<E: LogEntry, M>(node: &mut Node<E, M>, id: NodeId) {
        if !node.membership().has_node(id) && node.removal.departing.insert(id) {
            node.members_version += 1;
        }
    }

    /// Once the leader's membership is committed, announces that to the nodes outside it.
    pub(crate) fn finish<E: LogEntry, M>(node: &mut Node<E, M>) {
        let noop_index = node.noop_index().expect("the node is the leader");
        // An entry of this term also replaces any uncommitted membership that a node still holds.
        let leader_commit = node.log.membership_index().max(noop_index);
        if !node.config.retire_removed_nodes || node.log.commit_index() < leader_commit {
            return;
        }
        for id in node.removal.departing.clone() {
            let progress = node.progress(id);
            if progress.is_some_and(|it| it.match_index >= leader_commit) {
                let replicated_index = node.replicated_index;
                let last = Message::Heartbeat { leader_commit, read_round: 0, replicated_index };
                node.send(id, last, WaitFor::Nothing);
            } else if progress.is_some_and(|it| it.activity.is_active()) {
                continue;
            }
            node.removal.departing.remove(&id);
            node.members_version += 1;
        }
        if !node.membership().is_voter(node.id()) {
            // This spares the cluster an election timeout (thesis §3.10).
            if let Some(successor) = node.best_successor(|_| true) {
                node.send(successor, Message::TimeoutNow, WaitFor::Nothing);
            }
            node.become_follower(None);
        }
    }
}
