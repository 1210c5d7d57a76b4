//! The log thread: it writes and syncs the write-ahead log.
//!
//! It takes all writes that wait, has the core plan them as one batch, executes the plan and hands
//! the receipt back. The longer a sync takes, the more writes share the next one (group commit).
//!
//! Not here: the plan (core's `wal/`), the file operations (`disk.rs`), the files made ahead
//! (`preallocate.rs`).

use std::sync::Arc;
use std::time::Instant;

use quorate_core::member::Input;
use quorate_core::wal::{FileOp, Wal, Write};

use super::closer::Closer;
use super::preallocate::Preallocator;
use crate::diagnostics::slow::note_sync;
use crate::disk::Disk;
use crate::error::ErrorKind;
use crate::member::Member;
use crate::member::queues::inbox::{Inbox, InboxState, WakeOn};
use crate::supervisor::{self, fail_with};

/// What the thread owns.
pub struct WalThread {
    /// The planner.
    pub wal: Wal,
    /// The files.
    pub disk: Disk,
    /// Creates the next file ahead.
    pub preallocator: Preallocator,
    /// Frees the room of removed ones.
    pub closer: Closer,
    /// Writes to be made durable.
    pub writes: Arc<Inbox<Write>>,
    /// Whose log it is: receipts go to its inbox.
    pub member: Arc<Member>,
}

impl WalThread {
    /// Runs until the inbox is closed and empty.
    pub fn run(mut self) {
        let mut batch = Vec::new();
        let mut plan = Vec::new();
        while self.writes.take(&mut batch, None, WakeOn::ANY) == InboxState::Open {
            self.note_preallocated(&batch);
            let unsynced = self.wal.plan(&batch, &mut plan);
            let discarded = batch.drain(..).rev().find_map(|write| write.discard);
            let removals = plan.split_off(unsynced.operations());
            for op in plan.drain(..) {
                self.execute(&op);
            }
            let receipt = unsynced.synced();
            if let Some(order) = self.wal.preallocate(&receipt) {
                self.preallocator.order(order);
            }
            self.member.tell(Input::Persisted(receipt));
            // Nobody waits for the receipt any more while old files go.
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

    /// Tells the planner what became of the file that is made ahead. Waits for it if `batch` needs
    /// that file.
    fn note_preallocated(&mut self, batch: &[Write]) {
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
        let begin = Instant::now();
        if let Err(failed) = self.disk.execute(op) {
            let message = format!("{failed}; exiting because the WAL cannot be persisted");
            fail_with(ErrorKind::Storage.with(message).caused_by(failed));
        }
        let metrics = &self.member.metrics.disk;
        match op {
            FileOp::Sync { .. } => {
                let took = begin.elapsed();
                metrics.log_syncs.observe(took);
                note_sync(took);
            }
            FileOp::Write { bytes, .. } => {
                metrics.log_writes.observe(begin.elapsed());
                metrics.log_bytes.add(bytes.len() as u64);
            }
            FileOp::Create { .. }
            | FileOp::Rename { .. }
            | FileOp::Remove { .. }
            | FileOp::SyncDir => {}
        }
    }
}
