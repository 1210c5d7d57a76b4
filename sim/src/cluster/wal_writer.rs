//! The WAL actor: plans all waiting writes at once, and executes the file operations one by one.
//!
//! Each operation takes time and takes effect at its end, so a crash can come between any two. This
//! includes the operations that create or repair a WAL at startup.

use quorate_core::member::Input;
use quorate_core::wal::FileOp;
use quorate_timeline::Category;

use super::checker::Check;
use super::events;
use super::hooks::Hooks;
use super::host::{Process, Stage};
use super::symptoms::Symptom;
use super::{Cluster, Name, planner, preallocator, process, timeline};
use crate::base::counters::Counter;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::Micros;
use crate::base::violation::{Invariant, Violation};
use crate::env::disk::Disk;
use crate::plan::{Actor, Moment};

/// The number of fsyncs per million that are slow.
const SLOW_SYNC_PPM: u32 = 20_000;
/// The slowdown of a slow fsync.
const SLOW_FACTOR: u64 = 10;

/// Displays a file operation without its data.
struct OpSummary<'a>(&'a FileOp);

impl std::fmt::Display for OpSummary<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            FileOp::Create { name, size, .. } => write!(f, "create {name} {size}"),
            FileOp::Write { name, offset, bytes } => {
                write!(f, "write {name} {offset}+{}", bytes.len())
            }
            FileOp::Sync { name } => write!(f, "sync {name}"),
            FileOp::Rename { from, to } => write!(f, "rename {from} {to}"),
            FileOp::Remove { name } => write!(f, "remove {name}"),
            FileOp::SyncDir => f.write_str("sync-dir"),
        }
    }
}

