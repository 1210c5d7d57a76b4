//! Pre-vote (thesis §9.6).
//!
//! A partitioned node that kept incrementing its term would depose a healthy leader when it
//! reconnected. So a node first checks whether a quorum would vote for it, and starts an election
//! only then. Requesting or granting a pre-vote changes no persistent state.

use alloc::collections::BTreeSet;

use super::{Node, Role};
use crate::outbox::WaitFor;
use crate::{LogEntry, LogId, Message, NodeId, Quorum, Term};

impl<E: LogEntry, M> Node<E, M> {
    /// Gives up on the current leader or election, and starts a pre-vote.
    pub(super) fn become_pre_candidate(&mut self) {
        self.leader_id = None;
        self.reset_election_timer();
        self.request_pre_votes();
    }

    /// Requests pre-votes for the next term without entering it.
    pub(crate) fn request_pre_votes(&mut self) {
        self.role = Role::PreCandidate { votes: BTreeSet::new() };
        for voter in self.other_voters() {
            let request = Message::PreVote { last_log: self.log.last() };
            self.outbox.send(voter, self.current_term.next(), request, WaitFor::HardState);
        }
        self.count_pre_vote(self.id());
    }

    /// Grants a pre-vote if the sender could get a real vote in `proposed_term` and this node has
    /// not heard from a leader within the minimum election timeout.
    pub(crate) fn handle_pre_vote(&mut self, from: NodeId, proposed_term: Term, last_log: LogId) {
        let hears_leader =
            self.leader_id.is_some() && self.election_elapsed < self.config.election_timeout;
        let vote_granted = proposed_term > self.current_term
            && !hears_leader
            && !self.is_leader()
            && self.is_up_to_date(last_log);
        let response = Message::PreVoteResponse { proposed_term, vote_granted };
        self.send(from, response, WaitFor::HardState);
    }

    /// Counts a pre-vote, unless it was granted for a different term.
    pub(crate) fn handle_pre_vote_response(
        &mut self,
        voter: NodeId,
        proposed_term: Term,
        vote_granted: bool,
    ) {
        if vote_granted && proposed_term == self.current_term.next() {
            self.count_pre_vote(voter);
        }
    }

    fn count_pre_vote(&mut self, voter: NodeId) {
        let Role::PreCandidate { votes } = &mut self.role else { return };
        votes.insert(voter);
        if self.log.membership().is_quorum(|id| votes.contains(&id)) {
            self.become_candidate();
        }
    }
}
