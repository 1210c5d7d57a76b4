//! A snapshot on its way to one peer (Raft paper §7, figure 13).
//!
//! A peer that needs discarded entries, or freed commands, gets the state that they led to. From then on the
//! leader keeps its log behind the snapshot, so that the peer can go on from there with ordinary appends
//! (`retention.rs`).
//!
//! ```text
//!   Ready --requested--> Asked --captured--> Waiting --room in the window--> Pausing
//!     ^                    |                                                    |
//!     |                    +--the last one--> Complete                          |
//!     +-------------------------- the pause is over ----------------------------+
//! ```
//! Between two chunks there is a pause of one tick, or of two while the leader appends entries, so that
//! a snapshot does not delay appends to other peers or the leader's own reads. There is no pause if the log
//! has grown by more than half of what was sent: a snapshot must be faster than the log, or the peer never
//! catches up. The last chunk is answered by an acknowledgement of the log.
//!
//! A peer that refuses a snapshot will most likely refuse the next one, too, because the leader's
//! own bytes are damaged, or its disk is full. So each refusal is followed by a longer pause (`progress.rs`). Meanwhile
//! the peer still gets heartbeats, and counts for the quorum.
//!
//! Invariants:
//! - H1. Chunks follow each other without gap, all of one snapshot.
//!
//! Not here: where chunks come from (`store/snapshot.rs`), how many are under way (`chunk_window.rs`), and the
//! receiving end (`install.rs`).

use alloc::vec::Vec;

use super::chunk_window::ChunkWindow;
use super::progress::Feed;
use super::retention::Needed;
use super::{Bounds, Config, Message, Output, Raft, Reliance, Role};
use crate::planted;
use crate::planted::Bug;
use crate::snap::{Chunk, Order, OutgoingId};
use crate::types::{Index, NodeId, Ticks};

/// After so many timeouts without an answer to a chunk the outgoing snapshot is given up.
pub const REPEATS: u64 = 20;

/// A snapshot on its way to one peer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OutgoingSnapshot {
    id: OutgoingId,
    /// Entries behind this one are kept for the peer.
    floor: Index,
    /// Bytes that were captured.
    offset: u64,
    stage: Stage,
    window: ChunkWindow,
    /// Whether the log grows too fast for pauses.
    is_late: bool,
    /// Timeouts without an answer after which it is given up.
    repeats: u64,
    planted: Option<Bug>,
}

/// How far the next chunk is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// The window has no room for it.
    Waiting,
    /// It follows after a pause.
    Pausing(Pause),
    /// It may be requested from the driver.
    Ready,
    /// It was requested.
    Asked,
    /// There is none.
    Complete,
}

/// How long the pause before the next chunk still lasts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Pause {
    /// Until the next tick, and a tick longer if the leader has appended something by then.
    Extensible,
    /// Until the next tick.
    Final,
}

/// Whether an outgoing snapshot can go on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outlook {
    /// It can.
    Good,
    /// It cannot: the peer has lost what it had received, or does not answer any more.
    Over,
}

impl OutgoingSnapshot {
    /// An outgoing snapshot of a state that holds at least the entries up to `floor`.
    #[must_use]
    pub fn new(
        id: OutgoingId,
        floor: Index,
        election: Ticks,
        bounds: Bounds,
        planted: Option<Bug>,
    ) -> Self {
        let window = ChunkWindow::new(bounds.chunks, Ticks(election.0 / 2), planted);
        let repeats = bounds.repeats;
        Self { id, floor, offset: 0, stage: Stage::Ready, window, is_late: false, repeats, planted }
    }

    /// What its peer will need of the log, and how much of the snapshot was sent.
    #[must_use]
    pub fn needed(&self) -> Needed {
        Needed { behind: self.floor, sent: self.offset }
    }

    /// The snapshot, if a peer that holds everything up to `matched` has all that is in it.
    #[must_use]
    pub fn arrived(&self, matched: Index) -> Option<OutgoingId> {
        (matched >= self.floor).then_some(self.id)
    }

