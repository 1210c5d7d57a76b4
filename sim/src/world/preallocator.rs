//! The preallocator: creates the file of the next log segment while the log goes on writing.
//!
//! ```text
//!   log:     receipt --> Wal::preallocate           Wal::preallocated --> a plan that waited
//!                               \                    /
//!   helper:                      Create  Sync  SyncDir
//! ```
//! Filling a file takes a while. The helper keeps the file open and writes to it even after it was
//! renamed. So if the log used the file too early, the helper would overwrite batches with zeros,
//! as a real one would. A crash can come between any two operations of the log and the helper.
//!
//! Not here: when a segment is made ahead (core's `wal/preallocate.rs`).

use std::collections::VecDeque;

use quorate_core::wal::{FileOp, Preallocated, Preallocation};

use super::host::Host;
use super::{Name, World};
use crate::clock::Micros;
use crate::counters::Counter;
use crate::disk::{Disk, OpenFile};
use crate::plan::{Actor, Moment};

/// Filling a file takes so many times as long as a write.
const FILLING: Micros = 20;

/// The helper of one process.
#[derive(Debug, Default)]
pub struct Preallocator {
    /// What the log has ordered. The first order is in progress.
    orders: VecDeque<Preallocation>,
    /// How many operations of that order are done.
    done: usize,
    /// The file that it has open.
    held: Option<OpenFile>,
}

impl Preallocator {
    /// The name of the file that is being made. Nobody relies on it yet.
    pub fn draft(&self) -> Option<&str> {
        match self.orders.front()?.ops.first()? {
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
        self.orders.front()?.ops.get(self.done).cloned()
    }

    /// Begins the next operation: a new file is visible before it is filled.
    fn begin(&mut self, disk: &mut Disk) {
        if let Some(FileOp::Create { name, .. }) = self.op() {
            self.held = Some(disk.create_empty(&name));
        }
    }

    /// Ends the operation in progress. After the last one, returns the result for the log.
    fn end(&mut self, op: &FileOp, disk: &mut Disk) -> Option<Preallocated> {
        match (op, self.held) {
            (FileOp::Create { size, .. }, Some(held)) => disk.fill(held, *size),
            (FileOp::Sync { .. }, Some(held)) => disk.sync_open(held),
            (op, _) => disk.execute(op),
        }
        self.done += 1;
        if self.op().is_some() { None } else { self.finish().map(Preallocation::done) }
    }

    fn finish(&mut self) -> Option<Preallocation> {
        (self.done, self.held) = (0, None);
        self.orders.pop_front()
    }
}

impl World {
    /// The log orders a file.
    pub(super) fn preallocate(&mut self, member: usize, order: Preallocation) {
        let Some((_, helper)) = self.hosts[member].preallocator() else { return };
        helper.orders.push_back(order);
        if helper.orders.len() == 1 {
            self.go_on_preallocating(member);
        }
    }

    /// An operation of the helper is done.
    pub(super) fn run_preallocator(&mut self, member: usize) {
        let Some(boot) = self.hosts[member].boot() else { return };
        if self.end_preallocation(member) && self.is_alive(member, boot) {
            self.go_on_preallocating(member);
        }
    }

    /// Begins the next operation, which takes some time.
    fn go_on_preallocating(&mut self, member: usize) {
        let Some((disk, helper)) = self.hosts[member].preallocator() else { return };
        helper.begin(disk);
        let Some(op) = helper.op() else { return };
        let times = if matches!(op, FileOp::Create { .. }) { FILLING } else { 1 };
        let span = self.latency(member, &self.hosts[member].data.log, &op) * times;
        self.note_disk_busy(member, span);
        self.wake_after(member, Actor::Preallocator, span);
    }

    /// Ends the operation in progress. Returns whether the process still runs.
    fn end_preallocation(&mut self, member: usize) -> bool {
        let full = !self.hosts[member].full.is_empty();
        let Some((disk, helper)) = self.hosts[member].preallocator() else { return false };
        let Some(op) = helper.op() else { return true };
        let result = if full && let FileOp::Create { name, .. } = &op {
            disk.execute(&FileOp::Remove { name: name.clone() });
            self.counters.count(Counter::SegmentsNotMade);
            helper.finish().map(Preallocation::failed)
        } else {
            if self.fails(member, &op) {
                return false;
            }
            let Some((disk, helper)) = self.hosts[member].preallocator() else { return false };
            helper.end(&op, disk)
        };
        self.trace.event(self.now, format_args!("{} preallocates: {op}", Name(member)));
        if let Some(result) = result {
            self.tell_log(member, &result);
        }
        self.moment(member, Moment::Operates);
        true
    }

    fn tell_log(&mut self, member: usize, result: &Preallocated) {
        self.counters.count(Counter::SegmentsAhead);
        let Some(running) = self.hosts[member].running() else { return };
        running.wal.preallocated(result);
        if !running.writes.is_empty() {
            self.wake(member, Actor::Log);
        }
    }
}

impl Host {
    fn preallocator(&mut self) -> Option<(&mut Disk, &mut Preallocator)> {
        let Self { data, process, .. } = self;
        Some((&mut data.log, &mut process.as_mut()?.running()?.preallocator))
    }
}
