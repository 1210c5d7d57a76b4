//! What a leader writes of the other members, and the leases that it renews, held against what has reached it.
//!
//! Stores take its word for whom it hears, who is in step, and that all members are there when the version rises. No
//! store can tell if that is wrong, and a client only in rare moments.
//!
//! Not here: what stores make of it.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{Command, LeaseCheckpoint};
use quorate_core::quorum::Configuration;
use quorate_core::raft::{Entry, Envelope, Message};
use quorate_core::types::{NodeId, Term, Ticks};

use crate::requests::checker::Judge;

/// Who has answered a heartbeat so lately is heard, with any election timeout of this world.
const LATELY: Ticks = Ticks(4);

/// What has reached one process.
#[derive(Default)]
pub struct Contact {
    /// The latest term in which each member has said anything.
    terms: BTreeMap<NodeId, Term>,
    /// The answers to heartbeats since the last flush, and the last one of each member before it.
    fresh: Vec<(NodeId, Term)>,
    echoes: BTreeMap<(NodeId, Term), Ticks>,
    /// When each round of heartbeats has first left, and that time for the last round that each member has echoed.
    rounds: BTreeMap<(Term, u64), Ticks>,
    confirmed: BTreeMap<(NodeId, Term), Ticks>,
    /// When it has last made the checkpoint of a lease void, by its term and the index of the grant.
    voided: BTreeMap<(Term, u64), Ticks>,
}

impl Contact {
    pub fn note(&mut self, Envelope { from, term, message, .. }: &Envelope) {
        let known = self.terms.entry(*from).or_default();
        *known = (*known).max(*term);
        self.fresh
            .extend(matches!(message, Message::HeartbeatEcho { .. }).then_some((*from, *term)));
        if let Message::HeartbeatEcho { round } = message
            && let Some(sent) = self.rounds.get(&(*term, *round))
        {
            let known = self.confirmed.entry((*from, *term)).or_default();
            *known = (*known).max(*sent);
        }
    }

    pub fn sent(&mut self, envelope: &Envelope, now: Ticks) {
        if let Message::Heartbeat { round, .. } = envelope.message {
            self.rounds.entry((envelope.term, round)).or_insert(now);
        }
    }

    /// A leader renews a lease: a quorum has echoed a round that began at `since` or later. An older one leaves time for
    /// another leader to end the lease.
    pub fn check_renewal(
        &self,
        (leader, term): (NodeId, Term),
        voters: &Configuration,
        since: Ticks,
    ) {
        let confirms = |it| it == leader || self.confirmed.get(&(it, term)) >= Some(&since);
        assert!(voters.is_quorum(confirms), "K3: n{leader} renews, unconfirmed since {}", since.0);
    }

    /// A flush is over, before which it was that late.
    pub fn flushed(&mut self, before: Ticks) {
        self.echoes.extend(self.fresh.drain(..).map(|echo| (echo, before)));
    }

    /// A leader with this list of members writes an entry of its term. `interval` is that of its checkpoints.
    pub fn check(
        &mut self,
        entry: &Entry,
        (leader, members): (NodeId, &[Member]),
        interval: Ticks,
        judge: &Judge,
    ) {
        let others = members.iter().map(|it| NodeId(it.id)).filter(|other| *other != leader);
        let action = Command::decode(entry.command.clone()).unwrap().action;
        if let Some(Action::Running(_)) = action {
            for other in others {
                assert!(self.terms.get(&other) >= Some(&entry.term), "{entry} without {other}");
            }
        } else if let Some(Action::LeaseCheckpoint(checkpoint)) = action {
            self.check_checkpoint(entry, checkpoint, (judge.now, interval));
        } else if let Some(Action::MemberChange(change)) = action {
            for other in others {
                let echo = self.echoes.get(&(other, entry.term));
                let is_heard = echo.is_some_and(|at| judge.now.0 - at.0 <= LATELY.0);
                assert!(!is_heard || change.heard.contains(&other.0), "{entry} misses {other}");
            }
            let last = entry.index.0 - 1;
            for other in change.in_step.into_iter().map(NodeId) {
                let held = judge.longest_log(other).0;
                assert!(held >= last - last / 10, "{entry}: {other} is in step with {held}");
            }
        }
    }

    /// No checkpoint follows within `interval` of the entry that makes the last one void: the renewal that waits for that
    /// would have to begin again.
    fn check_checkpoint(
        &mut self,
        entry: &Entry,
        checkpoint: LeaseCheckpoint,
        (now, interval): (Ticks, Ticks),
    ) {
        for lease in checkpoint.leases {
            if lease.remaining.is_none() {
                self.voided.insert((entry.term, lease.since), now);
            } else if let Some(voided) = self.voided.get(&(entry.term, lease.since)) {
                assert!(now.0 >= voided.0 + interval.0, "C4: {entry} overtakes a renewal");
            }
        }
    }
}
