//! Checks a leader's lease renewals, and its claims about other members, against the messages that
//! it received.
//!
//! Stores trust the leader's entries about which members are reachable, which have caught up, and
//! whether all are present when the cluster version rises. No store can detect a false claim, and
//! clients rarely can.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{Command, LeaseCheckpoint};
use quorate_core::quorum::Configuration;
use quorate_core::raft::{Entry, Envelope, Message};
use quorate_core::types::{NodeId, Term, Ticks};

use crate::requests::checker::Checker;

/// A member that responded to a heartbeat this recently is reachable under every election timeout
/// of this world.
const RECENT: Ticks = Ticks(4);

/// A record of the messages that one process has received.
#[derive(Default)]
pub(crate) struct Contact {
    /// The highest term received from each member.
    terms: BTreeMap<NodeId, Term>,
    /// The heartbeat responses since the last flush, and the time of each member's last one before
    /// it.
    fresh: Vec<(NodeId, Term)>,
    echoes: BTreeMap<(NodeId, Term), Ticks>,
    /// When each heartbeat round was first sent, and that time for the latest round that each
    /// member acknowledged.
    rounds: BTreeMap<(Term, u64), Ticks>,
    confirmed: BTreeMap<(NodeId, Term), Ticks>,
    /// When a lease's checkpoint was last invalidated, by term and index of the grant.
    invalidated: BTreeMap<(Term, u64), Ticks>,
}

impl Contact {
    pub(crate) fn received(&mut self, Envelope { from, term, message, .. }: &Envelope) {
        let known = self.terms.entry(*from).or_default();
        *known = (*known).max(*term);
        self.fresh
            .extend(matches!(message, Message::HeartbeatResponse { .. }).then_some((*from, *term)));
        if let Message::HeartbeatResponse { read_round: round } = message
            && let Some(sent) = self.rounds.get(&(*term, *round))
        {
            let known = self.confirmed.entry((*from, *term)).or_default();
            *known = (*known).max(*sent);
        }
    }

    pub(crate) fn sent(&mut self, envelope: &Envelope, now: Ticks) {
        if let Message::Heartbeat { read_round: round, .. } = envelope.message {
            self.rounds.entry((envelope.term, round)).or_insert(now);
        }
    }

    /// Checks that a quorum has acknowledged a heartbeat round sent at or after `since`. With an
    /// older round, another leader could have expired the lease.
    pub(crate) fn check_renewal(
        &self,
        (leader, term): (NodeId, Term),
        voters: &Configuration,
        since: Ticks,
    ) {
        let confirms = |it| it == leader || self.confirmed.get(&(it, term)) >= Some(&since);
        assert!(voters.is_quorum(confirms), "n{leader} renews, unconfirmed since {}", since.0);
    }

    /// Timestamps the new heartbeat responses with the time `before` this flush.
    pub(crate) fn flushed(&mut self, before: Ticks) {
        self.echoes.extend(self.fresh.drain(..).map(|echo| (echo, before)));
    }

    /// Checks an entry that a leader appends in its own term. `interval` is the lease checkpoint
    /// interval.
    pub(crate) fn check(
        &mut self,
        entry: &Entry,
        (leader, members): (NodeId, &[Member]),
        interval: Ticks,
        checker: &Checker,
    ) {
        let others = members.iter().map(|it| NodeId(it.id)).filter(|other| *other != leader);
        let action = Command::decode(entry.command.clone()).unwrap().action;
        if let Some(Action::Running(_)) = action {
            for other in others {
                assert!(self.terms.get(&other) >= Some(&entry.term), "{entry} without {other}");
            }
        } else if let Some(Action::LeaseCheckpoint(checkpoint)) = action {
            self.check_checkpoint(entry, checkpoint, (checker.now, interval));
        } else if let Some(Action::MemberChange(change)) = action {
            for other in others {
                let echo = self.echoes.get(&(other, entry.term));
                let is_reachable = echo.is_some_and(|at| checker.now.0 - at.0 <= RECENT.0);
                assert!(
                    !is_reachable || change.active.contains(&other.0),
                    "{entry} misses {other}"
                );
            }
            let last = entry.index.0 - 1;
            for other in change.promotable.into_iter().map(NodeId) {
                let held = checker.longest_log(other).0;
                assert!(held >= last - last / 10, "{entry}: {other} is in step with {held}");
            }
        }
    }

    /// Checks that no checkpoint follows within `interval` of an invalidation. Otherwise the
    /// renewal that waits for the invalidation would have to restart.
    fn check_checkpoint(
        &mut self,
        entry: &Entry,
        checkpoint: LeaseCheckpoint,
        (now, interval): (Ticks, Ticks),
    ) {
        for lease in checkpoint.leases {
            if lease.remaining.is_none() {
                self.invalidated.insert((entry.term, lease.since), now);
            } else if let Some(invalidated) = self.invalidated.get(&(entry.term, lease.since)) {
                assert!(now.0 >= invalidated.0 + interval.0, "{entry} overtakes a renewal");
            }
        }
    }
}
