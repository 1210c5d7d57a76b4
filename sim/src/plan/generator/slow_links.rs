//! Links that take most of an election timeout to carry one value, for the whole run.
//!
//! ```text
//!   leader   [ entry ...... ][ next entry ... ]      each is late, and none is lost
//!                  ^ no response yet: a retransmission now delays the next entry further
//! ```
//! Temporary faults hide bugs that only a permanent condition reveals. These plans contain little
//! else: one client that writes less than the links can carry and, in half of them, a member that
//! is down and needs a snapshot.

use super::{Plan, PlanBuilder, Settings};
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{Micros, SECOND};
use crate::plan::{FaultKind, Op, Put, PutLease, Request, Target, Trigger};

/// How many plans in a million have slow links.
const SHARE_PPM: u32 = 4000;
/// The size of each value, which makes heartbeats negligible in comparison.
const SIZE: u32 = 20_000;
const PUTS: u8 = 6;

impl PlanBuilder {
    /// Returns a complete plan, if the seed selects slow links.
    pub(super) fn slow_links(&mut self) -> Option<Plan> {
        let rng = KeyedRng::new(self.settings.seed, "slow links");
        if !rng.happens(SHARE_PPM) {
            return None;
        }
        let election = self.settings.election_timeout;
        let transfer_time = election * (55 + rng.named("percent").below(25)) / 100;
        let is_fault_free = rng.named("calm").below(2) == 0;
        let kept = if is_fault_free { 1000 } else { 1 };
        self.settings = Settings {
            members: 3,
            duration: 6 * u64::from(PUTS) * election,
            bandwidth: u64::from(SIZE) * SECOND / transfer_time,
            require_success: is_fault_free,
            small_request_queues: !is_fault_free,
            compaction_batch: kept,
            trailing_entries: kept,
            snapshot_chunk_bytes: 1000,
            backend_sync_interval: election,
            clients: 1,
            background_requests: false,
            client_failover: true,
            client_timeout: 10 * SECOND,
            expiry_check_ttl: 0,
            ..self.settings
        };
        if !is_fault_free {
            let lasts = self.settings.duration - 4 * election;
            let member = Target::Member(1 + rng.named("member").below(3) as u8);
            self.add(Trigger::At(3 * election), lasts, FaultKind::Crash(member));
        }
        Some(self.with_puts(PUTS, SIZE, 2 * election))
    }

    /// Returns a plan whose clients only put `keys` keys, once each, after allowing time for an
    /// election.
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
