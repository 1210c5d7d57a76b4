//! The snapshot thread, which reads outgoing snapshots from the store and persists incoming ones.
//!
//! ```text
//!   consensus --tasks--> Snapshotter --> outgoing: a chunk of the store     --> consensus
//!                                   \--> incoming: a chunk, synced to snap/ --> consensus
//! ```
//!
//! The store is locked for one chunk at a time, so a snapshot does not block other work. Once an
//! incoming snapshot is complete, the apply thread replaces the store with it, and the storage
//! thread the backend.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::api::diagnosispb::WarningCause;
use quorate_core::snap::{Chunk, IncomingId, OutgoingId, SnapshotTask};
use quorate_core::snapshotter::{SnapshotRejection, Snapshotter};
use quorate_core::store::{Store, Values};
use quorate_core::types::{LogId, NodeId};
use quorate_core::wal::FileOp;

use crate::disk::Disk;
use crate::error::ErrorKind;
use crate::link::Peers;
use crate::member::Member;
use crate::member::queues::inbox::{Inbox, InboxState, WakeOn};
use crate::metrics::peers::{Received, Sent};
use crate::supervisor::fail_with;

/// The bytes of rows in a snapshot chunk.
pub(crate) const CHUNK_BYTES: usize = 256 << 10;

/// The core's snapshotter, shared with the apply thread.
#[derive(Clone)]
pub(crate) struct Snapshots(Arc<Mutex<Snapshotter>>);

impl Snapshots {
    pub(crate) fn new(snapshotter: Snapshotter) -> Self {
        Self(Arc::new(Mutex::new(snapshotter)))
    }

    /// Takes the store that was built from a complete incoming snapshot.
    pub(crate) fn take_ready(&self, snapshot: LogId) -> Store {
        self.lock().take_ready(snapshot)
    }

    fn lock(&self) -> MutexGuard<'_, Snapshotter> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The state of the snapshot thread.
pub(crate) struct SnapshotThread {
    /// The snapshots in progress.
    pub snapshots: Snapshots,
    /// The files of incoming snapshots.
    pub disk: Disk,
    /// The tasks from consensus.
    pub tasks: Arc<Inbox<SnapshotTask>>,
    pub member: Arc<Member>,
    /// The peer links, for their snapshot metrics.
    pub peers: Arc<Peers>,
    /// When each outgoing snapshot started.
    pub outgoing: BTreeMap<OutgoingId, Instant>,
    /// The snapshot being received.
    pub incoming: Option<Incoming>,
}

/// An incoming snapshot, for the metrics.
pub(crate) struct Incoming {
    from: NodeId,
    snapshot: LogId,
    begin: Instant,
    /// The time spent persisting its chunks.
    write_time: Duration,
}

impl SnapshotThread {
    /// Runs until the inbox is closed and empty.
    pub(crate) fn run(mut self) {
        let mut tasks = Vec::new();
        while self.tasks.take(&mut tasks, None, WakeOn::ANY) == InboxState::Open {
            for task in tasks.drain(..) {
                self.handle(&task);
            }
        }
    }

    fn handle(&mut self, task: &SnapshotTask) {
        let mut ops = Vec::new();
        match task {
            SnapshotTask::Read { id: outgoing, to, offset } => {
                if *offset == 0 {
                    tracing::info!(%outgoing, %to, "a member needs a snapshot");
                    self.outgoing.insert(*outgoing, Instant::now());
                    self.count_sent(*to, |sent| sent.open_snapshots.inc());
                }
                self.capture(*outgoing, *offset);
            }
            SnapshotTask::Release { id: outgoing, to, delivered: arrived } => {
                let end = if *arrived { "was delivered" } else { "transfer was aborted" };
                tracing::info!(%outgoing, %to, "the snapshot {end}");
                if let Some(begin) = self.outgoing.remove(outgoing) {
                    self.count_sent(*to, |sent| sent.end_snapshot(begin, *arrived));
                }
                self.snapshots.lock().release(*outgoing);
            }
            SnapshotTask::Write { id, from, chunk } => self.store_chunk(*id, *from, chunk),
            SnapshotTask::Install(_) => unreachable!("the apply thread installs a snapshot"),
            SnapshotTask::Delete(snapshot) => {
                if self.incoming.as_ref().is_some_and(|open| open.snapshot == *snapshot) {
                    self.end_incoming(false);
                }
                self.member.snapshot_progress.end();
                self.snapshots.lock().forget(*snapshot, &mut ops);
                self.execute(&ops);
            }
        }
    }