/// Completes the current file operation. After the last one, confirms the writes and plans the next
/// batch.
pub(crate) fn run(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> Check {
    let host = &mut cluster.hosts[member];
    let Some(process) = &mut host.process else { return Ok(()) };
    let boot = process.boot;
    let op = process.ops.pop_front();
    if let Some(op) = op {
        if process::fail_on_disk_error(cluster, hooks, member, &op) {
            return Ok(());
        }
        let host = &mut cluster.hosts[member];
        let Some(process) = &mut host.process else { return Ok(()) };
        host.data.log.execute(&op);
        if let FileOp::Write { offset, .. } = op {
            process.last_write_offset = offset;
        }
        let [first, second] = match &op {
            FileOp::Write { offset, bytes, .. } => [*offset, bytes.len() as u64],
            FileOp::Sync { .. }
            | FileOp::Create { .. }
            | FileOp::Rename { .. }
            | FileOp::Remove { .. }
            | FileOp::SyncDir => [0, 0],
        };
        let event = || events::other(member, Category::Disk, OpSummary(&op).to_string());
        cluster.out.trace.add(cluster.now, &[member as u64, first, second], event);
        count_operation(cluster, &op);
        operation_moments(cluster, hooks, member, boot, &op);
        if cluster.is_alive(member, boot) {
            cluster.report(hooks.checker.on_file_op(cluster, member, &op));
        }
    }
    let Some(process) =
        cluster.hosts[member].process.as_mut().filter(|process| process.boot == boot)
    else {
        return Ok(());
    };
    if process.ops.is_empty() {
        finish_plan(cluster, hooks, member)?;
        if cluster.is_alive(member, boot) {
            begin_plan(cluster, member);
        }
    }
    schedule_next(cluster, hooks, member);
    Ok(())
}

/// Begins the next operation, if there is one. It takes some time.
pub(crate) fn schedule_next(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    cluster.report(hooks.checker.on_wal_progress(cluster, member));
    let host = &cluster.hosts[member];
    let Some(Process { ops, .. }) = &host.process else { return };
    if let Some(span) = ops.front().map(|op| latency(cluster, member, &host.data.log, op)) {
        timeline::note_transferee_disk_time(cluster, member, span);
        timeline::note_disk_busy(cluster, member, span);
        cluster.wake_after(member, Actor::Wal, span);
    }
}

/// Reschedules the current operation after a slow-disk fault ends, with the latency that now
/// applies.
pub(crate) fn reschedule(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let Some(process) =
        cluster.hosts[member].process.as_mut().filter(|process| !process.ops.is_empty())
    else {
        return;
    };
    if process.stalls[Actor::Wal as usize] == 0 {
        process.due[Actor::Wal as usize] = None;
        schedule_next(cluster, hooks, member);
    }
}

fn finish_plan(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> Check {
    let host = &mut cluster.hosts[member];
    let preallocating = host.process.as_ref().and_then(Process::preallocating_file);
    let durable = host.data.log.is_durable_but_for(preallocating);
    let Some(process) = &mut host.process else { return Ok(()) };
    match &mut process.stage {
        Stage::Running(running) => {
            let Some(receipt) = running.unsynced.take().map(|unsynced| unsynced.synced()) else {
                return Ok(());
            };
            running.inbox.push(Input::Persisted(receipt));
            if let Some(order) = running.wal.preallocate(&receipt) {
                preallocator::preallocate(cluster, member, order);
            }
            cluster.raft_model.on_receipt(member, receipt.number(), durable)?;
            cluster.wake(member, Actor::Consensus);
            hooks.moment(cluster, member, Moment::Syncs);
            Ok(())
        }
        Stage::Starting(startup) if !startup.is_searching => {
            host.wal_initialized = true;
            planner::continue_startup(cluster, hooks, member)
        }
        Stage::Starting(_) | Stage::Waiting(_) => Ok(()),
    }
}

fn begin_plan(cluster: &mut Cluster, member: usize) {
    let Some(process) = &mut cluster.hosts[member].process else { return };
    let Stage::Running(running) = &mut process.stage else { return };
    if !running.removals.is_empty() {
        process.ops = std::mem::take(&mut running.removals).into();
    }
    if !process.ops.is_empty() || running.writes.is_empty() {
        return;
    }
    if running.wal.must_wait(&running.writes) {
        return cluster.out.count(Counter::PreallocationWaits);
    }
    let writes = std::mem::take(&mut running.writes);
    let mut ops = Vec::new();
    let unsynced = running.wal.plan(&writes, &mut ops);
    assert!(unsynced.operations() > 0, "a plan without operations");
    running.removals = ops.split_off(unsynced.operations());
    running.unsynced = Some(unsynced);
    // WAL segments are named by their number.
    let is_segment = |name: &str| name.starts_with(|first: char| first.is_ascii_digit());
    let removes = |op: &&FileOp| matches!(op, FileOp::Remove { name } if is_segment(name));
    let removal = ops.iter().find(removes).cloned();
    process.ops = ops.into();
    if let Some(op) = removal {
        let what =
            format!("{} delays the acknowledgment of a WAL write until after {op}", Name(member));
        cluster.fail(Violation::new(Invariant::Latency, what));
    }
}

/// Returns the random duration of an operation, scaled by any slow-disk fault.
pub(crate) fn latency(cluster: &Cluster, member: usize, disk: &Disk, op: &FileOp) -> Micros {
    let (host, settings) = (&cluster.hosts[member], &cluster.plan.settings);
    let rng = cluster.keyed_rng("latency").of(member as u64).of(host.boots);
    let last_offset = host.process.as_ref().map_or(0, |process| process.last_write_offset);
    let slow = host.slow.iter().map(|(_, times)| *times).max().unwrap_or(1);
    let span = match op {
        FileOp::Create { name, .. } | FileOp::Remove { name } => {
            spread(settings.disk_write_latency, rng.named(name))
        }
        FileOp::Rename { to, .. } => spread(settings.disk_write_latency, rng.named(to)),
        FileOp::Write { name, offset, .. } => {
            spread(settings.disk_write_latency, rng.named(name).of(*offset))
        }
        FileOp::Sync { name } => {
            let rng = rng.named("sync").named(name).of(last_offset);
            sync_latency(settings.fsync_latency, rng, rng)
        }
        FileOp::SyncDir => {
            // Many directory syncs follow a write at the same offset, and they must not all be
            // slow.
            let rng = rng.named("sync-dir").of(last_offset);
            sync_latency(settings.fsync_latency, rng, rng.named(disk.changed()))
        }
    };
    cluster.out.symptoms.note(member, Symptom::UsesDisk);
    (span * slow).max(1)
}

fn count_operation(cluster: &mut Cluster, op: &FileOp) {
    match op {
        FileOp::Create { .. } => cluster.out.count(Counter::Segments),
        FileOp::Remove { .. } => cluster.out.count(Counter::SegmentsRemoved),
        FileOp::Write { .. } | FileOp::Sync { .. } | FileOp::Rename { .. } | FileOp::SyncDir => {}
    }
}

fn operation_moments(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    boot: u64,
    op: &FileOp,
) {
    if matches!(op, FileOp::Write { .. }) {
        hooks.moment(cluster, member, Moment::Writes);
    }
    if matches!(op, FileOp::Remove { .. }) {
        hooks.moment(cluster, member, Moment::Removes);
    }
    if cluster.is_alive(member, boot) {
        hooks.moment(cluster, member, Moment::Operates);
    }
}

/// Returns a random duration between the minimum and twice the minimum.
fn spread(min: Micros, rng: KeyedRng) -> Micros {
    min + rng.below(min + 1)
}

/// Like `spread`, but occasionally much longer.
fn sync_latency(min: Micros, rng: KeyedRng, slow: KeyedRng) -> Micros {
    let span = spread(min, rng);
    if slow.named("slow").happens(SLOW_SYNC_PPM) { span * SLOW_FACTOR } else { span }
}
