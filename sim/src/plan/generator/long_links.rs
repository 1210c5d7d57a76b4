//! Links on which a round trip takes a third of an election timeout, and a follower that needs a snapshot of many parts.
//!
//! ```text
//!   leader   [1] . . . . . . [2] . . . . . . [3]     who waits for each answer is outgrown by the log
//! ```
//! Like slow links (`slow_links.rs`), this is a lasting condition, and these plans have little else. Clients write
//! the keys. A member is down meanwhile, and gets a snapshot while messages are lost, repeated and overtaken. After the
//! faults a follower must catch up with another one, while the others write (`invariants/liveness/catch_up.rs`).

use super::{Draw, Plan, Settings};
use crate::base::fate::Fate;
use crate::base::time::{MILLI, SECOND};
use crate::plan::types::{FaultKind, Target, Trigger};

/// How many plans in a million are such.
const SHARE: u32 = 4000;
/// Each of these puts fills a part.
const PUTS: u8 = 220;
const SIZE: u32 = 300;

impl Draw {
    /// The whole plan, if it is one with long links.
    pub(super) fn long_links(&mut self) -> Option<Plan> {
        let fate = Fate::new(self.settings.seed, "long links");
        if !fate.happens(SHARE) {
            return None;
        }
        let latency = (150 + fate.named("latency").below(40)) * MILLI;
        self.settings = Settings {
            members: 3,
            duration: 30 * SECOND,
            heartbeat_interval: 100 * MILLI,
            election_timeout: SECOND,
            latency,
            snapshot_count: 4,
            snapshot_catchup_entries: 50,
            snapshot_chunk_bytes: SIZE.into(),
            // A client that takes its time for each page could not read so many keys one by one.
            range_step_keys: 100,
            clients: 12,
            background_requests: false,
            client_failover: true,
            client_timeout: 2 * SECOND,
            expiry_check_ttl: 0,
            catchup_check: true,
            ..self.settings
        };
        let member = Target::Member(1 + fate.named("member").below(3) as u8);
        self.add(Trigger::At(SECOND), 17 * SECOND, FaultKind::Crash(member));
        let rate = |name| 10_000 * (1 + fate.named(name).below(5) as u32);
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
