//! What a leader remembers about a follower after a snapshot transfer ends.
//!
//! After a success, it retains the entries that the follower needs next. After a rejection, it backs
//! off exponentially: a full disk or a corrupt source will probably fail the next transfer too.

use super::SnapshotStream;
use crate::{Index, OutgoingId, Ticks};

/// The backoff doubles this many times, to a maximum of 32 election timeouts.
const MAX_DOUBLINGS: u32 = 5;

/// The outcome of the snapshots sent to one follower.
#[derive(Clone, Debug, Default)]
pub(crate) struct CatchUp {
    /// The last transfer, if it succeeded.
    pub delivered: Option<OutgoingId>,
    /// Whether the driver has requested a snapshot, although the log has the entries.
    pub is_requested: bool,
    phase: Option<Phase>,
    rejections: u32,
    backoff: Ticks,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// The follower has not yet reached the trailing entries that the log always keeps.
    BeforeTail { snapshot_bytes: u64 },
    /// It has reached them, but may lag again while its state machine works off the backlog.
    ReachedTail,
}

impl CatchUp {
    /// Starts retaining entries for a follower that no longer needs `stream`.
    pub(crate) fn start(&mut self, stream: &SnapshotStream, match_index: Index) {
        self.delivered = (match_index >= stream.index()).then_some(stream.id());
        self.phase = Some(Phase::BeforeTail { snapshot_bytes: stream.bytes_read() });
    }

    pub(crate) fn stop(&mut self) {
        self.phase = None;
    }

    pub(crate) fn has_reached_tail(&self) -> bool {
        matches!(self.phase, Some(Phase::ReachedTail))
    }

    /// If the follower is catching up, returns how many log bytes its snapshot justifies retaining.
    #[inline]
    pub(crate) fn update_allowance(&mut self, reached_tail: bool) -> Option<u64> {
        let phase = self.phase.as_mut()?;
        if reached_tail {
            *phase = Phase::ReachedTail;
        }
        match *phase {
            Phase::BeforeTail { snapshot_bytes } => Some(snapshot_bytes),
            Phase::ReachedTail => Some(0),
        }
    }

    pub(crate) fn back_off(&mut self, election_timeout: Ticks) {
        self.backoff = Ticks(election_timeout.0 << self.rejections.min(MAX_DOUBLINGS));
        self.rejections = self.rejections.saturating_add(1);
    }

    pub(crate) fn reset_backoff(&mut self) {
        self.rejections = 0;
    }

    pub(crate) fn cancel_backoff(&mut self) {
        (self.backoff, self.rejections) = (Ticks(0), 0);
    }

    pub(crate) fn is_backing_off(&self) -> bool {
        self.backoff > Ticks(0)
    }

    pub(crate) fn tick(&mut self) {
        self.backoff.0 = self.backoff.0.saturating_sub(1);
    }
}
