//! Followers replace a dead leader before the election timeout, and keep a reachable one.
//!
//! The checks use the state of the leader's process and what the network did with each dial. They
//! never see what a member's links report to Raft.
//!
//! - A follower soon abandons a leader whose process has exited (`detection.rs`).
//! - Within an election timeout of hearing from its leader, it abandons that leader and grants
//!   pre-votes exactly while it has *evidence*: every peer URL of the leader has refused a
//!   connection, and no message from the leader has arrived since.
//! - Voters with evidence campaign in turns (`turns.rs`), and others do not (`campaigns.rs`).

mod campaigns;
mod detection;
mod turns;

use std::cmp::Ordering;
use std::collections::BTreeMap;

use quorate_core::member::{Input, Round};
use quorate_core::raft::{Envelope, Message, RoleKind};
use quorate_core::types::{LogId, NodeId, Term};

use self::campaigns::Campaigns;
use self::detection::Detection;
use self::turns::Turns;
use super::election_timeout::sending_leader;
use crate::base::ids::{id, index_of};
use crate::base::time::{Span, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker, LinkEvent};
use crate::cluster::member_time::MemberTime;
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// What the current process of each member has experienced.
#[derive(Debug)]
pub(crate) struct Failover {
    followers: Vec<Follower>,
    leaders: BTreeMap<Term, NodeId>,
    /// Whether the current turn requests pre-votes.
    has_campaigned: bool,
}

#[derive(Debug, Default)]
struct Follower {
    term: Term,
    /// Absent after an election timeout of silence.
    contact: Option<Contact>,
    requests: BTreeMap<NodeId, PreVoteRequests>,
    detection: Detection,
    campaigns: Campaigns,
}

/// The latest message from the leader.
#[derive(Debug)]
struct Contact {
    leader: NodeId,
    at: MemberTime,
    evidence: Option<Evidence>,
}

#[derive(Debug, Default)]
struct Evidence {
    /// The follower's last entry, unless it has lost entries or a snapshot may replace them.
    last: Option<LogId>,
    /// Present while the follower is certainly able to campaign.
    turns: Option<Turns>,
}

/// The pending pre-vote requests of one sender.
#[derive(Debug, Default)]
struct PreVoteRequests {
    count: usize,
    may_grant: bool,
    may_deny: bool,
}

impl Failover {
    pub(crate) fn new(machines: usize) -> Self {
        let followers = (0..machines).map(|_| Follower::default()).collect();
        Self { followers, leaders: BTreeMap::new(), has_campaigned: false }
    }
}

impl Follower {
    fn observe_term(&mut self, term: Term) {
        if term > self.term {
            (self.term, self.contact) = (term, None);
        }
    }

    fn evidence(&mut self) -> Option<&mut Evidence> {
        self.contact.as_mut()?.evidence.as_mut()
    }

    fn receive(&mut self, cluster: &Cluster, member: usize, input: &Input) {
        if let (Input::ChunkWritten { .. } | Input::Installed(_), Some(evidence)) =
            (input, self.evidence())
        {
            *evidence = Evidence::default();
        }
        let Input::Receive(envelope) = input else { return };
        let Envelope { from, term, ref message, .. } = *envelope;
        self.detection.restart_timer(index_of(from));
        if *message == Message::TimeoutNow {
            self.observe_term(term.next());
        } else if !matches!(message, Message::PreVote { .. }) {
            self.observe_term(term);
        }
        if sending_leader(input) == Some((self.term, from)) {
            self.contact =
                Some(Contact { leader: from, at: cluster.time_of(member), evidence: None });
        } else if let Some(contact) = self.contact.as_mut().filter(|it| it.leader == from) {
            contact.evidence = None;
        }
        // Consensus ignores a removed sender, but learns of the removal later than the store.
        if cluster.hosts[member].store().is_some_and(|store| store.has_removed(from)) {
            self.contact = None;
        }
        if let Message::PreVote { last_log: last } = *message {
            self.receive_pre_vote_request(cluster, envelope, last);
        } else if let Message::RequestVote { .. } = message {
            self.campaigns.extend_failover(cluster.time_of(member));
        }
    }

    fn receive_pre_vote_request(&mut self, cluster: &Cluster, request: &Envelope, last: LogId) {
        let rank = |last: LogId| (last.term, last.index);
        let order = self.evidence().and_then(|it| it.last).map(|own| rank(last).cmp(&rank(own)));
        let requests = self.requests.entry(request.from).or_default();
        requests.count += 1;
        requests.may_grant |= self.contact.as_ref().is_none_or(|it| it.evidence.is_some());
        requests.may_deny |= request.term <= self.term || order.is_none_or(Ordering::is_lt);
        if order.is_some_and(|order| order.then(request.to.cmp(&request.from)).is_gt())
            && let Some(turns) = self.evidence().and_then(|it| it.turns.as_mut())
        {
            turns.withdraw(cluster.time_of(index_of(request.to)));
        }
    }

