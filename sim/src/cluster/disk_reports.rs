//! Passes each member's disk space to the core, and carries the reports between members.
//!
//! As in the server, a report waits at its recipient until the next tick.

use quorate_core::member::{DiskReport, SpaceState};
use quorate_core::types::Ticks;

use super::{Cluster, Name, disk_space, links};
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::time::{Micros, Span, TICK};

/// What a process knows of disks.
#[derive(Debug, Default)]
pub struct Disks {
    pub state: SpaceState,
    /// Reports in flight to it, with their times of arrival and their senders.
    incoming: Vec<(Micros, usize, Option<DiskReport>)>,
}

impl Disks {
    pub fn is_paused(&self) -> bool {
        self.state == SpaceState::Paused
    }
}

/// Runs before each turn of consensus that has a tick.
pub fn tick(cluster: &mut Cluster, member: usize, ticks: Ticks) {
    if !cluster.plan.settings.disk_reports {
        return;
    }
    if cluster.is_former(member) {
        // This stands for the handshake, which shows the release.
        return broadcast(cluster, member, false);
    }
    let ([data, wal], now) = (disk_space::file_systems(cluster, member), cluster.now);
    let Some(running) = cluster.hosts[member].running() else { return };
    for (_, peer, report) in running.disks.incoming.extract_if(.., |(at, ..)| *at <= now) {
        running.consensus.report_peer_disks(id(peer), report);
    }
    let (disks, in_use) = ([data.measured, wal.measured], running.store.size_in_use());
    let output = running.consensus.tick_disks(ticks, disks, in_use);
    let before = std::mem::replace(&mut running.disks.state, output.state);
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
}

fn broadcast(cluster: &mut Cluster, member: usize, has_reports: bool) {
    for peer in (0..cluster.hosts.len()).filter(|peer| *peer != member) {
        let sender = cluster.hosts[member].as_running().filter(|_| has_reports);
        let report =
            sender.map(|it| DiskReport::decode(&it.consensus.disk_report(id(peer)).encode()));
        if links::has_live_route(cluster, member, peer)
            && let Some(at) = cluster.network.report_arrival(cluster.now, member, peer)
            && let Some(running) = cluster.hosts[peer].running()
        {
            running.disks.incoming.push((at, member, report));
        }
    }
}