    /// Its number.
    #[must_use]
    pub fn id(&self) -> OutgoingId {
        self.id
    }

    /// Whether it has this number.
    #[must_use]
    pub fn is(&self, id: OutgoingId) -> bool {
        self.id == id
    }

    /// Whether nothing follows behind `end`.
    #[must_use]
    pub fn is_all(&self, end: u64) -> bool {
        self.stage == Stage::Complete && self.offset == end
    }

    /// The offset of the chunk that should be captured now, once per chunk.
    pub fn take_demand(&mut self) -> Option<u64> {
        let is_due = self.stage == Stage::Ready && self.window.has_room();
        is_due.then(|| {
            self.stage = Stage::Asked;
            self.offset
        })
    }

    /// A chunk was captured.
    fn captured(&mut self, chunk: Chunk) {
        assert_eq!(self.stage, Stage::Asked, "H1: {chunk} was not requested");
        assert_eq!(chunk.offset, self.offset, "H1: {chunk} after {} bytes", self.offset);
        let index = chunk.snapshot.index;
        if self.offset == 0 {
            assert!(index >= self.floor, "H1: {chunk} lacks entries up to {}", self.floor);
            self.floor = index;
        }
        assert_eq!(index, self.floor, "H1: {chunk} is of another snapshot");
        self.offset = chunk.end();
        self.stage = if chunk.last { Stage::Complete } else { Stage::Waiting };
        self.window.push(chunk);
        self.go_on();
    }

    fn go_on(&mut self) {
        if self.stage == Stage::Waiting && self.window.has_room() {
            self.stage =
                if self.is_late { Stage::Ready } else { Stage::Pausing(Pause::Extensible) };
        }
    }

    /// The chunks that should leave now.
    pub fn take_chunks(&mut self) -> Vec<Chunk> {
        core::iter::from_fn(|| self.window.take()).collect()
    }

    /// The peer has kept all bytes up to `end`. The log has grown by `grown` bytes since the
    /// snapshot began.
    pub fn kept(&mut self, end: u64, grown: u64) -> Outlook {
        let acknowledged = self.offset - self.window.bytes() as u64;
        // The peer was restarted, or has followed another leader (install J4). While chunks are
        // acknowledged in time, less than before is an answer that was overtaken.
        if end < acknowledged && (end == 0 || self.window.has_repeated()) {
            return Outlook::Over;
        }
        self.is_late = grown > self.offset / 2;
        self.window.acknowledge(end);
        self.go_on();
        Outlook::Good
    }

    /// A tick is over. The leader is `busy` if it has appended since the last one.
    pub fn tick(&mut self, busy: bool) -> Outlook {
        match &mut self.stage {
            Stage::Pausing(Pause::Extensible)
                if busy && planted!(self.planted, Bug::SnapshotAwaitsQuiet) => {}
            Stage::Pausing(pause @ Pause::Extensible) if busy => *pause = Pause::Final,
            Stage::Pausing(_) => self.stage = Stage::Ready,
            Stage::Waiting | Stage::Ready | Stage::Asked | Stage::Complete => {}
        }
        self.window.tick();
        if self.window.is_silent_for(self.repeats) { Outlook::Over } else { Outlook::Good }
    }
}

impl Raft {
    /// A chunk that was requested is captured. It is dropped if its outgoing snapshot is over.
    pub fn captured(&mut self, id: OutgoingId, chunk: Chunk) {
        if let Some(outgoing) = self.outgoing_snapshots().find(|outgoing| outgoing.id == id) {
            outgoing.captured(chunk);
        }
    }

    /// The follower has kept a snapshot's bytes up to `end`.
    pub(super) fn on_snapshot_kept(&mut self, from: NodeId, id: OutgoingId, end: u64) {
        let Role::Leader(leadership) = &mut self.role else { return };
        let Some(peer) = leadership.peers.get_mut(&from) else { return };
        peer.hear();
        let Feed::Snapshot(outgoing) = peer.feed_mut() else { return };
        let grown = self.log.bytes_between(outgoing.floor, self.log.last().index);
        if outgoing.id == id && outgoing.kept(end, grown) == Outlook::Over {
            peer.give_up_snapshot();
        }
    }

