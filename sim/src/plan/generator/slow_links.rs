//! Links that need most of an election timeout for one value, from the beginning to the end.
//!
//! ```text
//!   leader   [ entry ...... ][ next entry ... ]      each is late, and none is lost
//!                  ^ no answer yet: whoever sends a copy now makes the next one later still
//! ```
//! Faults end, and hide what only a lasting condition shows. So these plans have little else: one client
//! that writes less than the links carry, and in half of them a member that is down and needs a snapshot.
//!
//! All of it is drawn as fates of its own (`base/fate.rs`), so that it does not change what else a seed draws.

use super::{Draw, Plan, Settings};
use crate::base::fate::Fate;
use crate::base::time::{Micros, SECOND};
use crate::plan::types::{FaultKind, Op, Put, PutLease, Request, Target, Trigger};

/// How many plans in a million are such.
const SHARE: u32 = 4000;
/// Bytes of each value: heartbeats take little beside it.
const SIZE: u32 = 20_000;
const PUTS: u8 = 6;

impl Draw {
    /// The whole plan, if it is one with slow links.
    pub(super) fn slow_links(&mut self) -> Option<Plan> {
        let fate = Fate::new(self.settings.seed, "slow links");
        if !fate.happens(SHARE) {
            return None;
        }
        let election = self.settings.election_timeout;
        let takes = election * (55 + fate.named("percent").below(25)) / 100;
        let is_calm = fate.named("calm").below(2) == 0;
        let kept = if is_calm { 1000 } else { 1 };
        self.settings = Settings {
            members: 3,
            duration: 6 * u64::from(PUTS) * election,
            bandwidth: u64::from(SIZE) * SECOND / takes,
            require_success: is_calm,
            small_request_queues: !is_calm,
            snapshot_count: kept,
            snapshot_catchup_entries: kept,
            snapshot_chunk_bytes: 1000,
            backend_sync_interval: election,
            clients: 1,
            background_requests: false,
            client_failover: true,
            client_timeout: 10 * SECOND,
            expiry_check_ttl: 0,
            ..self.settings
        };
        if !is_calm {
            let lasts = self.settings.duration - 4 * election;
            let member = Target::Member(1 + fate.named("member").below(3) as u8);
            self.add(Trigger::At(3 * election), lasts, FaultKind::Crash(member));
        }
        Some(self.with_puts(PUTS, SIZE, 2 * election))
    }

    /// A plan whose clients only put so many keys, each once. They begin when there is a leader.
    pub(super) fn with_puts(&self, keys: u8, size: u32, think: Micros) -> Plan {
        let clients = self.settings.clients as u8;
        let ops = (0..keys).map(|key| Op {
            number: u32::from(key) + 1,
            client: key % clients,
            think: if key < clients { 5 * self.settings.election_timeout } else { think },
            request: Request::Put(Put {
                key,
                size: Some(size),
                lease: PutLease::None,
                prev: false,
            }),
        });
        let (settings, faults) = (self.settings.clone(), self.faults.clone());
        Plan { settings, faults, ops: ops.collect(), ..Plan::default() }
    }
}
