//! The settings, initial state, outputs and status of a member's Raft instance.

use alloc::vec::Vec;
use core::fmt;

use quorate_raft::{Limits, RoleKind};

use super::Envelope;
use crate::entry::{Entry, Group};
use crate::planted::Bug;
use crate::quorum::Configuration;
use crate::snap::Order;
use crate::types::{HardState, Index, LeaseCounts, LogId, NodeId, Term, Ticks};
use crate::wal::Write;

/// The config of a node: its timing, its limits.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node.
    pub id: NodeId,
    /// Identifies this run of its process.
    pub boot: u64,
    /// Between two heartbeats of a leader.
    pub heartbeat: Ticks,
    /// Silence after which a follower may campaign; randomised up to twice as much.
    pub election: Ticks,
    /// Entries to gather before the log's head is discarded.
    pub discard_batch: u64,
    /// Applied entries that stay in the log for followers that are behind.
    pub kept_tail: u64,
    /// Bytes of commands under way to one peer, at most; a single append always goes.
    pub window: usize,
    /// Bytes of the log that may stay for a peer that gets a snapshot or catches up behind one; a
    /// larger snapshot allows as many bytes as it has.
    pub retention: usize,
    /// Decides the randomised timeouts.
    pub seed: u64,
    /// Ignored. Planted bugs are edits in `sim/bugs/`.
    pub planted: Option<Bug>,
}

/// How much is under way, or in memory, at a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bounds {
    /// Committed entries handed to the store and not applied yet.
    pub applying: u64,
    /// Bytes of committed commands that wait for the store, above which no more are taken.
    pub unapplied: u64,
    /// Appends to one peer.
    pub in_flight: usize,
    /// Parts of a snapshot to one peer.
    pub chunks: usize,
    /// Timeouts without an answer to a part, after which its snapshot is given up.
    pub repeats: u64,
    /// Applied entries that every peer holds, and whose commands stay in memory.
    pub loaded: u64,
}

impl Bounds {
    /// Those of a real member.
    pub const REAL: Self = Self {
        applying: Limits::DEFAULT.max_applying_entries,
        unapplied: Limits::DEFAULT.max_unapplied_bytes,
        in_flight: Limits::DEFAULT.max_inflight_appends,
        chunks: Limits::DEFAULT.max_inflight_chunks,
        repeats: Limits::DEFAULT.max_chunk_timeouts,
        loaded: Limits::DEFAULT.cached_entries,
    };
}

/// What a restart read back.
#[derive(Clone, Debug)]
pub struct Start {
    /// The hard state.
    pub hard: HardState,
    /// The entry before the first one kept.
    pub base: LogId,
    /// The entries.
    pub entries: Vec<Entry>,
    /// The last entry in the store.
    pub applied: LogId,
    /// Who counted in quorums after that entry.
    pub configuration: Configuration,
    /// The last entry that was acknowledged, if the log was damaged and lacks some up to there.
    pub promised: Option<LogId>,
    /// The other nodes, if the store is lost: one of them gives its state.
    pub lost_store: Option<Vec<NodeId>>,
}

/// What a node asks for, in order.
#[derive(Clone, PartialEq, Debug)]
pub enum Output {
    /// Make durable, then hand back the receipt.
    Persist(Write),
    /// Send this. It may be lost, repeated or late.
    Send(Envelope),
    /// Committed entries for the store, in order.
    Apply(Group),
    /// Replace the store, and its durable copy, by this received snapshot. It comes before all
    /// entries behind it.
    Install(LogId),
    /// An order about snapshots.
    Snapshot(Order),
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Persist(write) => write!(f, "persist {write}"),
            Self::Send(envelope) => write!(f, "send {envelope}"),
            Self::Apply(group) => write!(f, "apply {group}"),
            Self::Install(snapshot) => write!(f, "install {snapshot}"),
            Self::Snapshot(order) => order.fmt(f),
        }
    }
}

/// The state that invariants and metrics read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct View {
    /// The term.
    pub term: Term,
    /// The vote in that term.
    pub vote: Option<NodeId>,
    /// The role.
    pub role: RoleKind,
    /// The leader of the term, if known.
    pub leader: Option<NodeId>,
    /// Whether it decides alone what is committed: it leads, is every quorum by itself, and has
    /// committed an entry of its term. So nothing is committed behind `commit`.
    pub alone: bool,
    /// Whether it leads, and gives way because its log or its store does not keep up.
    pub is_stalled: bool,
    /// The commit index.
    pub commit: Index,
    /// The last entry that the store has applied, as far as this node was told.
    pub applied: Index,
    /// The entry before the first one kept.
    pub base: LogId,
    /// Where the log ends.
    pub last: LogId,
    /// The last entry on disk.
    pub durable: Index,
    /// Requests of this member's clients that wait for an answer.
    pub pending: usize,
    /// Leases that this member renewed and ended as their leader.
    pub leases: LeaseCounts,
}
