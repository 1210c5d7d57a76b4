//! A snapshot on its way to one peer (Raft paper §7, figure 13).
//!
//! A peer that needs discarded entries, or freed commands, gets the state that they led to. From then on the
//! leader keeps its log behind the snapshot, so that the peer can go on from there with ordinary appends
//! (`retention.rs`).
//!
//! ```text
//!   Ready --requested--> Asked --captured--> Holding --sent--> Holding --kept--> Pausing
//!     ^                                         ^                 |                 |
//!     |                                         +--- no answer ---+                 |
//!     +---------------------------- the pause is over ------------------------------+
//! ```
//! One chunk is under way at a time. Between two chunks there is a pause of one tick, or of two
//! while the leader appends entries, so that a snapshot does not delay appends to other peers or
//! the leader's own reads. There is no pause if the log has grown by more than half of what was
//! sent: a snapshot must be faster than the log, or the peer never catches up. A chunk without an
//! answer is sent again, from memory. It gets twice the time that the one before it took, between a half and
//! two election timeouts: on a slow link, copies would make each chunk later than the last. The last one is
//! answered by an acknowledgement of the log.
//!
//! A peer that refuses a snapshot will most likely refuse the next one, too, because the leader's
//! own bytes are damaged. So each refusal is followed by a longer pause (`progress.rs`). Meanwhile
//! the peer still gets heartbeats, and counts for the quorum.
//!
//! Invariants:
//! - H1. Chunks follow each other without gap, all of one snapshot.
//! - H2. At most one chunk is in memory and on its way to a peer.
//!
//! Not here: where chunks come from (`store/snapshot.rs`), and the receiving end (`install.rs`).

use alloc::vec::Vec;