    fn check_contact(&self, cluster: &Cluster, member: usize, turn: &Turn) -> Check {
        let Some(Contact { leader, at, evidence }) = &self.contact else { return Ok(()) };
        let follows = turn.after.leader == Some(*leader) && turn.after.role == RoleKind::Follower;
        if follows == evidence.is_none() {
            return Ok(());
        }
        let (name, facts) =
            (Name(member), self.detection.describe(cluster, member, index_of(*leader)));
        let what = if follows {
            format!("{name} still follows n{leader}; expected it to abandon that leader: {facts}")
        } else {
            format!(
                "{name} abandons its leader without evidence, {} after hearing from it; expected \
                 it to wait {}, or for a new refusal at every URL: {facts}",
                Span(cluster.time_of(member).usable_since(*at)),
                Span(cluster.plan.settings.election_timeout)
            )
        };
        Violation::of(Invariant::ElectionTiming, what)
    }
}

impl Checker for Failover {
    fn on_forced_timeout(&mut self, _: &Cluster, member: usize) -> Check {
        self.followers[member].contact = None;
        self.followers[member].campaigns.excuse_next();
        Ok(())
    }

    fn on_running(&mut self, _: &Cluster, member: usize) -> Check {
        self.followers[member] = Follower::default();
        Ok(())
    }

    fn on_link(
        &mut self,
        cluster: &Cluster,
        member: usize,
        peer: usize,
        event: LinkEvent,
    ) -> Check {
        let (follower, host) = (&mut self.followers[member], &cluster.hosts[member]);
        let is_evidence = follower.detection.on_link(cluster, member, peer, event);
        let Some(view) = host.view().filter(|it| is_evidence && it.leader == Some(id(peer))) else {
            return Ok(());
        };
        follower.campaigns.begin_failover(view.term, cluster.time_of(member));
        if let Some(contact) = &mut follower.contact {
            contact.evidence.get_or_insert_with(|| Evidence {
                last: (!host.corrupted).then_some(view.last),
                turns: Turns::new(cluster, member, id(peer)),
            });
        }
        Ok(())
    }

    fn on_inputs(&mut self, cluster: &Cluster, member: usize, inputs: &[Input]) -> Check {
        if cluster.plan.settings.has_peer_connections()
            && let Some(view) = cluster.hosts[member].view()
        {
            // A member can win and lose its leadership within one turn.
            self.leaders.extend(inputs.iter().filter_map(sending_leader));
            let follower = &mut self.followers[member];
            follower.observe_term(view.term);
            inputs.iter().for_each(|input| follower.receive(cluster, member, input));
        }
        Ok(())
    }

    fn on_round(
        &mut self,
        _: &Cluster,
        member: usize,
        turn: &Turn,
        round: &Round,
        _: bool,
    ) -> Check {
        // A member that has won its own pre-vote is already in the term that its rivals request.
        // It may have yielded to one of them within the same turn.
        if turn.after.vote == Some(id(member)) && turn.after.term > turn.before.term {
            self.followers[member].requests.values_mut().for_each(|open| open.may_deny = true);
        }
        self.has_campaigned =
            round.sends.iter().any(|it| matches!(it.message, Message::PreVote { .. }));
        Ok(())
    }

    fn on_send(&mut self, _: &Cluster, member: usize, envelope: &Envelope, _: u64) -> Check {
        let Message::PreVoteResponse { vote_granted: granted, .. } = envelope.message else {
            return Ok(());
        };
        let (requests, name, to) =
            (&mut self.followers[member].requests, Name(member), envelope.to);
        let Some(open) = requests.remove(&to) else { return Ok(()) };
        if open.count > 1 {
            requests.insert(to, PreVoteRequests { count: open.count - 1, ..open });
        }
        let what = if granted && !open.may_grant {
            format!(
                "{name} grants an early pre-vote without evidence that its leader is down; \
                 expected it to deny n{to} within an election timeout of hearing from the leader"
            )
        } else if !granted && !open.may_deny {
            format!(
                "{name} denies n{to} a pre-vote; expected a grant, because the leader refuses \
                 connections and the log of n{to} is up to date"
            )
        } else {
            return Ok(());
        };
        Violation::of(Invariant::ElectionTiming, what)
    }

    fn on_turn_end(
        &mut self,
        cluster: &Cluster,
        member: usize,
        turn: &Turn,
        ticked: bool,
    ) -> Check {
        if !cluster.plan.settings.has_peer_connections() {
            return Ok(());
        }
        let term = turn.after.term;
        if turn.was_elected() {
            self.leaders.insert(term, id(member));
        }
        if let Some(leader) = turn.after.leader.filter(|it| self.leaders.get(&term) != Some(it)) {
            let what = format!("{} follows n{leader}, which did not win term {term}", Name(member));
            return Violation::of(Invariant::ElectionSafety, what);
        }
        let (follower, now) = (&mut self.followers[member], cluster.time_of(member));
        follower.observe_term(term);
        follower
            .contact
            .take_if(|it| now.usable_since(it.at) >= cluster.election_timeout().0 * TICK);
        follower.check_contact(cluster, member, turn)?;
        follower.detection.check(cluster, member, ticked)?;
        follower.campaigns.check(cluster, member, turn, self.has_campaigned)?;
        let Some(Evidence { turns, .. }) = follower.evidence() else { return Ok(()) };
        turns.take_if(|_| !cluster.raft_model.has_durable_term(member));
        turns.as_mut().map_or(Ok(()), |it| it.check(cluster, member, turn, self.has_campaigned))
    }
}
