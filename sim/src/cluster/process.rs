//! Kills, stalls and retires processes.

use quorate_core::startup::RejectReason;
use quorate_core::wal::FileOp;
use quorate_timeline::{Category, DOWN, Kind};

use super::event::ProcessChange;
use super::events;
use super::hooks::Hooks;
use super::host::Stage;
use super::symptoms::Symptom;
use super::{Cluster, consensus, links};
use crate::base::counters::Counter;
use crate::plan::Actor;

/// Fails a file operation and kills the process, if a disk fault applies. Returns whether it did.
pub(crate) fn fail_on_disk_error(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    op: &FileOp,
) -> bool {
    let rng = cluster.keyed_rng("eio").of(member as u64).of(cluster.hosts[member].boots);
    let host = &mut cluster.hosts[member];
    let (failing, full) = (!host.failing.is_empty(), !host.full.is_empty());
    let (counter, reason) = match op {
        FileOp::Sync { name } if failing => {
            let outage = host.data.log.fail_sync(name, rng.named(name));
            cluster.out.add(Counter::SectorsLost, outage.lost);
            (Counter::DiskErrors, "input/output error at a sync")
        }
        FileOp::SyncDir if failing => (Counter::DiskErrors, "input/output error at a sync"),
        FileOp::Create { .. } if full => (Counter::FullDisks, "no space left for a new file"),
        FileOp::Sync { .. }
        | FileOp::SyncDir
        | FileOp::Create { .. }
        | FileOp::Write { .. }
        | FileOp::Rename { .. }
        | FileOp::Remove { .. } => return false,
    };
    cluster.out.count(counter);
    let symptom = if counter == Counter::FullDisks { Symptom::NoSpace } else { Symptom::IoError };
    cluster.out.symptoms.note(member, symptom);
    cluster.log(member, Category::Members, format_args!("ends: {reason}"));
    if let Some(process) = &mut cluster.hosts[member].process {
        process.ops.clear(); // The operations after it are never begun.
    }
    crash(cluster, hooks, member, false);
    true
}

/// Retires a member that cannot start because its WAL is beyond repair.
pub(crate) fn reject_startup(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    error: &dyn std::fmt::Display,
) {
    cluster.log(member, Category::Members, format_args!("refuses to start: {error}"));
    cluster.out.count(Counter::WalsUnrepairable);
    crash(cluster, hooks, member, false);
    cluster.hosts[member].retired = true;
}

/// Kills a process and discards its volatile state. A power loss also drops unsynced writes.
pub(crate) fn crash(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, power_loss: bool) {
    let rng = cluster.keyed_rng("crash").of(member as u64).of(cluster.hosts[member].boots);
    let host = &mut cluster.hosts[member];
    let Some(process) = host.process.take() else { return };
    cluster.out.changes.push(ProcessChange::Killed(member));
    links::close_connections(cluster, member, process.boot, power_loss);
    let what = if power_loss { "loses power" } else { "is killed" };
    let event = || events::of(member, Kind::Role { role: DOWN, term: None }, what.to_owned());
    cluster.out.trace.add(cluster.now, &[member as u64, power_loss.into()], event);
    cluster.out.count(if power_loss { Counter::PowerLosses } else { Counter::Crashes });
    let host = &mut cluster.hosts[member];
    if let Some(op) = process.ops.front() {
        host.data.log.interrupt(op, rng.named("interrupt"));
    }
    if let Some(op) = process.snapshot_op() {
        host.data.snapshots.interrupt(op, rng.named("interrupt snapshot"));
    }
    if power_loss {
        let outage = host.data.log.lose_power(rng.named("disk"));
        cluster.out.add(Counter::SectorsLost, outage.lost);
        cluster.out.add(Counter::SectorsKept, outage.kept);
        cluster.out.add(Counter::DirectoryChangesLost, outage.names);
        host.data.snapshots.lose_power(rng.named("snapshots"));
        host.data.identity.lose_power(rng.named("identity"));
    }
    let lost_batches = host.data.store.crash(rng.named("backend"), power_loss);
    cluster.out.add(Counter::BackendRollbacks, u64::from(lost_batches > 0));
    if let Stage::Running(running) = &process.stage {
        let was_compacting = running.store.has_pending_compaction();
        cluster.out.add(Counter::SweepsInterrupted, u64::from(was_compacting));
    }
    cluster.report(hooks.checker.on_wal_progress(cluster, member));
    let mut lost = Vec::new();
    match process.stage {
        Stage::Starting(_) | Stage::Waiting(_) => cluster.out.count(Counter::StartCrashes),
        Stage::Running(mut running) => {
            lost.extend(running.waiters.stop().chain(running.calls).map(|call| call.origin()));
            lost.extend(running.loader.calls().chain(running.responses.calls()));
        }
    }
    hooks.callers.on_crash(cluster, member, &lost);
}

pub(crate) fn stall_all(cluster: &mut Cluster, member: usize, on: bool) {
    Actor::ALL.iter().for_each(|actor| stall(cluster, member, *actor, on));
}

pub(crate) fn stall(cluster: &mut Cluster, member: usize, actor: Actor, on: bool) {
    let missed_turn = cluster.hosts[member].stall(actor, on, cluster.now);
    if missed_turn {
        cluster.wake(member, actor);
    }
    if !on && actor == Actor::Consensus && !cluster.hosts[member].is_stalled(actor) {
        consensus::set_tick_timer(cluster, member);
    }
}

/// Permanently stops a member whose data directory was rejected.
pub(crate) fn retire(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    reason: RejectReason,
) {
    cluster.log(member, Category::Members, format_args!("is refused: {reason:?}"));
    cluster.out.count(Counter::DirectoriesRejected);
    crash(cluster, hooks, member, false);
    cluster.hosts[member].retired = true;
    hooks.callers.on_retired(member);
}
