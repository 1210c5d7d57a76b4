//! The snapshotter actor: captures outgoing snapshots, and persists and installs incoming ones.
//!
//! Each file operation and each step of replacing the backend takes time, and a crash can follow
//! it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use quorate_core::member::Input;
use quorate_core::snap::{
    Chunk, ChunkOutcome, IncomingId, OutgoingId, SnapshotFiles, SnapshotSpace, SnapshotTask,
};
use quorate_core::snapshotter::{PendingChunk, SnapshotRejection, Snapshotter};
use quorate_core::store::{Recent, RefillStep, Values};
use quorate_core::types::{LogId, NodeId};
use quorate_core::wal::{FileOp, Identity};
use quorate_timeline::{Category, Subject};

use super::checker::Check;
use super::events;
use super::hooks::Hooks;
use super::symptoms::Symptom;
use super::timeline::Phase;
use super::{
    CLUSTER, Cluster, Name, activities, backend_reads, disk_space, lost_backend, membership,
    releases, sweeper, values, wal_writer, watch_hub,
};
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::subjects;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::raft_model::State;
use crate::env::archive::ReadError;
use crate::plan::{Actor, Moment};

/// The snapshotter of one process.
#[derive(Debug)]
pub(crate) struct Snapshots {
    snapshotter: Snapshotter,
    /// The values for the next chunk to send.
    values: Values,
    orders: VecDeque<SnapshotTask>,
    /// Operations on the snapshot files, the first of them in progress.
    pub ops: VecDeque<FileOp>,
    /// The chunk that is being persisted. Consensus is notified when its file operations complete.
    persisting: Option<PendingChunk>,
    /// The incoming snapshot, and the end offset of its latest chunk.
    received: Option<(IncomingId, u64)>,
    /// Whether a chunk of that snapshot was rejected for lack of disk space.
    ran_out_of_space: bool,
    /// The snapshot that the applier is to install.
    pub install: Option<LogId>,
    /// The snapshot that the store has already installed, its revision, and the remaining steps to
    /// replace the backend.
    refill: Option<(LogId, i64, VecDeque<RefillStep>)>,
}

impl Snapshots {
    /// Whether no snapshot is being persisted or installed.
    pub(crate) fn is_idle(&self) -> bool {
        let Self { orders, ops, persisting, install, refill, .. } = self;
        orders.is_empty()
            && ops.is_empty()
            && persisting.is_none()
            && install.is_none()
            && refill.is_none()
    }

    /// Whether the only pending order is to persist the last chunk of a snapshot.
    pub(crate) fn is_last_chunk_next(&self) -> bool {
        let is_last =
            |order: &SnapshotTask| matches!(order, SnapshotTask::Write { chunk, .. } if chunk.last);
        self.orders.len() == 1 && self.orders.iter().all(is_last)
    }

    pub(crate) fn new(
        (recent, cache_bytes): (Recent, u64),
        member: usize,
        chunk_bytes: usize,
        snapshot_files: SnapshotFiles,
    ) -> Self {
        let identity = Identity { cluster: CLUSTER, member: id(member) };
        let snapshotter =
            Snapshotter::new(identity, chunk_bytes, snapshot_files).caching(recent, cache_bytes);
        Self {
            snapshotter,
            values: Values::deferred(),
            orders: VecDeque::new(),
            ops: VecDeque::new(),
            persisting: None,
            received: None,
            ran_out_of_space: false,
            install: None,
            refill: None,
        }
    }

    /// Returns the number of outgoing snapshots that are being captured.
    pub(crate) fn captures(&self) -> usize {
        self.snapshotter.captures()
    }

    /// Whether it holds a complete or partial store built from a received snapshot.
    pub(crate) fn holds_store(&self) -> bool {
        self.snapshotter.holds_store()
    }

    pub(crate) fn enqueue(&mut self, orders: Vec<SnapshotTask>) {
        self.orders.extend(orders);
    }

    /// Whether the backend is being replaced.
    pub(crate) fn is_replacing_backend(&self) -> bool {
        self.refill.is_some()
    }
}

