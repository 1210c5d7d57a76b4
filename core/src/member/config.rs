//! A member's settings, and the timeouts that follow from them.

use core::num::NonZeroUsize;

use super::admission::FORWARD_DEDUP_WINDOW;
use super::lease::LEASES_PER_STEP;
use crate::raft;
use crate::types::{ClusterId, NodeId, Seconds, Ticks};

/// A member's identity, timing and limits.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// The settings of its Raft node. The incarnation is the boot ID, which identifies this run of
    /// the member's process: not 0, and never used before.
    pub raft: raft::Config,
    /// Its cluster.
    pub cluster: ClusterId,
    /// The lease checkpoint interval. Leases with less time remaining are not checkpointed (LE-14).
    pub lease_checkpoint_interval: Ticks,
    /// The number of leases that a new leader visits in one step.
    pub lease_promotion_step: NonZeroUsize,
    /// The number of forwarded request IDs per peer that a leader remembers for deduplication.
    /// Older requests are no longer admitted.
    pub forward_dedup_window: usize,
}

pub(crate) fn request_timeout(election: Ticks) -> Ticks {
    Ticks(Ticks::from_millis(5000).0 + 2 * election.0)
}

impl Config {
    /// Returns the server's defaults. `seed` randomizes the election timeouts.
    #[must_use]
    pub fn new(cluster: ClusterId, id: NodeId, boot: u64, seed: u64) -> Self {
        let mut raft = raft::Config::new(id, seed);
        raft.incarnation = boot;
        // A member is removed when it leaves etcd's member list, which `Member` tracks.
        raft.retire_removed_nodes = false;
        raft.strict = true;
        Self {
            raft,
            cluster,
            lease_checkpoint_interval: Ticks::from_millis(300_000),
            lease_promotion_step: NonZeroUsize::new(LEASES_PER_STEP).expect("it is positive"),
            forward_dedup_window: FORWARD_DEDUP_WINDOW,
        }
    }

    /// Returns the request timeout: 5 s plus two election timeouts (KV-36).
    #[must_use]
    pub fn request_timeout(&self) -> Ticks {
        request_timeout(self.raft.election_timeout)
    }

    /// Returns the minimum lease TTL: 1.5 election timeouts, because a shorter lease could expire
    /// before a new leader starts renewing it (LE-2).
    #[must_use]
    pub fn lease_floor(&self) -> Seconds {
        let ticks = (3 * self.raft.election_timeout.0).div_ceil(2);
        Seconds(ticks.div_ceil(Ticks::from_millis(1000).0).cast_signed())
    }
}
