//! How much of the log stays (Raft paper §7; thesis §5.1.2).
//!
//! ```text
//!      base    kept for a peer that catches up          kept tail      last
//!  -----+---------------+---------------------------------+-------------+
//!  gone | snapshot ends | written while it was sent,      | for peers   |
//!       | here          | installed and caught up on      | a bit behind|
//! ```
//! Entries that the store holds durably may be discarded, except for a tail that stays for peers
//! that are slightly behind. A peer that needs more gets a snapshot. Then it needs the entries that
//! were written meanwhile: without them it would need another snapshot at once, and so on for ever.
//! So from the beginning of its snapshot, and for as long as it answers, a peer is *catching up*, and
//! the log keeps all entries behind what it holds. That does not end when it has reached the tail: its
//! store may then be so far behind that it takes no more for a while.
//!
//! Entries may be large, and the log is in memory: so the tail also ends after [`TAIL_BYTES`], and
//! [`GAIN_BYTES`] are discarded however few entries they are.
//!
//! There is a limit: once these entries are larger than the state, it is cheaper to send the state
//! again. A peer that falls behind by more gets a new snapshot.
//!
//! The store's durable copy lags by seconds, and the log on the disk must wait for it. The log in memory
//! need not: commands that are applied and that every peer holds are freed at once, but for the last
//! [`LOADED`] of them. A peer that is added, or loses more entries than that, gets a snapshot.
//!
//! Invariants:
//! - R1. Only entries that the store's durable copy and this node's log hold durably are discarded.
//! - R2. Entries that a peer needs to catch up stay, as long as those kept for it alone have at
//!   most `retention` bytes, or, until it has reached the tail, at most as many as its snapshot.
//!
//! Not here: the outgoing snapshot itself (`outgoing.rs`), the log's own bookkeeping (`log.rs`).

use super::progress::Feed;
use super::{Raft, Role};
use crate::planted;
use crate::planted::Bug;
use crate::types::{Index, LogId};

/// Bytes of the log that may stay for a peer that catches up, in a real member; a larger snapshot
/// allows more.
pub const RETENTION_BYTES: usize = 64 << 20;

/// Applied entries whose commands stay in memory though every peer holds them, in a real member.
pub const LOADED: u64 = 1000;

/// Bytes of the tail, at most.
const TAIL_BYTES: u64 = 64 << 20;
/// Bytes that are worth a write that discards them.
const GAIN_BYTES: u64 = 16 << 20;

/// What a peer needs of the log beyond the tail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Needed {
    /// It needs the entries behind this one.
    pub behind: Index,
    /// Bytes of its snapshot that were sent.
    pub sent: u64,
}

impl Raft {
    /// Discards the head of the log: what every voter holds, and of the rest all but the tail and
    /// what peers that catch up need. What must stay on the disk may leave the memory. Returns the new
    /// base, if it moved.
    pub(super) fn trim_log(&mut self) -> Option<LogId> {
        let tail = Index(self.applied.0.saturating_sub(self.config.kept_tail));
        let tail = tail.max(self.log.tail(self.applied, TAIL_BYTES));
        let safe = self.stored.min(self.log.applying()).min(self.log.durable());
        let dispensable = self.settled.max(tail).min(safe);
        let needed = self.needed(tail, dispensable);
        let unneeded = |to: Index| needed.map_or(to, |needed| needed.min(to));
        let everywhere = self.settled.min(self.applied);
        self.log.unload(unneeded(Index(everywhere.0.saturating_sub(self.bounds.loaded))));
        let to = unneeded(dispensable);
        let base = self.log.base().index;
        let is_worth_it = to.0.saturating_sub(base.0) >= self.config.discard_batch.max(1)
            || self.log.bytes_between(base, to) >= GAIN_BYTES;
        is_worth_it.then(|| self.log.discard(to))
    }

    /// The entry behind which peers that catch up need the log (R2); none if there are no such
    /// peers. Without them, the log would begin behind `dispensable`.
    fn needed(&mut self, tail: Index, dispensable: Index) -> Option<Index> {
        let forgetful = planted!(self.config.planted, Bug::LogForgottenBehindSnapshot);
        let Role::Leader(leadership) = &mut self.role else { return None };
        let (log, least) = (&self.log, self.config.retention);
        let needs = leadership.peers.values_mut().filter_map(|peer| {
            if forgetful && !matches!(peer.feed(), Feed::Snapshot(_)) {
                return None;
            }
            peer.note_tail(tail);
            let Needed { behind, sent } = peer.needed()?;
            if log.bytes_between(behind, dispensable) > sent.max(least as u64) {
                peer.give_up_snapshot();
                return None;
            }
            Some(behind)
        });
        needs.min()
    }
}
