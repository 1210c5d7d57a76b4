//! Replaces a leader whose process has died, without waiting for the election timeout.
//!
//! The driver reports evidence: the connection to the leader closed, and a redial was refused. A
//! follower with that evidence forgets its leader, so it grants pre-votes, and requests them in its
//! turn. Any message from the leader cancels the evidence.
//!
//! The evidence can be wrong, for example when a firewall rejects connections. Followers that still
//! hear from the leader then deny the pre-vote, so a leader with a quorum stays. The election timer
//! keeps running throughout, and covers silent failures and nodes that lack this extension.

use crate::node::Role;
use crate::{LogEntry, LogId, Node, NodeId, Quorum, Term, Ticks};

/// Voters take turns to request pre-votes, which avoids split votes.
const TURNS_PER_HEARTBEAT: u64 = 4;

/// A follower's evidence that its leader is down, if it has any.
#[derive(Clone, Debug, Default)]
pub(crate) struct FastFailover(Option<Evidence>);

#[derive(Clone, Copy, Debug)]
struct Evidence {
    leader: NodeId,
    term: Term,
    /// The time until this node's next turn.
    wait: Ticks,
}

impl FastFailover {
    /// Records the evidence if `peer` is this node's leader. Turns are in order of ID.
    pub(crate) fn suspect<E: LogEntry, M>(&mut self, node: &mut Node<E, M>, peer: NodeId) {
        if node.leader_id == Some(peer) && !node.is_leader() {
            let rank = node.membership().voters().filter(|id| *id != peer && *id < node.id());
            let wait = turns(node, rank.count());
            self.0 = Some(Evidence { leader: peer, term: node.current_term, wait });
            node.leader_id = None;
        }
    }

    /// Follows `sender` again if it is the suspected leader.
    #[inline]
    pub(crate) fn cancel<E: LogEntry, M>(&mut self, node: &mut Node<E, M>, sender: NodeId) {
        if let Some(evidence) = self.0.take_if(|evidence| evidence.leader == sender)
            && evidence.term == node.current_term
        {
            node.role = Role::Follower;
            node.leader_id = Some(sender);
        }
    }

    /// Requests pre-votes in each of this node's turns, because other voters may get their evidence
    /// later. Stops at a new term, or at the tick that completes the election timeout.
    pub(crate) fn tick<E: LogEntry, M>(&mut self, node: &mut Node<E, M>, eligible: bool) {
        if !node.outbox.is_hard_state_durable() {
            return; // The election timer waits for the disk too.
        }
        let times_out = node.election_elapsed().0 + 1 >= node.config.election_timeout.0;
        self.0.take_if(|evidence| times_out || evidence.term < node.current_term);
        let Some(evidence) = &mut self.0 else { return };
        if evidence.wait == Ticks(0) && eligible {
            evidence.wait = turns(node, node.other_voters().len());
            node.request_pre_votes();
        }
        evidence.wait.0 = evidence.wait.0.saturating_sub(1);
    }

    /// Withdraws in favor of a pre-candidate with a more up-to-date log, or with an equal log and
    /// a lower ID. Turns can coincide, because each voter counts from its own evidence.
    pub(crate) fn yield_to<E: LogEntry, M>(
        &mut self,
        node: &mut Node<E, M>,
        rival: NodeId,
        last_log: LogId,
    ) {
        let Some(evidence) = &mut self.0 else { return };
        let own = node.log.last();
        let is_better =
            if last_log == own { rival < node.id() } else { last_log.is_as_recent_as(own) };
        if is_better && evidence.term == node.current_term {
            node.role = Role::Follower;
            // Wait until just after the rival's next turn.
            evidence.wait = turns(node, node.other_voters().len() + 1);
        }
    }
}

/// Returns the duration of `count` turns.
fn turns<E: LogEntry, M>(node: &Node<E, M>, count: usize) -> Ticks {
    Ticks(count as u64 * node.config.heartbeat_interval.0.div_ceil(TURNS_PER_HEARTBEAT))
}
