//! Finds what an idle member still holds in memory or on disk.
//!
//! One leak is harmless, but each fault may add another. So a run ends only when none is left.

use quorate_core::router::{Call, Request};
use quorate_core::wal::ReadDisk;
use quorate_timeline::Subject;

use super::spare_segments::spare_files;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::host::Host;
use crate::cluster::origin::CallOrigin;
use crate::cluster::router::{self, PendingCall};
use crate::cluster::{Cluster, Name, v2_expiry};
use crate::workloads::Workloads;

/// Describes a leaked resource, if there is one.
pub(crate) fn find_leak(cluster: &mut Cluster, workloads: &mut Workloads) -> Option<Violation> {
    find_held_resource(cluster, workloads).or_else(|| find_leftover(cluster))
}

/// Finds resources held on behalf of a client or peer. This is skipped if a member is retired,
/// because others may still wait for it.
fn find_held_resource(cluster: &mut Cluster, workloads: &mut Workloads) -> Option<Violation> {
    if cluster.hosts.iter().any(|host| host.retired && !host.is_spare) {
        return None;
    }
    if let Some(what) = workloads.clients.keepers.unanswered() {
        return Some(Violation::new(Invariant::NoLeak, what));
    }
    (0..cluster.hosts.len())
        .find_map(|member| Some(leak(member, &format!("holds {}", held_by(cluster, member)?))))
}

fn leak(member: usize, what: &str) -> Violation {
    let what = format!("{} is idle, but still {what}", Name(member));
    Violation::new(Invariant::NoLeak, what).about([Subject::Member(member)])
}

fn held_by(cluster: &mut Cluster, member: usize) -> Option<&'static str> {
    if v2_expiry::has_overdue_v2_keys(cluster, member) {
        return Some("expired v2 keys");
    }
    let limits = router::wait_limits(cluster, member);
    let running = cluster.hosts[member].running()?;
    if running.snapshots.captures() > 0 {
        return Some("an outgoing snapshot that no member is receiving");
    }
    if running.snapshots.holds_store() {
        return Some("a second store, although it is not receiving a snapshot");
    }
    if running.store.has_pending_compaction() {
        return Some("compacted history");
    }
    if running.store.retained_bytes() > 0 || !running.history.spilled.records().is_empty() {
        return Some("retained records for a finished read");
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
    let fits = running.waiters.wait(id, limits.bytes, call).is_ok();
    running.waiters.take(id);
    (!fits).then_some("queue capacity for finished calls")
}

/// Finds leftover consensus state, log entries or files at any member.
fn find_leftover(cluster: &Cluster) -> Option<Violation> {
    let mut hosts = cluster.hosts.iter().enumerate().filter(|(_, host)| !host.retired);
    hosts.find_map(|(member, host)| {
        let (what, count) = leftover_at(cluster, host)?;
        Some(leak(member, &format!("has {count} {what}")))
    })
}

fn leftover_at(cluster: &Cluster, host: &Host) -> Option<(&'static str, u64)> {
    let running = host.as_running()?;
    if let Some((what, count)) = running.consensus.in_flight().next() {
        return Some((what, count as u64));
    }
    if running.inbox.all().is_empty() && !running.received.is_empty() {
        return Some(("messages that are accounted for but not queued", 1));
    }
    let view = running.view;
    // Entries that changed nothing may wait for the next ones that do.
    let kept = running.stored.0.saturating_sub(view.base.index.0);
    if kept
        >= cluster.plan.settings.trailing_entries + cluster.plan.settings.compaction_batch.max(1)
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
