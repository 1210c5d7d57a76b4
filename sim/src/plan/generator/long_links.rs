//! Links whose round trip takes a third of an election timeout, and a follower that needs a
//! snapshot of many chunks.
//!
//! ```text
//!   leader   [1] . . . . [2] . . . . [3]     with one chunk per round trip, the log grows faster
//! ```
//! As in `slow_links.rs`, the condition is permanent, and the plans contain little else. Clients
//! write keys while one member is down. It then receives a snapshot while messages are dropped,
//! duplicated and reordered. After the faults, a follower must catch up from another snapshot under
//! load (`invariants/liveness/catch_up.rs`).

use super::{Plan, PlanBuilder, Settings};
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{FaultKind, Target, Trigger};

/// How many plans in a million have long links.
const SHARE_PPM: u32 = 4000;
/// The number of puts, each of which fills one chunk.
const PUTS: u8 = 220;
const SIZE: u32 = 300;

impl PlanBuilder {
    /// Returns a complete plan, if the seed selects long links.
    pub(super) fn long_links(&mut self) -> Option<Plan> {
        let rng = KeyedRng::new(self.settings.seed, "long links");
        if !rng.happens(SHARE_PPM) {
            return None;
        }
        let latency = (150 + rng.named("latency").below(40)) * MILLI;
        self.settings = Settings {
            members: 3,
            duration: 30 * SECOND,
            heartbeat_interval: 100 * MILLI,
            election_timeout: SECOND,
            latency,
            compaction_batch: 4,
            trailing_entries: 50,
            snapshot_chunk_bytes: SIZE.into(),
            // A client that pauses after each page could not read this many keys one at a time.
            range_step_keys: 100,
            clients: 12,
            background_requests: false,
            client_failover: true,
            client_timeout: 2 * SECOND,
            expiry_check_ttl: 0,
            catchup_check: true,
            ..self.settings
        };
        let member = Target::Member(1 + rng.named("member").below(3) as u8);
        self.add(Trigger::At(SECOND), 17 * SECOND, FaultKind::Crash(member));
        let rate = |name| 10_000 * (1 + rng.named(name).below(5) as u32);
        for fault in [
            FaultKind::Loss(member, rate("loss")),
            FaultKind::Duplicate(member, rate("duplicate")),
            FaultKind::Reorder(member, rate("reorder"), latency),
        ] {
            self.add(Trigger::At(20 * SECOND), 9 * SECOND, fault);
        }
        Some(self.with_puts(PUTS, SIZE, MILLI))
    }
}