use super::progress::Feed;
use super::retention::Needed;
use super::{Message, Output, Raft, Reliance, Role};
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
    stage: Stage,
    /// Since the peer acknowledged the chunk before.
    silent: Ticks,
    /// How long that one took.
    took: Ticks,
    /// Timeouts without an answer after which it is given up.
    repeats: u64,
    planted: Option<Bug>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Stage {
    /// The chunk at this offset may be requested from the driver.
    Ready(u64),
    /// It was requested.
    Asked(u64),
    /// It is in memory, and was sent so long ago, if it was sent.
    Holding(Chunk, Option<Ticks>),
    /// Everything before this offset is acknowledged. The next chunk follows after a pause.
    Pausing(u64, Pause),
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
    pub fn new(id: OutgoingId, floor: Index, repeats: u64) -> Self {
        let (stage, silent) = (Stage::Ready(0), Ticks(0));
        Self { id, floor, stage, silent, took: Ticks(0), repeats, planted: None }
    }

    /// The same with a planted bug, if any.
    fn with_planted(self, planted: Option<Bug>) -> Self {
        Self { planted, ..self }
    }

    /// What its peer will need of the log, and how much of the snapshot was sent.
    #[must_use]
    pub fn needed(&self) -> Needed {
        let sent = match &self.stage {
            Stage::Ready(offset) | Stage::Asked(offset) | Stage::Pausing(offset, _) => *offset,
            Stage::Holding(chunk, _) => chunk.end(),
        };
        Needed { behind: self.floor, sent }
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
        matches!(&self.stage, Stage::Holding(chunk, _) if chunk.last && chunk.end() == end)
    }

    /// The offset of the chunk that should be captured now, once per chunk.
    pub fn take_demand(&mut self) -> Option<u64> {
        let Stage::Ready(offset) = self.stage else { return None };
        self.stage = Stage::Asked(offset);
        Some(offset)
    }

    /// A chunk was captured.
    fn captured(&mut self, chunk: Chunk) {
        let Stage::Asked(offset) = self.stage else { panic!("H2: {chunk} was not requested") };
        assert_eq!(chunk.offset, offset, "H1: {chunk} after {offset} bytes");
        let index = chunk.snapshot.index;
        if offset == 0 {
            assert!(index >= self.floor, "H1: {chunk} lacks entries up to {}", self.floor);
            self.floor = index;
        }
        assert_eq!(index, self.floor, "H1: {chunk} is of another snapshot");
        self.stage = Stage::Holding(chunk, None);
        self.silent = Ticks(0);
    }

    /// The chunk that should leave now.
    pub fn take_chunk(&mut self) -> Option<Chunk> {
        match &mut self.stage {
            Stage::Holding(chunk, sent @ None) => {
                *sent = Some(Ticks(0));
                Some(chunk.clone())
            }
            Stage::Holding(_, Some(_)) | Stage::Ready(_) | Stage::Asked(_) | Stage::Pausing(..) => {
                None
            }
        }
    }

    /// The peer has kept all bytes up to `end`. The log has grown by `grown` bytes since the
    /// snapshot began.
    pub fn kept(&mut self, end: u64, grown: u64) -> Outlook {
        let (sent, next) = match &self.stage {
            Stage::Holding(chunk, _) => (chunk.offset, chunk.end()),
            Stage::Ready(offset) | Stage::Asked(offset) | Stage::Pausing(offset, _) => {
                (*offset, *offset)
            }
        };
        if end == 0 && sent > 0 {
            return Outlook::Over; // The peer was restarted, or has followed another leader.
        }
        if let Stage::Holding(chunk, Some(_)) = &self.stage
            && end == next
            && !chunk.last
        {
            let late = grown > next / 2;
            self.stage =
                if late { Stage::Ready(next) } else { Stage::Pausing(next, Pause::Extensible) };
            self.took = core::mem::take(&mut self.silent);
            if planted!(self.planted, Bug::LatePartsCopied) {
                self.took = Ticks(0);
            }
        }
        Outlook::Good
    }

    /// Time passes. A chunk without an answer for `timeout`, or up to four times that, is sent again,
    /// until `repeats` timeouts are over. The leader is `busy` if it has appended since the last tick.
    pub fn tick(&mut self, timeout: Ticks, busy: bool) -> Outlook {
        match &mut self.stage {
            Stage::Pausing(_, Pause::Extensible)
                if busy && planted!(self.planted, Bug::SnapshotAwaitsQuiet) => {}
            Stage::Pausing(_, pause @ Pause::Extensible) if busy => *pause = Pause::Final,
            Stage::Pausing(offset, _) => self.stage = Stage::Ready(*offset),
            Stage::Holding(_, sent) => {
                self.silent.0 += 1;
                let patience = (2 * self.took.0).clamp(timeout.0, 4 * timeout.0);
                *sent = sent.map(|ticks| Ticks(ticks.0 + 1)).filter(|ticks| ticks.0 < patience);
            }
            // The leader waits for its own driver, not for the peer.
            Stage::Ready(_) | Stage::Asked(_) => {}
        }
        if self.silent.0 > self.repeats * timeout.0 { Outlook::Over } else { Outlook::Good }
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

    /// The follower found that a snapshot is damaged.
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
            let outgoing = OutgoingSnapshot::new(id, applied, self.bounds.repeats);
            let outgoing = outgoing.with_planted(self.config.planted);
            peer.begin_snapshot(outgoing);
            self.last_outgoing = id;
        }
    }

    /// Requests the next chunk of a peer's snapshot from the driver, or sends it.
    pub(super) fn send_snapshot(&mut self, to: NodeId) {
        let Role::Leader(leadership) = &mut self.role else { return };
        let Some(peer) = leadership.peers.get_mut(&to) else { return };
        let Feed::Snapshot(outgoing) = peer.feed_mut() else { return };
        let id = outgoing.id;
        if let Some(offset) = outgoing.take_demand() {
            self.captures.insert(id, to);
            self.orders.push(Output::Snapshot(Order::Capture { outgoing: id, to, offset }));
        }
        if let Some(chunk) = outgoing.take_chunk() {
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
