//! Slow is not dead: the guarantees of `slow-link-check`.
//!
//! The leader stays, lease renewals are prompt, nothing large is sent again while it is in transit,
//! and a snapshot starts once for each process that needs it. `liveness` checks that it completes.
//! With `fair-share-check`, no put times out either.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::api::Failure;
use quorate_core::raft::{AppendEntries, Custom, Envelope, Message, RoleKind};
use quorate_core::request::requester_of;
use quorate_core::router::Request;
use quorate_core::snap::SnapshotTask;
use quorate_core::types::{NodeId, Term};

use crate::base::ids::{id, index_of};
use crate::base::time::{Micros, Span};
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::{Check, Checker};
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::raft_model::Turn;
use crate::cluster::timeline::Phase;
use crate::cluster::{Cluster, Name, links};
use crate::plan::Target;

/// A renewal takes up to three round trips: to the leader, a round in progress, and its own.
const RENEWAL_TIMEOUTS: u64 = 3;

#[derive(Debug, Default)]
pub(crate) struct SlowLinks {
    /// The term that the leader must keep.
    term: Option<Term>,
    /// When each pending renewal arrived.
    renewals: BTreeMap<u32, Micros>,
    /// When each pending put that must succeed arrived.
    puts: BTreeMap<u32, Micros>,
    /// What was sent on a working connection and has not arrived, by sender and recipient.
    in_transit: BTreeSet<(NodeId, NodeId, Data)>,
    /// The members that have stored a part of a snapshot, but not all of it.
    receivers: BTreeSet<usize>,
    /// The members whose latest chunk was part of a recovery snapshot.
    recovering: BTreeSet<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Data {
    Entry(u64),
    Proposal(u64),
    Chunk { transfer: u64, offset: u64 },
}

fn data_in(message: &Message) -> Vec<Data> {
    match message {
        Message::AppendEntries(AppendEntries { entries, .. }) => {
            entries.iter().map(|it| Data::Entry(it.index.0)).collect()
        }
        Message::Custom(Custom::Forward { command }) => {
            requester_of(command).iter().map(|it| Data::Proposal(it.n)).collect()
        }
        Message::InstallSnapshot { id, chunk } | Message::RecoveryChunk { id, chunk } => {
            vec![Data::Chunk { transfer: id.0, offset: chunk.offset }]
        }
        _ => Vec::new(),
    }
}

fn has_faults(cluster: &Cluster, member: usize) -> bool {
    let target = cluster.plan.faults.first().and_then(|fault| fault.what.target());
    target == Some(Target::Member(member as u8 + 1))
}

impl Checker for SlowLinks {
    fn on_turn_end(&mut self, cluster: &Cluster, member: usize, turn: &Turn, _: bool) -> Check {
        if !cluster.plan.settings.slow_link_check || cluster.timeline.phase != Phase::Safety {
            return Ok(());
        }
        let Turn { before, after } = turn;
        let Some(term) = self.term else {
            let agrees = |other: usize| {
                let view = cluster.hosts[other].view();
                view.is_none_or(|it| (it.term, it.leader) == (after.term, Some(id(member))))
            };
            let leads = turn.committed() && (0..cluster.hosts.len()).all(agrees);
            self.term = (leads && !has_faults(cluster, member)).then_some(after.term);
            return Ok(());
        };
        let steps_down = before.role == RoleKind::Leader && after.role != RoleKind::Leader;
        let times_out = after.leader.is_none() && !has_faults(cluster, member);
        if steps_down || times_out || after.term > term {
            let what = format!(
                "{} becomes {} in term {}, although the links of term {term}'s leader are only slow",
                Name(member),
                after.role,
                after.term
            );
            return Violation::of(Invariant::LeaderStays, what);
        }
        Ok(())
    }

