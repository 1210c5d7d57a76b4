//! The preallocator: creates the next WAL segment while the WAL writer continues.
//!
//! It keeps the file open and fills it even after a rename. If the WAL used the segment too early,
//! the preallocator would overwrite records with zeros, as the real one would.

use std::collections::VecDeque;

use quorate_core::wal::{FileOp, Preallocated, Preallocation};
use quorate_timeline::Category;

use super::hooks::Hooks;
use super::host::Host;
use super::symptoms::Symptom;
use super::{Cluster, process, timeline, wal_writer};
use crate::base::counters::Counter;
use crate::base::time::Micros;
use crate::env::disk::{Disk, OpenFile};
use crate::plan::{Actor, Moment};

/// The time to fill a file, as a multiple of the write latency.
const FILL_LATENCY_FACTOR: Micros = 20;

/// The preallocator of one process.
#[derive(Debug, Default)]
pub(crate) struct Preallocator {
    /// The WAL's requests. The first is in progress.
    requests: VecDeque<Preallocation>,
    /// The number of completed operations of the first request.
    done: usize,
    /// The file that it has open.
    open_file: Option<OpenFile>,
}

impl Preallocator {
    /// Returns the name of the file that is being created. The WAL does not use it yet.
    pub(crate) fn current_file(&self) -> Option<&str> {
        match self.requests.front()?.ops.first()? {
            FileOp::Create { name, .. } => Some(name),
            FileOp::Write { .. }
            | FileOp::Sync { .. }
            | FileOp::Rename { .. }
            | FileOp::Remove { .. }
            | FileOp::SyncDir => None,
        }
    }

    /// The operation in progress.
    fn op(&self) -> Option<FileOp> {
        self.requests.front()?.ops.get(self.done).cloned()
    }

    /// Begins the next operation: a new file is visible before it is filled.
    fn begin(&mut self, disk: &mut Disk) {
        if let Some(FileOp::Create { name, .. }) = self.op() {
            self.open_file = Some(disk.create_empty(&name));
        }
    }

    /// Completes the current operation. After the last one, returns the result for the WAL.
    fn end(&mut self, op: &FileOp, disk: &mut Disk) -> Option<Preallocated> {
        match (op, self.open_file) {
            (FileOp::Create { size, .. }, Some(held)) => disk.fill(held, *size),
            (FileOp::Sync { .. }, Some(held)) => disk.sync_open(held),
            (op, _) => disk.execute(op),
        }
        self.done += 1;
        if self.op().is_some() { None } else { self.finish().map(Preallocation::done) }
    }

    fn finish(&mut self) -> Option<Preallocation> {
        (self.done, self.open_file) = (0, None);
        self.requests.pop_front()
    }
}

impl Host {
    fn preallocator(&mut self) -> Option<(&mut Disk, &mut Preallocator)> {
        let Self { data, process, .. } = self;
        Some((&mut data.log, &mut process.as_mut()?.running()?.preallocator))
    }
}

/// Queues the WAL's request for a segment.
pub(crate) fn preallocate(cluster: &mut Cluster, member: usize, request: Preallocation) {
    let Some((_, preallocator)) = cluster.hosts[member].preallocator() else { return };
    preallocator.requests.push_back(request);
    if preallocator.requests.len() == 1 {
        begin_next_op(cluster, member);
    }
}

/// Completes the current operation, and begins the next.
pub(crate) fn run(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let Some(boot) = cluster.hosts[member].boot() else { return };
    if complete_op(cluster, hooks, member) && cluster.is_alive(member, boot) {
        begin_next_op(cluster, member);
    }
}

/// Begins the next operation, which takes some time.
fn begin_next_op(cluster: &mut Cluster, member: usize) {
    let Some((disk, preallocator)) = cluster.hosts[member].preallocator() else { return };
    preallocator.begin(disk);
    let Some(op) = preallocator.op() else { return };
    let times = if matches!(op, FileOp::Create { .. }) { FILL_LATENCY_FACTOR } else { 1 };
    let span = wal_writer::latency(cluster, member, &cluster.hosts[member].data.log, &op) * times;
    timeline::note_disk_busy(cluster, member, span);
    cluster.wake_after(member, Actor::Preallocator, span);
}

/// Completes the current operation. Returns whether the process is still running.
fn complete_op(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> bool {
    let full = !cluster.hosts[member].full.is_empty();
    let Some((disk, preallocator)) = cluster.hosts[member].preallocator() else { return false };
    let Some(op) = preallocator.op() else { return true };
    let result = if full && let FileOp::Create { name, .. } = &op {
        cluster.out.symptoms.note(member, Symptom::NoSpace);
        disk.execute(&FileOp::Remove { name: name.clone() });
        cluster.out.count(Counter::PreallocationFailures);
        preallocator.finish().map(Preallocation::failed)
    } else {
        if process::fail_on_disk_error(cluster, hooks, member, &op) {
            return false;
        }
        let Some((disk, preallocator)) = cluster.hosts[member].preallocator() else { return false };
        preallocator.end(&op, disk)
    };
    cluster.log(member, Category::Disk, format_args!("preallocates: {op}"));
    if let Some(result) = result {
        notify_wal(cluster, member, &result);
    }
    hooks.moment(cluster, member, Moment::Operates);
    true
}

fn notify_wal(cluster: &mut Cluster, member: usize, result: &Preallocated) {
    cluster.out.count(Counter::SegmentsPreallocated);
    let Some(running) = cluster.hosts[member].running() else { return };
    running.wal.preallocated(result);
    if !running.writes.is_empty() {
        cluster.wake(member, Actor::Wal);
    }
}
