//! The snapshot thread: it reads outgoing snapshots from the store and writes incoming ones to
//! disk.
//!
//! ```text
//!   consensus --orders--> core's Snapshotter --> outgoing: a part of the store  --> consensus
//!                                           \--> incoming: a part, synced to snap/ --> consensus
//! ```
//! The store is locked for a quarter of a megabyte at a time, so that a snapshot does not hold up
//! others. When an incoming snapshot is whole, the apply thread puts it in the place of the store
//! (`apply.rs`), and the storage thread in the place of the durable copy
//! (`backend/`).
//!
//! Not here: when a snapshot is sent, kept or installed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::snap::{Order, OutgoingId, Piece};
use quorate_core::snapshotter::{SnapshotRefusal, Snapshotter};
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

/// Bytes of rows in a part of a snapshot.
pub const PART_BYTES: usize = 256 << 10;

/// Core's snapshotter, shared with the apply thread.
#[derive(Clone)]
pub struct Snapshots(Arc<Mutex<Snapshotter>>);

impl Snapshots {
    /// Shares a snapshotter.
    pub fn new(snapshotter: Snapshotter) -> Self {
        Self(Arc::new(Mutex::new(snapshotter)))
    }

    /// Takes the store that was made of a whole incoming snapshot.
    pub fn take_ready(&self, snapshot: LogId) -> Store {
        self.lock().take_ready(snapshot)
    }

    fn lock(&self) -> MutexGuard<'_, Snapshotter> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What the thread owns.
pub struct SnapshotThread {
    /// The snapshots that are under way.
    pub snapshots: Snapshots,
    /// The files of incoming snapshots.
    pub disk: Disk,
    /// From consensus.
    pub orders: Arc<Inbox<Order>>,
    /// Its store is read, and its inbox gets the results.
    pub member: Arc<Member>,
    /// The other members, for whose metrics snapshots count.
    pub peers: Arc<Peers>,
    /// When each outgoing snapshot has begun.
    pub outgoing: BTreeMap<OutgoingId, Instant>,
    /// The incoming snapshot that is not whole yet.
    pub incoming: Option<Incoming>,
}

/// An incoming snapshot, for the metrics.
pub struct Incoming {
    from: NodeId,
    snapshot: LogId,
    begin: Instant,
    /// How long its parts took to be kept.
    kept: Duration,
}

impl SnapshotThread {
    /// Runs until the inbox is closed and empty.
    pub fn run(mut self) {
        let mut orders = Vec::new();
        while self.orders.take(&mut orders, None, WakeOn::ANY) == InboxState::Open {
            for order in orders.drain(..) {
                self.carry_out(&order);
            }
        }
    }

    fn carry_out(&mut self, order: &Order) {
        let mut ops = Vec::new();
        match order {
            Order::Capture { outgoing, to, offset } => {
                if *offset == 0 {
                    tracing::info!(%outgoing, %to, "a member needs a snapshot");
                    self.outgoing.insert(*outgoing, Instant::now());
                    self.count_sent(*to, |sent| sent.open_snapshots.add(1));
                }
                self.capture(*outgoing, *offset);
            }
            Order::Release { outgoing, to, arrived } => {
                let end = if *arrived { "was delivered" } else { "transfer was aborted" };
                tracing::info!(%outgoing, %to, "the snapshot {end}");
                if let Some(begin) = self.outgoing.remove(outgoing) {
                    self.count_sent(*to, |sent| sent.end_snapshot(begin, *arrived));
                }
                self.snapshots.lock().release(*outgoing);
            }
            Order::Keep(piece) => self.keep(piece),
            Order::Forget(snapshot) => {
                if self.incoming.as_ref().is_some_and(|open| open.snapshot == *snapshot) {
                    self.end_incoming(false);
                }
                self.member.catching_up.end();
                self.snapshots.lock().forget(*snapshot, &mut ops);
                self.execute(&ops);
            }
        }
    }

    fn capture(&self, outgoing: OutgoingId, offset: u64) {
        let mut values = Values::deferred();
        loop {
            let store = self.member.store();
            let chunk = self.snapshots.lock().capture_with(&store, outgoing, offset, &mut values);
            drop(store);
            if !values.is_waiting() {
                return chunk.into_iter().for_each(|chunk| self.member.inbox.push(chunk));
            }
            values.load();
        }
    }

    fn keep(&mut self, piece: &Piece) {
        let begin = Instant::now();
        let (from, snapshot) = (piece.from, piece.chunk.snapshot);
        if piece.chunk.offset == 0 {
            self.end_incoming(false);
            self.incoming = Some(Incoming { from, snapshot, begin, kept: Duration::ZERO });
            self.count_received(from, |received| received.open_snapshots.add(1));
            self.member.catching_up.begin(from, piece.chunk.total);
        }
        let mut ops = Vec::new();
        let room = self.member.space.room_for_snapshot(piece.chunk.offset);
        let (unkept, refusal) = self.snapshots.lock().keep(piece, room, &mut ops);
        self.execute(&ops);
        if let Some(incoming) = &mut self.incoming {
            incoming.kept += begin.elapsed();
            // Not for the parts that were under way behind a refused one.
            log(piece, refusal.as_ref(), &self.member);
        }
        let catching_up = &self.member.catching_up;
        catching_up.advance(piece.chunk.end());
        match refusal {
            Some(_) => drop(catching_up.end()),
            None if piece.chunk.last => catching_up.install(),
            None => {}
        }
        if piece.chunk.last || refusal.is_some() {
            self.end_incoming(refusal.is_none());
        }
        self.member.inbox.push(unkept.done());
    }

    /// Counts the end of the incoming snapshot, if there is one.
    fn end_incoming(&mut self, is_whole: bool) {
        let Some(Incoming { from, begin, kept, .. }) = self.incoming.take() else { return };
        self.count_received(from, |received| received.end_snapshot(begin, is_whole));
        if is_whole {
            self.member.metrics.disk.snapshot_saves.observe(kept);
            self.member.metrics.disk.snapshot_file_saves.observe(kept);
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
            self.disk.execute(op).unwrap_or_else(|failed| {
                let message = format!("{failed}; exiting because the snapshot cannot be persisted");
                fail_with(ErrorKind::Storage.with(message).caused_by(failed))
            });
            if matches!(op, FileOp::Sync { .. }) {
                self.member.metrics.disk.snapshot_syncs.observe(begin.elapsed());
                self.member.metrics.disk.snapshot_file_syncs.observe(begin.elapsed());
            }
        }
        self.disk.close_old();
    }
}

/// Logs each snapshot that is whole or refused. That is never often: the sender of a refused one
/// makes a pause before it tries again.
fn log(Piece { from, chunk, .. }: &Piece, refusal: Option<&SnapshotRefusal>, member: &Member) {
    let (snapshot, bytes) = (chunk.snapshot, chunk.end());
    match refusal {
        Some(why) => {
            let is_for_space = chunk.offset == 0 && matches!(why, SnapshotRefusal::NoRoom(_));
            let pause = member.space.describe_pause().filter(|_| is_for_space);
            let why = pause.unwrap_or_else(|| why.to_string());
            tracing::error!(%from, "rejected {chunk}: {why}");
        }
        None if chunk.last => tracing::info!(%from, %snapshot, bytes, "received a snapshot"),
        None => {}
    }
}
