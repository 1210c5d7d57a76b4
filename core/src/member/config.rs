//! A member's settings, and the timeouts that follow from them.

use crate::types::{ClusterId, NodeId, Seconds, Ticks};

/// A member's identity, timing and limits.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// The member.
    pub id: NodeId,
    /// Its cluster.
    pub cluster: ClusterId,
    /// Identifies this run of the member's process: not 0, and never used before.
    pub boot: u64,
    /// The heartbeat interval.
    pub heartbeat: Ticks,
    /// The election timeout, randomized up to twice this value.
    pub election: Ticks,
    /// The number of entries to accumulate before the log is compacted.
    pub discard_batch: u64,
    /// The lease checkpoint interval. Leases with less time remaining are not checkpointed (LE-14).
    pub lease_checkpoint: Ticks,
    /// The number of applied entries retained for lagging followers.
    pub kept_tail: u64,
    /// The maximum bytes of commands in flight to one peer. A single append is always allowed.
    pub window: usize,
    /// The bytes of log retained for a peer that receives a snapshot or catches up after one. A
    /// larger snapshot raises the limit to its own size.
    pub retention: usize,
    /// The number of forwarded request IDs per peer that a leader remembers for deduplication
    /// ([`FORWARDS`](super::FORWARDS)). Older requests are no longer admitted.
    pub forwards: usize,
    /// The seed for randomized timeouts.
    pub seed: u64,
}

pub(crate) fn request_timeout(election: Ticks) -> Ticks {
    Ticks(Ticks::from_millis(5000).0 + 2 * election.0)
}

impl Config {
    /// Returns the request timeout: 5 s plus two election timeouts (KV-36).
    #[must_use]
    pub fn request_timeout(&self) -> Ticks {
        request_timeout(self.election)
    }

    /// Returns the minimum lease TTL: 1.5 election timeouts, because a shorter lease could expire
    /// before a new leader starts renewing it (LE-2).
    #[must_use]
    pub fn lease_floor(&self) -> Seconds {
        let ticks = (3 * self.election.0).div_ceil(2);
        Seconds(ticks.div_ceil(Ticks::from_millis(1000).0).cast_signed())
    }
}
