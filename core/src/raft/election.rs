//! Leader election: at most one leader per term (Raft paper §5.2, thesis §9.6 and §6.2).
//!
//! A voter backs at most one candidate per term, and any two majorities share a voter, so two
//! candidates cannot both win a term. The argument needs voters that never forget: a vote is
//! durable before it is sent or counted, the candidate's own vote included.
//!
//! A node that only lost its connection must not depose a working leader when it returns with a
//! higher term. So it first asks for pre-votes, without entering the new term. A node grants one
//! only if it has itself not heard from a leader for an election timeout, and if the candidate's
//! log is recent enough to win.
//!
//! Not here: what a new leader does (`replication.rs`).

use super::{Envelope, Leadership, Message, Progress, Raft, Reliance, Role, Rounds};
use crate::planted;
use crate::planted::Bug;
use crate::types::{HardState, LogId, NodeId, Term, Ticks};
use alloc::collections::BTreeSet;
use bytes::Bytes;

impl Raft {
    /// Whether this node may try to lead. Who is no voter any more by an entry that is not committed yet may
    /// be the only one to hold that entry: then nobody else can win (thesis §4.2.2, figure 4.6).
    pub(super) fn may_campaign(&self) -> bool {
        self.log.may_count(self.config.id) && self.has_everything() && !self.lacks_store()
    }

    /// Asks for pre-votes: whether a campaign could succeed. Changes no hard state.
    pub(super) fn pre_campaign(&mut self) {
        self.leader = None;
        self.restart_timer();
        self.role = Role::PreCandidate { backers: BTreeSet::from([self.config.id]) };
        let term = self.hard.term.next();
        let message = Message::RequestPreVote { last: self.log.last() };
        for to in self.voters() {
            // The envelope names the term that would be entered.
            let envelope = Envelope { from: self.config.id, to, term, message: message.clone() };
            self.outbox.send(Reliance::Term, envelope);
        }
        self.campaign_if_backed();
    }

    pub(super) fn on_request_pre_vote(&mut self, from: NodeId, asked: Term, last: LogId) {
        let led = self.leader.is_some() && self.silence < self.config.election;
        let granted = asked > self.hard.term
            && (!led || planted!(self.config.planted, Bug::PreVoteThoughLed))
            && !self.leads()
            && self.gives_votes()
            && (last.is_as_recent_as(self.acknowledged())
                || planted!(self.config.planted, Bug::VoteIgnoresLog));
        self.send(from, Message::PreVote { granted, term: asked });
    }

    pub(super) fn on_pre_vote(&mut self, from: NodeId, term: Term, granted: bool, asked: Term) {
        if term > self.hard.term {
            return self.enter_term(term);
        }
        if granted
            && asked == self.hard.term.next()
            && let Role::PreCandidate { backers } = &mut self.role
        {
            backers.insert(from);
            self.campaign_if_backed();
        }
    }

    pub(super) fn on_request_vote(&mut self, from: NodeId, last: LogId) {
        // Once the term has a leader, no new vote is granted: a late request must not make
        // followers forget the leader. A repeated request gets the same answer as before.
        let free = match self.hard.vote {
            Some(vote) => vote == from,
            None => self.leader.is_none(),
        };
        let recent = last.is_as_recent_as(self.acknowledged())
            || planted!(self.config.planted, Bug::VoteIgnoresLog);
        let granted = free && recent && self.gives_votes();
        if granted && self.leader.is_none() {
            self.hard.vote = Some(from);
            self.follow(None);
        }
        let early = planted!(self.config.planted, Bug::VoteBeforeDurable);
        let reliance = match granted {
            true if early => Reliance::Nothing,
            true => Reliance::Everything,
            false => Reliance::Term,
        };
        self.send_relying(reliance, from, Message::Vote { granted });
    }

    /// Every node does, whether it counts by its own log or not: it may have been made a voter since.
    fn gives_votes(&self) -> bool {
        !planted!(self.config.planted, Bug::LearnerGivesNoVote) || self.is_voter(self.config.id)
    }

    pub(super) fn on_vote(&mut self, from: NodeId, granted: bool) {
        if granted && let Role::Candidate { backers } = &mut self.role {
            let again = !backers.insert(from);
            if planted!(self.config.planted, Bug::VoteCountedTwice) && again {
                // As the vote of somebody who has given none.
                let silent = self.log.configuration().all().find(|voter| !backers.contains(voter));
                backers.extend(silent);
            }
            self.lead_if_backed();
        }
    }

    /// A candidate's vote for itself counts when it is durable, like any other.
    pub(super) fn count_own_vote(&mut self) {
        if let Role::Candidate { backers } = &mut self.role {
            backers.insert(self.config.id);
            self.lead_if_backed();
        }
    }

