//! The WAL thread, which writes and syncs the write-ahead log.
//!
//! It takes all queued writes, has the core plan them as one batch, executes the plan and returns
//! the receipt. The longer an fsync takes, the more writes share the next one (group commit).

use std::sync::Arc;
use std::time::Instant;

use quorate_core::member::Input;
use quorate_core::wal::{FileOp, Wal, Write};

use super::closer::Closer;
use super::preallocate::Preallocator;
use crate::diagnostics::slow::log_slow_sync;
use crate::disk::Disk;
use crate::error::ErrorKind;
use crate::member::Member;
use crate::member::queues::inbox::{Inbox, InboxState, WakeOn};
use crate::supervisor::{self, fail_with};

/// The state of the WAL thread.
pub(crate) struct WalThread {
    /// The planner.
    pub wal: Wal,
    /// The files.
    pub disk: Disk,
    /// Creates the next segment in the background.
    pub preallocator: Preallocator,
    /// Frees removed segments in the background.
    pub closer: Closer,
    /// Writes to be made durable.
    pub writes: Arc<Inbox<Write>>,
    /// The member whose inbox gets the receipts.
    pub member: Arc<Member>,
    /// Whether an operation has failed in a deleted directory. Later ones are skipped, so that a login
    /// for the last backup can still commit. The member acknowledges no other entry.
    pub is_deleted: bool,
}

impl WalThread {
    /// Runs until the inbox is closed and empty.
    pub(crate) fn run(mut self) {
        let mut batch = Vec::new();
        let mut plan = Vec::new();
        while self.writes.take(&mut batch, None, WakeOn::ANY) == InboxState::Open {
            self.collect_preallocated(&batch);
            let unsynced = self.wal.plan(&batch, &mut plan);
            let discarded = batch.drain(..).rev().find_map(|write| write.compact_through);
            let removals = plan.split_off(unsynced.operations());
            for op in plan.drain(..) {
                self.execute(&op);
            }
            let receipt = unsynced.synced();
            if let Some(job) = self.wal.preallocate(&receipt) {
                self.preallocator.submit(job);
            }
            self.member.push_input(Input::Persisted(receipt));
            // Remove old segments after the receipt, so that they do not delay it.
            for op in removals {
                let removed = self.disk.open_removed_by(&op);
                self.execute(&op);
                removed.into_iter().for_each(|file| self.closer.close(file));
            }
            self.disk.close_old();
            if let Some(through) = discarded {
                tracing::info!(%through, "compacted the Raft log");
            }
        }
    }

    /// Passes preallocation results to the planner. Waits for the segment if `batch` needs it.
    fn collect_preallocated(&mut self, batch: &[Write]) {
        while let Some(result) = self.preallocator.try_result() {
            self.wal.preallocated(&result);
        }
        while self.wal.must_wait(batch)
            && let Some(result) = self.preallocator.wait_for_result()
        {
            self.wal.preallocated(&result);
        }
    }

    fn execute(&mut self, op: &FileOp) {
        supervisor::check();
        if self.is_deleted {
            return;
        }
        let begin = Instant::now();
        if let Err(error) = self.disk.execute(op) {
            if self.member.outlives_failed_write() {
                // A directory that is moved back must have every entry that was applied.
                self.is_deleted = !(self.disk.follow_move() && self.disk.execute(op).is_ok());
                return;
            }
            let message = format!("{error}; exiting because the WAL cannot be persisted");
            fail_with(ErrorKind::Storage.with(message).caused_by(error));
        }
        let metrics = &self.member.metrics.disk;
        match op {
            FileOp::Sync { .. } => {
                let took = begin.elapsed();
                metrics.log_syncs.observe(took.as_secs_f64());
                self.member.view.on_fsync(took);
                log_slow_sync(took);
            }
            FileOp::Write { bytes, .. } => {
                metrics.log_writes.observe(begin.elapsed().as_secs_f64());
                metrics.log_bytes.add(bytes.len() as i64);
            }
            FileOp::Create { .. }
            | FileOp::Rename { .. }
            | FileOp::Remove { .. }
            | FileOp::SyncDir => {}
        }
    }
}
