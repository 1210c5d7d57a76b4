//! Finds what an idle member still holds in memory or on disk.
//!
//! One leak is harmless, but each fault may add another. So a run ends only when none is left.

use quorate_core::router::{Call, Request};
use quorate_core::wal::ReadDisk;

use super::spare_segments::spare_files;
use crate::cluster::host::Host;
use crate::cluster::router::{self, CallOrigin, PendingCall};
use crate::cluster::{Cluster, Name, v2_expiry};
use crate::workloads::Workloads;

/// Describes a leaked resource, if there is one.
pub fn leftover(cluster: &mut Cluster, workloads: &mut Workloads) -> Option<String> {
    held_for_somebody(cluster, workloads).or_else(|| left_over(cluster))
}

/// Finds resources held on behalf of a client or peer. This is skipped if a member is retired,
/// because others may still wait for it.
fn held_for_somebody(cluster: &mut Cluster, workloads: &mut Workloads) -> Option<String> {
    if cluster.hosts.iter().any(|host| host.retired && !host.in_reserve) {
        return None;
    }
    if let Some(what) = workloads.clients.keepers.unanswered() {
        return Some(what);
    }
    (0..cluster.hosts.len()).find_map(|member| {
        let what = held_by(cluster, member)?;
        Some(format!("{} is idle, but still holds {what}", Name(member)))
    })
}

fn held_by(cluster: &mut Cluster, member: usize) -> Option<&'static str> {
    if v2_expiry::keeps_ended_v2_keys(cluster, member) {
        return Some("expired v2 keys");
    }
    let room = router::wait_limits(cluster, member);
    let running = cluster.hosts[member].running()?;
    if running.snapshots.captures() > 0 {
        return Some("an outgoing snapshot that no member is receiving");
    }
    if running.snapshots.holds_store() {
        return Some("a second store, although it is not receiving a snapshot");
    }
    if running.store.has_to_sweep() {
        return Some("compacted history");
    }
    if running.store.has_to_archive() {
        return Some("old values in memory that are already in the backend");
    }
    if running.store.readers() > 0 {
        return Some("history for a finished read");
    }
    // An idle queue must have capacity for the largest permitted call.
    let id = running.waiters.id();
    let call = PendingCall::New(CallOrigin::Observer, Call::of_client(Request::Status));
    let has_room = running.waiters.wait(id, room.bytes, call).is_ok();
    running.waiters.take(id);
    (!has_room).then_some("queue capacity for finished calls")
}

/// Finds leftover consensus state, log entries or files at any member.
fn left_over(cluster: &Cluster) -> Option<String> {
    let hosts = cluster.hosts.iter().enumerate().filter(|(_, host)| !host.retired);
    hosts.filter_map(|(member, host)| Some((member, left_over_at(cluster, host)?))).next().map(
        |(member, (what, count))| format!("{} is idle, but still has {count} {what}", Name(member)),
    )
}

fn left_over_at(cluster: &Cluster, host: &Host) -> Option<(&'static str, u64)> {
    let running = host.as_running()?;
    if let Some((what, count)) = running.consensus.under_way().next() {
        return Some((what, count as u64));
    }
    if running.inbox.all().is_empty() && !running.received.is_empty() {
        return Some(("messages that are accounted for but not queued", 1));
    }
    let view = running.view;
    // Entries that changed nothing may wait for the next ones that do.
    let kept = running.stored.0.saturating_sub(view.base.index.0);
    if kept
        >= cluster.plan.settings.snapshot_catchup_entries
            + cluster.plan.settings.snapshot_count.max(1)
    {
        return Some(("entries in its log", kept));
    }
    let Ok(snapshots) = host.data.snapshots.list();
    if !snapshots.is_empty() {
        return Some(("snapshot files", snapshots.len() as u64));
    }
    let spare = spare_files(&host.data.log, cluster.layout());
    (spare > 0).then_some(("unneeded WAL files", spare))
}