    /// Enters a later term as a follower without a vote.
    pub(super) fn enter_term(&mut self, term: Term) {
        assert!(term > self.hard.term, "E1: term {} to {term}", self.hard.term);
        self.hard = HardState { term, vote: None };
        self.follow(None);
    }

    /// Follows in the current term.
    pub(super) fn follow(&mut self, leader: Option<NodeId>) {
        self.role = Role::Follower;
        self.leader = leader;
        self.restart_timer();
    }

    /// Recognises the sender of a message as the leader of the current term (paper §5.2).
    pub(super) fn recognise_leader(&mut self, from: NodeId) {
        let term = self.hard.term;
        assert!(!self.leads(), "E3: {from} leads term {term}, and so does {}", self.config.id);
        assert!(
            self.leader.is_none_or(|leader| leader == from),
            "E3: two leaders in term {term}: {from} and {:?}",
            self.leader
        );
        if self.leader.is_none() {
            self.follow(Some(from));
        }
        self.role = Role::Follower;
        self.silence = Ticks(0);
    }

    /// Answers a message of an earlier term. A leader of that term must learn of the later one:
    /// otherwise it would go on leading, and a node with the later term could never join again
    /// (etcd #8501).
    pub(super) fn on_late(&mut self, from: NodeId, message: &Message) {
        match message {
            Message::Append { .. } | Message::Heartbeat { .. } | Message::Snapshot { .. } => {
                self.send(from, Message::HeartbeatEcho { round: 0 });
            }
            Message::RequestVote { .. } => self.send(from, Message::Vote { granted: false }),
            Message::RequestPreVote { .. }
            | Message::PreVote { .. }
            | Message::Vote { .. }
            | Message::AppendAccepted { .. }
            | Message::AppendRejected { .. }
            | Message::HeartbeatEcho { .. }
            | Message::Forward { .. }
            | Message::Returned { .. }
            | Message::AskReadIndex { .. }
            | Message::ReadIndex { .. }
            | Message::AskLeases { .. }
            | Message::TellLeases { .. }
            | Message::SnapshotKept { .. }
            | Message::SnapshotRefused { .. }
            | Message::AskState { .. }
            | Message::State { .. }
            | Message::StateKept { .. }
            | Message::TimeoutNow => {}
        }
    }

    pub(super) fn restart_timer(&mut self) {
        let election = self.config.election.0;
        self.silence = Ticks(0);
        self.timeout = Ticks(election + self.random.below(election));
    }

    fn campaign_if_backed(&mut self) {
        let Role::PreCandidate { backers } = &self.role else { return };
        if self.configuration().is_quorum(|node| backers.contains(&node)) {
            self.campaign(self.log.last());
        }
    }

    /// Asks for votes in the next term. `last` is where this node's log ends.
    pub(super) fn campaign(&mut self, last: LogId) {
        self.enter_term(self.hard.term.next());
        self.hard.vote = Some(self.config.id);
        self.role = Role::Candidate { backers: BTreeSet::new() };
        for to in self.voters() {
            self.send_relying(Reliance::Everything, to, Message::RequestVote { last });
        }
    }

    /// Asks the voters that have not given their vote once more with each heartbeat (paper §5.1): the
    /// request or the vote may have been lost, and nobody else may be about to campaign.
    pub(super) fn repeat_campaign(&mut self) {
        let Role::Candidate { backers } = &self.role else { return };
        // Before its own vote is durable it has asked nobody.
        let has_asked = backers.contains(&self.config.id);
        if !has_asked || !self.silence.0.is_multiple_of(self.config.heartbeat.0) {
            return;
        }
        let mut silent = self.voters();
        silent.retain(|voter| !backers.contains(voter));
        for to in silent {
            self.send_relying(
                Reliance::Everything,
                to,
                Message::RequestVote { last: self.log.last() },
            );
        }
    }

    fn lead_if_backed(&mut self) {
        let Role::Candidate { backers } = &self.role else { return };
        if !self.configuration().is_quorum(|node| backers.contains(&node)) {
            return;
        }
        let next = self.log.last().index.next();
        let window = self.window();
        let peers = self.others().map(|peer| (peer, Progress::new(next, window))).collect();
        self.role = Role::Leader(Leadership {
            peers,
            peers_as_of: self.members_as_of(),
            first: next,
            rounds: Rounds::default(),
            last_at_tick: next,
            last_at_check: next,
            since_heartbeat: self.config.heartbeat, // Due at once.
            since_quorum_check: Ticks(0),
            handover: None,
            stalls: Default::default(),
        });
        self.leader = Some(self.config.id);
        self.log.append(self.hard.term, Bytes::new());
    }
}
