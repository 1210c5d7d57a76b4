//! Passes each member's disk space to the core, and carries the reports between members.
//!
//! As in the server, a report waits at its recipient until the next tick.

use std::collections::BTreeMap;

use quorate_core::member::{DiskReport, SpaceState};
use quorate_core::types::{Index, NodeId, Ticks};
use quorate_timeline::Category;

use super::hooks::Hooks;
use super::member_time::MemberTime;
use super::{Cluster, disk_space, links, router, streams};
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::spec;
use crate::base::time::{Micros, Span, TICK};

/// A process's disk space state, and its peers' pending reports.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    pub state: SpaceState,
    pub needs_snapshot: bool,
    pub is_hung: bool,
    /// For the checkers: the last delivered report of each peer, and when it was delivered.
    pub delivered: BTreeMap<NodeId, (Facts, MemberTime)>,
    /// Whether the reports before its last decision could justify a pause: it has space and hears
    /// a quorum with space, or it is short of space and hears a voter for which that is true.
    pub hears_quorum_with_space: bool,
    incoming: Vec<InFlight>,
}

/// What was really true of a member when it sent a report.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    pub sent: Micros,
    /// Its [spare bytes](disk_space::spare).
    pub spare: u64,
    pub hears_quorum_with_space: bool,
    /// Its last log index, and the last one that the recipient had reported to it.
    pub last: Index,
    pub recipient_last: Index,
}

#[derive(Debug)]
struct InFlight {
    arrival: Micros,
    sender: NodeId,
    report: DiskReport,
    facts: Facts,
}

impl Disks {
    /// Keeps a report that has arrived on a stream for the next tick.
    pub(crate) fn receive(&mut self, sender: NodeId, report: DiskReport, facts: Facts) {
        self.incoming.push(InFlight { arrival: 0, sender, report, facts });
    }

    /// Whether clients that require a leader must use another member.
    pub(crate) fn hides_leader(&self) -> bool {
        self.is_paused() || self.is_hung
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.state == SpaceState::Paused
    }
}

/// Runs before each turn of consensus that has a tick.
pub(crate) fn tick(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, ticks: Ticks) {
    if !cluster.plan.settings.disk_reports {
        return;
    }
    let ([data, wal], now) = (disk_space::file_systems(cluster, member), cluster.now);
    let time = cluster.time_of(member);
    let Some(running) = cluster.hosts[member].running() else { return };
    let arrived = running.disks.incoming.extract_if(.., |it| it.arrival <= now);
    for InFlight { sender, report, facts, .. } in arrived {
        running.consensus.report_peer_disks(sender, report);
        running.observing.iter_mut().for_each(|it| it.observer.on_contact(sender));
        running.disks.delivered.insert(sender, (facts, time));
    }
    let hears_quorum = hears_quorum_with_space(cluster, member);
    let Some(running) = cluster.hosts[member].running() else { return };
    running.disks.hears_quorum_with_space = hears_quorum;
    let (disks, in_use) = ([data.measured, wal.measured], running.store.size_in_use());
    let output = running.consensus.tick_disks(ticks, disks, in_use);
    let before = std::mem::replace(&mut running.disks.state, output.state);
    running.disks.needs_snapshot = output.needs_snapshot;
    let was_hung = std::mem::replace(&mut running.disks.is_hung, output.hang.is_some());
    let rejections = running.waiters.set_space_state(output.state);
    if (before == SpaceState::Paused) != running.disks.is_paused() {
        let is_paused = running.disks.is_paused();
        let change = if is_paused { "pauses appends for lack of space" } else { "is not paused" };
        cluster.out.add(Counter::AppendsPaused, is_paused.into());
        cluster.log(member, Category::Raft, format_args!("{change}"));
    }
    if was_hung != output.hang.is_some() {
        let change = if was_hung { "has a working disk again" } else { "has a hung disk" };
        cluster.out.add(Counter::HungDisks, (!was_hung).into());
        cluster.log(member, Category::Raft, format_args!("{change}"));
    }
    if let Some((target, latency)) = output.slow_transfer {
        let latency = Span(latency.0 * TICK);
        cluster.out.count(Counter::SlowDiskTransfers);
        cluster.log(
            member,
            Category::Raft,
            format_args!("transfers leadership to {target}: an fsync takes {latency}"),
        );
    }
    if output.is_report_due {
        broadcast(cluster, member);
    }
    cluster.report(hooks.checker.on_disks(cluster, member, &output));
    router::deliver_responses(cluster, hooks, member, rejections);
}

/// Returns a peer's last report to a member, unless it is older than two election timeouts.
pub(crate) fn recent(cluster: &Cluster, member: usize, peer: NodeId) -> Option<Facts> {
    let (facts, at) = cluster.hosts[member].as_running()?.disks.delivered.get(&peer)?;
    let age = cluster.time_of(member).usable_since(*at);
    (age <= 2 * cluster.plan.settings.election_timeout).then_some(*facts)
}

/// Like [`recent`], but only if the report cannot have expired, however the member counts pauses.
pub(crate) fn current(cluster: &Cluster, member: usize, peer: NodeId) -> Option<Facts> {
    let (facts, at) = cluster.hosts[member].as_running()?.disks.delivered.get(&peer)?;
    let age = cluster.time_of(member).clock_since(*at);
    (age < cluster.plan.settings.election_timeout).then_some(*facts)
}

fn hears_quorum_with_space(cluster: &Cluster, member: usize) -> bool {
    let Some(running) = cluster.hosts[member].as_running() else { return false };
    let (spare, voters) = (disk_space::spare(cluster, member), running.consensus.configuration());
    let with_space = |peer| recent(cluster, member, peer).filter(|it| it.spare > 0);
    let could_lead = |peer: &NodeId| {
        spec::is_voter(voters, *peer)
            && with_space(*peer).is_some_and(|it| it.hears_quorum_with_space)
    };
    (spare > 0 && spec::is_quorum(voters, |it| it == id(member) || with_space(it).is_some()))
        || (spare < disk_space::AMPLE && running.disks.delivered.keys().any(could_lead))
}

fn broadcast(cluster: &mut Cluster, member: usize) {
    let Some(running) = cluster.hosts[member].as_running() else { return };
    let facts = Facts {
        sent: cluster.now,
        spare: disk_space::spare(cluster, member),
        hears_quorum_with_space: running.disks.hears_quorum_with_space,
        last: running.view.last.index,
        recipient_last: Index(0),
    };
    for peer in (0..cluster.hosts.len()).filter(|peer| *peer != member) {
        let Some(sender) = cluster.hosts[member].as_running() else { return };
        let report = DiskReport::decode(&sender.consensus.disk_report(id(peer)).encode());
        let theirs = sender.disks.delivered.get(&id(peer));
        let facts = theirs.map_or(facts, |(it, _)| Facts { recipient_last: it.last, ..facts });
        if cluster.plan.settings.has_peer_streams() {
            streams::send_frame(cluster, member, peer, streams::Frame::DiskReport(report, facts));
        } else if links::has_live_route(cluster, member, peer)
            && let Some(arrival) = cluster.network.report_arrival(cluster.now, member, peer)
            && let Some(running) = cluster.hosts[peer].running()
        {
            running.disks.incoming.push(InFlight { arrival, sender: id(member), report, facts });
        }
    }
}