    fn on_client_request(
        &mut self,
        cluster: &Cluster,
        member: usize,
        number: u32,
        request: &Request,
    ) -> Check {
        if matches!(request, Request::KeepAlive(_))
            && self.term.is_some()
            && !has_faults(cluster, member)
        {
            self.renewals.insert(number, cluster.now);
        }
        if matches!(request, Request::Put(_))
            && self.term.is_some()
            && cluster.plan.settings.fair_share_check
        {
            self.puts.insert(number, cluster.now);
        }
        Ok(())
    }

    fn on_response(
        &mut self,
        cluster: &Cluster,
        member: usize,
        origin: CallOrigin,
        result: &CallResult,
    ) -> Check {
        let CallOrigin::Client(_, number) = origin else { return Ok(()) };
        if let Some(since) = self.puts.remove(&number)
            && let Err(failure @ Failure::Unavailable(_)) = result
        {
            let (name, took) = (Name(member), Span(cluster.now - since));
            let what = format!(
                "{name} fails a put after {took} with \"{failure}\"; expected replication to get \
                 its share of the links"
            );
            return Violation::of(Invariant::Latency, what);
        }
        let took = self.renewals.remove(&number).map_or(0, |since| cluster.now - since);
        let max = RENEWAL_TIMEOUTS * cluster.plan.settings.election_timeout;
        if took > max {
            let (name, took, max) = (Name(member), Span(took), Span(max));
            let what = format!("{name} takes {took} to renew a lease; expected at most {max}");
            return Violation::of(Invariant::Latency, what);
        }
        Ok(())
    }

    fn on_send(&mut self, cluster: &Cluster, member: usize, envelope: &Envelope, _: u64) -> Check {
        let Envelope { from, to, term, ref message } = *envelope;
        if self.term != Some(term) {
            return Ok(());
        }
        for data in data_in(message) {
            if self.in_transit.contains(&(from, to, data)) {
                let what =
                    format!("{}, although its first copy is in transit", wording::sends(envelope));
                return Violation::of(Invariant::Efficiency, what);
            }
            if links::has_live_route(cluster, member, index_of(to)) {
                self.in_transit.insert((from, to, data));
            }
        }
        Ok(())
    }

    fn on_deliver(&mut self, cluster: &Cluster, member: usize, envelope: &Envelope) -> Check {
        let Envelope { from, to, ref message, .. } = *envelope;
        if matches!(message, Message::RecoveryChunk { .. }) {
            self.recovering.insert(member);
        } else if matches!(message, Message::InstallSnapshot { .. })
            && self.recovering.remove(&member)
        {
            // A recovery snapshot is useless once the leader no longer retains the next entry.
            let views = cluster.hosts[member].view().zip(cluster.hosts[index_of(from)].view());
            if views.is_some_and(|(own, leader)| own.last.index < leader.base.index) {
                self.receivers.remove(&member);
            }
        }
        if self.in_transit.is_empty() {
            return Ok(());
        }
        if matches!(message, Message::AppendRejected { .. }) {
            // The follower will also reject the entries that follow.
            self.in_transit
                .retain(|it| !matches!(it, (_, follower, Data::Entry(_)) if *follower == from));
        }
        for data in data_in(message) {
            self.in_transit.remove(&(from, to, data));
        }
        Ok(())
    }

    fn on_snapshot_orders(
        &mut self,
        _: &Cluster,
        member: usize,
        _: &Turn,
        orders: &[SnapshotTask],
    ) -> Check {
        for order in orders.iter().filter(|_| self.term.is_some()) {
            let SnapshotTask::Write { chunk, .. } = order else { continue };
            if chunk.offset == 0 && !self.receivers.insert(member) {
                let what =
                    format!("{}'s snapshot starts over; expected it to resume", Name(member));
                return Violation::of(Invariant::Efficiency, what);
            }
            if chunk.last {
                self.receivers.remove(&member);
            }
        }
        Ok(())
    }

    fn on_running(&mut self, _: &Cluster, member: usize) -> Check {
        self.receivers.remove(&member);
        self.in_transit.retain(|(from, to, _)| ![*from, *to].contains(&id(member)));
        Ok(())
    }
}