    fn capture(&self, outgoing: OutgoingId, offset: u64) {
        let mut values = Values::deferred();
        loop {
            let store = self.member.store();
            let chunk = self.snapshots.lock().capture(&store, outgoing, offset, &mut values);
            drop(store);
            if !values.is_waiting() {
                return chunk.into_iter().for_each(|chunk| self.member.inbox.push(chunk));
            }
            values.load();
        }
    }

    fn store_chunk(&mut self, id: IncomingId, from: NodeId, chunk: &Chunk) {
        let begin = Instant::now();
        let snapshot = chunk.snapshot;
        if chunk.offset == 0 {
            self.end_incoming(false);
            self.incoming = Some(Incoming { from, snapshot, begin, write_time: Duration::ZERO });
            self.count_received(from, |received| received.open_snapshots.inc());
            self.member.snapshot_progress.begin(from, chunk.total);
        }
        let mut ops = Vec::new();
        let space = self.member.space.space_for_snapshot(chunk);
        let (pending, rejection) = self.snapshots.lock().keep(id, chunk, space, &mut ops);
        self.execute(&ops);
        if let Some(incoming) = &mut self.incoming {
            incoming.write_time += begin.elapsed();
            // This skips the chunks that were in flight after a rejected one.
            log(from, chunk, rejection.as_ref(), &self.member);
        }
        let progress = &self.member.snapshot_progress;
        progress.advance(chunk.end());
        match rejection {
            Some(_) => drop(progress.end()),
            None if chunk.last => progress.begin_install(),
            None => {}
        }
        if chunk.last || rejection.is_some() {
            self.end_incoming(rejection.is_none());
        }
        self.member.inbox.push(pending.done());
    }

    /// Records the outcome of the incoming snapshot, if any, in the metrics.
    fn end_incoming(&mut self, is_complete: bool) {
        let Some(Incoming { from, begin, write_time, .. }) = self.incoming.take() else { return };
        self.count_received(from, |received| received.end_snapshot(begin, is_complete));
        if is_complete {
            self.member.metrics.disk.snapshot_saves.observe(write_time.as_secs_f64());
            self.member.metrics.disk.snapshot_file_saves.observe(write_time.as_secs_f64());
        }
    }

    fn count_sent(&self, to: NodeId, count: impl FnOnce(&Sent)) {
        if let Some(link) = self.peers.link(to) {
            count(&link.metrics.sent);
        }
    }

    fn count_received(&self, from: NodeId, count: impl FnOnce(&Received)) {
        if let Some(link) = self.peers.link(from) {
            count(&link.metrics.received);
        }
    }

    fn execute(&mut self, ops: &[FileOp]) {
        for op in ops {
            let begin = Instant::now();
            self.disk.execute(op).unwrap_or_else(|error| {
                let message = format!("{error}; exiting because the snapshot cannot be persisted");
                fail_with(ErrorKind::Storage.with(message).caused_by(error))
            });
            if matches!(op, FileOp::Sync { .. }) {
                self.member.metrics.disk.snapshot_syncs.observe(begin.elapsed().as_secs_f64());
                self.member.metrics.disk.snapshot_file_syncs.observe(begin.elapsed().as_secs_f64());
            }
        }
        self.disk.close_old();
    }
}

/// Logs a completed or rejected snapshot. This needs no rate limit, because the sender backs off
/// after a rejection.
fn log(from: NodeId, chunk: &Chunk, rejection: Option<&SnapshotRejection>, member: &Member) {
    let (snapshot, bytes) = (chunk.snapshot, chunk.end());
    match rejection {
        Some(reason) => {
            let is_for_space = chunk.offset == 0 && matches!(reason, SnapshotRejection::NoRoom(_));
            let pause = member.space.describe_pause().filter(|_| is_for_space);
            let reason = pause.unwrap_or_else(|| reason.to_string());
            member.view.warnings.record(WarningCause::RejectedSnapshot, Some(from));
            tracing::error!(%from, name = member.names.get(from), "rejected {chunk}: {reason}");
        }
        None => {
            member.view.warnings.clear(WarningCause::RejectedSnapshot);
            if chunk.last {
                tracing::info!(%from, %snapshot, bytes, "received a snapshot");
            }
        }
    }
}