    /// The follower cannot use a snapshot.
    pub(super) fn on_snapshot_refused(&mut self, from: NodeId, id: OutgoingId) {
        let election = self.config.election;
        let Role::Leader(leadership) = &mut self.role else { return };
        let Some(peer) = leadership.peers.get_mut(&from) else { return };
        peer.hear();
        if matches!(peer.feed(), Feed::Snapshot(outgoing) if outgoing.id == id) {
            let at_once = planted!(self.config.planted, Bug::RefusedSnapshotAtOnce);
            peer.snapshot_refused(if at_once { Ticks(0) } else { election });
        }
    }

    /// Begins an outgoing snapshot, if the peer answers and needs entries that are gone.
    pub(super) fn consider_snapshot(&mut self, to: NodeId) {
        // A store that is still behind the log's beginning has no state to send.
        let ready = self.applied >= self.log.base().index;
        let (applied, id) = (self.applied, OutgoingId(self.last_outgoing.0 + 1));
        let Role::Leader(leadership) = &mut self.role else { return };
        let Some(peer) = leadership.peers.get_mut(&to) else { return };
        peer.skip_to(self.log.memory_base());
        let fed = matches!(peer.feed(), Feed::Snapshot(_));
        let gone = peer.next.prev() < self.log.memory_base();
        if ready && peer.recent && gone && !fed && !peer.is_paused() {
            let Config { election, planted, .. } = self.config;
            peer.begin_snapshot(OutgoingSnapshot::new(id, applied, election, self.bounds, planted));
            self.last_outgoing = id;
        }
    }

    /// Requests the next chunk of a peer's snapshot from the driver, and sends those that are due.
    pub(super) fn send_snapshot(&mut self, to: NodeId) {
        let Role::Leader(leadership) = &mut self.role else { return };
        let Some(peer) = leadership.peers.get_mut(&to) else { return };
        let Feed::Snapshot(outgoing) = peer.feed_mut() else { return };
        let id = outgoing.id;
        if let Some(offset) = outgoing.take_demand() {
            self.captures.insert(id, to);
            self.orders.push(Output::Snapshot(Order::Capture { outgoing: id, to, offset }));
        }
        for chunk in outgoing.take_chunks() {
            self.send_relying(Reliance::Nothing, to, Message::Snapshot { outgoing: id, chunk });
        }
    }

    /// Releases the captures of outgoing snapshots that are over, for whatever reason.
    pub(super) fn release_captures(&mut self) {
        if self.captures.is_empty() {
            return;
        }
        let live: Vec<OutgoingId> = self.outgoing_snapshots().map(|outgoing| outgoing.id).collect();
        let arrived = |outgoing: OutgoingId, to: NodeId| match &self.role {
            Role::Leader(leadership) => {
                leadership.peers.get(&to).is_some_and(|peer| peer.snapshot == Some(outgoing))
            }
            Role::Follower | Role::PreCandidate { .. } | Role::Candidate { .. } => false,
        };
        let over = self.captures.extract_if(.., |id, _| !live.contains(id));
        self.orders.extend(over.map(|(outgoing, to)| {
            let arrived = arrived(outgoing, to);
            Output::Snapshot(Order::Release { outgoing, to, arrived })
        }));
    }

    fn outgoing_snapshots(&mut self) -> impl Iterator<Item = &mut OutgoingSnapshot> {
        let peers = match &mut self.role {
            Role::Leader(leadership) => Some(leadership.peers.values_mut()),
            Role::Follower | Role::PreCandidate { .. } | Role::Candidate { .. } => None,
        };
        let fed = peers.into_iter().flatten().filter_map(|peer| match peer.feed_mut() {
            Feed::Snapshot(outgoing) => Some(outgoing),
            Feed::Probe { .. } | Feed::Replicate => None,
        });
        fed.chain(self.given.values_mut())
    }
}
