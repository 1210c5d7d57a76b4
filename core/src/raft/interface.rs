//! The settings, initial state, outputs and status of a member's Raft instance.

use alloc::vec::Vec;
use core::fmt;

use quorate_raft::{Limits, RoleKind};

use super::Envelope;
use crate::entry::{Entry, Group};
use crate::quorum::Configuration;
use crate::snap::Order;
use crate::types::{HardState, Index, LeaseCounts, LogId, NodeId, Term, Ticks};
use crate::wal::Write;

/// A node's identity, timing and limits.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node.
    pub id: NodeId,
    /// Identifies this run of its process.
    pub boot: u64,
    /// The heartbeat interval.
    pub heartbeat: Ticks,
    /// The election timeout, randomized up to twice this value.
    pub election: Ticks,
    /// The number of entries to accumulate before the log is compacted.
    pub discard_batch: u64,
    /// The number of applied entries retained for lagging followers.
    pub kept_tail: u64,
    /// The maximum bytes of commands in flight to one peer. A single append is always allowed.
    pub window: usize,
    /// The bytes of log retained for a peer that receives a snapshot or catches up after one. A
    /// larger snapshot raises the limit to its own size.
    pub retention: usize,
    /// The seed for randomized timeouts.
    pub seed: u64,
}

/// Limits on work in flight and on memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bounds {
    /// The maximum number of entries passed to the store but not yet applied.
    pub applying: u64,
    /// The bytes of committed but unapplied commands above which no more are accepted.
    pub unapplied: u64,
    /// The maximum number of appends in flight to one peer.
    pub in_flight: usize,
    /// The maximum number of snapshot chunks in flight to one peer.
    pub chunks: usize,
    /// The number of chunk timeouts after which a snapshot is abandoned.
    pub repeats: u64,
    /// The number of applied, fully replicated entries whose commands stay in memory.
    pub loaded: u64,
}

impl Bounds {
    /// The production limits.
    pub const REAL: Self = Self {
        applying: Limits::DEFAULT.max_applying_entries,
        unapplied: Limits::DEFAULT.max_unapplied_bytes,
        in_flight: Limits::DEFAULT.max_inflight_appends,
        chunks: Limits::DEFAULT.max_inflight_chunks,
        repeats: Limits::DEFAULT.max_chunk_timeouts,
        loaded: Limits::DEFAULT.cached_entries,
    };
}

/// The state recovered from disk at startup.
#[derive(Clone, Debug)]
pub struct Start {
    /// The hard state.
    pub hard: HardState,
    /// The entry that precedes `entries`.
    pub base: LogId,
    /// The entries.
    pub entries: Vec<Entry>,
    /// The last entry that the store has applied.
    pub applied: LogId,
    /// The membership as of `applied`.
    pub configuration: Configuration,
    /// The last acknowledged entry, if WAL corruption has lost entries up to it.
    pub promised: Option<LogId>,
    /// If the store was lost, the peers from which to request a snapshot.
    pub lost_store: Option<Vec<NodeId>>,
}

/// An action for the driver, which executes outputs in order.
#[derive(Clone, PartialEq, Debug)]
pub enum Output {
    /// Persist this write, then pass in its receipt.
    Persist(Write),
    /// Send this message. It may be lost, duplicated or delayed.
    Send(Envelope),
    /// Committed entries for the store, in order.
    Apply(Group),
    /// Replace the store and its backend with this received snapshot, before applying any later
    /// entry.
    Install(LogId),
    /// A task for the snapshotter.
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
    /// Whether this leader is the only voter and has committed an entry of its term. No entry after
    /// `commit` can then be committed elsewhere.
    pub is_sole_voter: bool,
    /// Whether this leader is giving up leadership because its WAL or store has stalled.
    pub is_stalled: bool,
    /// The commit index.
    pub commit: Index,
    /// The last index that the store has reported as applied.
    pub applied: Index,
    /// The entry that precedes the first retained one.
    pub base: LogId,
    /// The last log entry.
    pub last: LogId,
    /// The last entry on disk.
    pub durable: Index,
    /// The number of pending requests of local clients.
    pub pending: usize,
    /// The numbers of leases that this member renewed and expired as leader.
    pub leases: LeaseCounts,
}
