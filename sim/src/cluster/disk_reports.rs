//! Passes each member's disk space to the core, and carries the reports between members.
//!
//! As in the server, a report waits at its recipient until the next tick.

use std::collections::BTreeMap;

use quorate_core::member::{DiskReport, SpaceState};
use quorate_core::types::{NodeId, Ticks};

use super::hooks::Hooks;
use super::{Cluster, Name, disk_space, links, router};
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::time::{Micros, Span, TICK};

/// A process's disk space state, and its peers' pending reports.
#[derive(Debug, Default)]
pub struct Disks {
    pub state: SpaceState,
    /// For the checker: the [spare bytes](disk_space::spare) that each peer really had when it sent
    /// its last delivered report, or `None` if its release predates reports.
    pub spare_at_peers: BTreeMap<NodeId, Option<u64>>,
    incoming: Vec<InFlight>,
}

#[derive(Debug)]
struct InFlight {
    arrival: Micros,
    sender: NodeId,
    report: Option<DiskReport>,
    spare: u64,
}

impl Disks {
    pub fn is_paused(&self) -> bool {
        self.state == SpaceState::Paused
    }
}

/// Runs before each turn of consensus that has a tick.
pub fn tick(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, ticks: Ticks) {
    if !cluster.plan.settings.disk_reports {
        return;
    }
    if cluster.runs_old_release(member) {
        // This stands for the handshake, which shows the release.
        return broadcast(cluster, member, false);
    }
    let ([data, wal], now) = (disk_space::file_systems(cluster, member), cluster.now);
    let Some(running) = cluster.hosts[member].running() else { return };
    let arrived = running.disks.incoming.extract_if(.., |it| it.arrival <= now);
    for InFlight { sender, report, spare, .. } in arrived {
        running.consensus.report_peer_disks(sender, report);
        running.disks.spare_at_peers.insert(sender, report.map(|_| spare));
    }
    let (disks, in_use) = ([data.measured, wal.measured], running.store.size_in_use());
    let output = running.consensus.tick_disks(ticks, disks, in_use);
    let before = std::mem::replace(&mut running.disks.state, output.state);
    let rejections = running.waiters.set_space_state(output.state);
    if (before == SpaceState::Paused) != running.disks.is_paused() {
        let is_paused = running.disks.is_paused();
        let change = if is_paused { "pauses appends for lack of space" } else { "is not paused" };
        cluster.out.add(Counter::AppendsPaused, is_paused.into());
        cluster.log(format_args!("{} {change}", Name(member)));
    }
    if let Some((target, latency)) = output.slow_transfer {
        let (name, latency) = (Name(member), Span(latency.0 * TICK));
        cluster.out.count(Counter::SlowDiskTransfers);
        cluster
            .log(format_args!("{name} transfers leadership to {target}: an fsync takes {latency}"));
    }
    if output.is_report_due {
        broadcast(cluster, member, true);
    }
    cluster.report(hooks.checker.on_space_state(cluster, member));
    router::deliver_responses(cluster, hooks, member, rejections);
}

fn broadcast(cluster: &mut Cluster, member: usize, has_reports: bool) {
    let spare = disk_space::spare(cluster, member);
    for peer in (0..cluster.hosts.len()).filter(|peer| *peer != member) {
        let sender = cluster.hosts[member].as_running().filter(|_| has_reports);
        let report =
            sender.map(|it| DiskReport::decode(&it.consensus.disk_report(id(peer)).encode()));
        if links::has_live_route(cluster, member, peer)
            && let Some(arrival) = cluster.network.report_arrival(cluster.now, member, peer)
            && let Some(running) = cluster.hosts[peer].running()
        {
            running.disks.incoming.push(InFlight { arrival, sender: id(member), report, spare });
        }
    }
}