/// Completes the current file operation, if any, and continues with the next order.
pub(crate) fn run(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> Check {
    let host = &mut cluster.hosts[member];
    let Some(boot) = host.boot() else { return Ok(()) };
    let Some(running) = host.running() else { return Ok(()) };
    if let Some(op) = running.snapshots.ops.pop_front() {
        host.data.snapshots.execute(&op);
        cluster.log(member, Category::Snapshots, format_args!("shelf {op}"));
        hooks.moment(cluster, member, Moment::Operates);
        if !cluster.is_alive(member, boot) {
            return Ok(());
        }
        cluster.report(hooks.checker.on_file_op(cluster, member, &op));
    }
    finish_persisting(cluster, hooks, member)?;
    if cluster.is_alive(member, boot) {
        next_order(cluster, hooks, member)?;
    }
    Ok(())
}

fn finish_persisting(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> Check {
    let host = &mut cluster.hosts[member];
    let durable = host.data.snapshots.is_durable();
    let Some(running) = host.running() else { return Ok(()) };
    if !running.snapshots.ops.is_empty() {
        return Ok(());
    }
    let Some(persisting) = running.snapshots.persisting.take() else { return Ok(()) };
    let input = persisting.done();
    if let Input::ChunkWritten { outcome: ChunkOutcome::Complete(_), .. } = input
        && !durable
    {
        let what = format!(
            "{} reported a snapshot as persisted with unsynced writes; expected an fsync first",
            Name(member)
        );
        return Violation::of(Invariant::Durability, what);
    }
    running.inbox.push(input);
    cluster.wake(member, Actor::Consensus);
    hooks.moment(cluster, member, Moment::StoresChunk);
    Ok(())
}

/// Returns the disk space available for a chunk. Half of the processes notice a full disk in
/// advance, and the others only when they write. In plans that corrupt chunks, the first half also
/// see occasional shortages.
fn space_for_snapshot(cluster: &Cluster, member: usize, chunk: &Chunk) -> SnapshotSpace {
    let host = &cluster.hosts[member];
    let rng = || cluster.keyed_rng("snapshot space").of(member as u64).of(host.boots);
    let is_tight = cluster.plan.settings.corrupt_chunk_every > 0
        && cluster.timeline.phase == Phase::Safety
        && rng().of(cluster.now).below(8) == 0;
    if (is_tight || !host.full.is_empty()) && rng().below(2) == 0 {
        cluster.out.symptoms.note(member, Symptom::NoSpace);
        return SnapshotSpace { free: 0, store: 0 };
    }
    let [data, wal] = disk_space::file_systems(cluster, member).map(|disk| disk.measured);
    let is_needed = host.as_running().is_some_and(|it| it.disks.needs_snapshot);
    let free = disk_space::state(cluster, member).free_for_chunk(is_needed, [data, wal], chunk);
    SnapshotSpace { free, store: 0 }
}

fn next_order(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> Check {
    let Some(running) = cluster.hosts[member].running() else { return Ok(()) };
    let snapshots = &mut running.snapshots;
    let mut ops = Vec::new();
    if snapshots.ops.is_empty() {
        match snapshots.orders.pop_front() {
            None => return Ok(()),
            Some(order @ SnapshotTask::Read { id: outgoing, offset, .. }) => {
                match capture(cluster, member, outgoing, offset) {
                    Ok(Poll::Ready(())) => {}
                    Ok(Poll::Pending) => {
                        if let Some(running) = cluster.hosts[member].running() {
                            running.snapshots.orders.push_front(order);
                        }
                        let pause = values::step_pause(cluster, member);
                        cluster.wake_after(member, Actor::Snapshotter, pause);
                        return Ok(());
                    }
                    Err(error) => backend_reads::exit(cluster, hooks, member, error),
                }
            }
            Some(SnapshotTask::Release { id: outgoing, .. }) => {
                snapshots.snapshotter.release(outgoing);
            }
            Some(SnapshotTask::Write { id, from, chunk }) => {
                persist_chunk(cluster, hooks, member, (id, from), &chunk, &mut ops)?;
            }
            Some(SnapshotTask::Install(_)) => unreachable!("the applier installs a snapshot"),
            Some(SnapshotTask::Delete(snapshot)) => {
                snapshots.snapshotter.forget(snapshot, &mut ops);
                if snapshots.holds_store() {
                    let what = format!(
                        "{} still holds the store of discarded snapshot {snapshot}; expected none",
                        Name(member)
                    );
                    return Violation::of(Invariant::NoLeak, what);
                }
            }
        }
    }
    let Some(running) = cluster.hosts[member].running() else { return Ok(()) };
    running.snapshots.ops.extend(ops);
    schedule_next(cluster, member);
    Ok(())
}

/// Passes the next chunk of an outgoing snapshot to consensus, or requests its values.
fn capture(
    cluster: &mut Cluster,
    member: usize,
    outgoing: OutgoingId,
    offset: u64,
) -> Result<Poll<()>, ReadError> {
    let running = cluster.hosts[member].running().expect("it has an order");
    if offset == 0 && !running.snapshots.values.is_waiting() && running.applier.is_suspended() {
        let index = running.store.applied().index.next();
        cluster.log(
            member,
            Category::Snapshots,
            format_args!("begins a snapshot while entry {index} is suspended"),
        );
        cluster.out.count(Counter::SnapshotsMidEntry);
    }
    backend_reads::load_in(cluster, member, "a snapshot", |it| &mut it.snapshots.values)?;
    let corrupts = should_corrupt(cluster, member, outgoing, offset);
    let running = cluster.hosts[member].running().expect("it has an order");
    let Snapshots { snapshotter, values, .. } = &mut running.snapshots;
    let captured =
        backend_reads::step(|| snapshotter.capture(&running.store, outgoing, offset, values))?;
    if values.is_waiting() {
        activities::observe(cluster, member);
        return Ok(Poll::Pending);
    }
    if let Some(captured) = captured {
        running.inbox.push(if corrupts { corrupt_chunk(captured) } else { captured });
    }
    cluster.out.add(Counter::ChunksCorrupted, u64::from(corrupts));
    cluster.out.add(Counter::SnapshotsBegun, u64::from(offset == 0));
    cluster.out.count(Counter::SnapshotChunks);
    cluster.wake(member, Actor::Consensus);
    Ok(Poll::Ready(()))
}

fn persist_chunk(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    (transfer, from): (IncomingId, NodeId),
    chunk: &Chunk,
    ops: &mut Vec<FileOp>,
) -> Check {
    let space = space_for_snapshot(cluster, member, chunk);
    let Some(running) = cluster.hosts[member].running() else { return Ok(()) };
    let snapshots = &mut running.snapshots;
    let received = snapshots.received.filter(|(incoming, _)| *incoming == transfer);
    let (offset, expected) = (chunk.offset, received.map_or(0, |(_, end)| end));
    snapshots.received = Some((transfer, chunk.end()));
    if offset != 0 && offset != expected {
        let name = Name(member);
        let what =
            format!("{name} accepted a snapshot chunk at byte {offset}; expected {expected}");
        return Violation::of(Invariant::ReplicaEquality, what);
    }
    let (persisting, error) = snapshots.snapshotter.keep(transfer, chunk, space, ops);
    snapshots.persisting = Some(persisting);
    let lacks_space = matches!(error, Some(SnapshotRejection::NoRoom(_)));
    let is_first = chunk.offset == 0;
    snapshots.ran_out_of_space = lacks_space || (snapshots.ran_out_of_space && !is_first);
    let must_accept = !snapshots.ran_out_of_space && cluster.plan.settings.corrupt_chunk_every == 0;
    cluster.out.add(Counter::ChunksWithoutSpace, u64::from(lacks_space));
    hooks.checker.on_snapshot_chunk(cluster, member, chunk.offset)?;
    let Some(error) = error else { return Ok(()) };
    let name = Name(member);
    cluster.log(member, Category::Snapshots, format_args!("refuses {}: {error}", chunk));
    if !must_accept {
        return Ok(());
    }
    // The network never corrupts messages, so the sender is at fault.
    let what = format!(
        "{name} rejected the chunk at byte {offset} from n{from} ({error}); expected a valid snapshot"
    );
    let members = [subjects::node(from), Subject::Member(member)];
    Err(Violation::new(Invariant::ReplicaEquality, what).about(members))
}

/// Whether to corrupt this outgoing chunk.
fn should_corrupt(cluster: &Cluster, member: usize, outgoing: OutgoingId, offset: u64) -> bool {
    let one_in = cluster.plan.settings.corrupt_chunk_every;
    let rng = cluster.keyed_rng("corrupt chunk").of(member as u64).of(cluster.hosts[member].boots);
    one_in > 0
        && cluster.timeline.phase == Phase::Safety
        && rng.of(outgoing.0).of(offset).below(one_in) == 0
}

/// Schedules the completion of the next file operation, or a turn for the next order.
fn schedule_next(cluster: &mut Cluster, member: usize) {
    let scheduling_delay = cluster.plan.settings.scheduling_delay;
    let Some(running) = cluster.hosts[member].running() else { return };
    let span = match running.snapshots.ops.front().cloned() {
        Some(op) => {
            wal_writer::latency(cluster, member, &cluster.hosts[member].data.snapshots, &op)
        }
        None => scheduling_delay,
    };
    cluster.wake_after(member, Actor::Snapshotter, span);
}

/// Replaces the store by a snapshot that has arrived completely.
pub(crate) fn install(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> Check {
    let host = &mut cluster.hosts[member];
    let Some(running) = host.running() else { return Ok(()) };
    let Some(snapshot) = running.snapshots.install.take() else { return Ok(()) };
    let mut ready = running.snapshots.snapshotter.take_ready(snapshot);
    let history = values::attach(cluster, member, &mut ready);
    let host = &mut cluster.hosts[member];
    history.read_snapshot(host.data.snapshot_file(snapshot), ready.revision());
    let Some(running) = host.running() else { return Ok(()) };
    let (_, input) = quorate_core::member::install(&mut running.store, ready);
    std::mem::replace(&mut running.history, history).clear();
    running.readers.on_install();
    running.streams.on_install();
    running.installed_at = Some(cluster.now);
    running.installed_revision = Some(running.store.revision());
    running.held.note_retaining(false);
    running.held.note_blocked(false, Duration::from_micros(cluster.now));
    let loads = usize::from(running.hub_load.is_some()) + running.loader.len();
    cluster.out.add(Counter::LoadsAcrossInstalls, loads as u64);
    cluster.out.add(Counter::ResponsesAcrossInstalls, running.readers.responses() as u64);
    let state = State::from(&running.store);
    running.image.clear();
    running.batches.clear();
    running.v2_expiry.recheck();
    running.inbox.push(input);
    let steps = host
        .data
        .refill_steps(CLUSTER, snapshot)
        .unwrap_or_else(|error| panic!("{}: {error}", Name(member)));
    if let Some(running) = host.running() {
        running.snapshots.refill = Some((snapshot, running.store.revision(), steps.into()));
    }
    cluster.out.trace.add(cluster.now, &[member as u64, snapshot.index.0], || {
        let event = events::other(member, Category::Snapshots, format!("installs {snapshot}"));
        event.about([subjects::entry(snapshot), Subject::Compaction])
    });
    cluster.out.count(Counter::SnapshotsInstalled);
    lost_backend::mark_recovered(cluster, member);
    hooks.checker.on_apply_wakeup(cluster, member)?;
    // It cannot tell which writes the snapshot contains (KV-38).
    hooks.checker.on_calls_excused(cluster, member)?;
    cluster.raft_model.on_install(member, snapshot)?;
    hooks.checker.on_store_change(cluster, member)?;
    cluster.raft_model.on_load(member, snapshot.index, state)?;
    watch_hub::reopen_hub(cluster, member);
    sweeper::wake_sweeper(cluster, member);
    cluster.wake(member, Actor::Consensus);
    cluster.wake_after(member, Actor::Storage, cluster.plan.settings.disk_write_latency);
    membership::members_changed(cluster, hooks, member);
    hooks.moment(cluster, member, Moment::Installs);
    releases::exit_if_too_old(cluster, hooks, member);
    Ok(())
}

/// Takes one step of replacing the backend.
pub(crate) fn replace_backend_step(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let span = cluster.plan.settings.disk_write_latency;
    let host = &mut cluster.hosts[member];
    let Some(boot) = host.boot() else { return };
    let Some(running) = host.running() else { return };
    let Some((snapshot, revision, steps)) = &mut running.snapshots.refill else { return };
    let (snapshot, revision, step) = (*snapshot, *revision, steps.pop_front());
    match step {
        Some(step) => host.data.refill_step(step),
        None => {
            running.snapshots.refill = None;
            running.written = running.written.max(snapshot.index);
            running.stored = running.written;
            running.synced_at = cluster.now;
            running.inbox.push(Input::Installed(snapshot));
            let history = Arc::clone(&running.history);
            history.fill(&host.data.store, revision);
            cluster.wake(member, Actor::Consensus);
        }
    }
    sweeper::wake_sweeper(cluster, member);
    cluster.report(hooks.checker.on_backend_step(cluster, member, "replace"));
    cluster.wake_after(member, Actor::Storage, span);
    hooks.moment(cluster, member, Moment::Stores);
    if cluster.is_alive(member, boot) {
        hooks.moment(cluster, member, Moment::Replaces);
    }
}

/// Flips one bit of a captured chunk.
fn corrupt_chunk(captured: Input) -> Input {
    let Input::ChunkRead { id: outgoing, mut chunk } = captured else { return captured };
    let mut bytes = chunk.bytes.to_vec();
    let middle = bytes.len() / 2;
    if let Some(byte) = bytes.get_mut(middle) {
        *byte ^= 1;
    }
    chunk.bytes = bytes.into();
    Input::ChunkRead { id: outgoing, chunk }
}
