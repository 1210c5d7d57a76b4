//! Injects full and slow disks, either as the only fault, which must not affect the healthy
//! members, or together with other faults.

use super::Density;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::{
    Actor, FaultKind, Keys, Lease, Op, Plan, Put, PutLease, Range, Request, Settings, Target,
};

/// The share of plans at the default fault density whose only fault is one bad disk or stalled
/// clients, in millionths.
const SINGLE_FAULT_PPM: u32 = 30_000;
/// The share of the other suitable plans that get zero to three `low-disk-space` faults. It is five
/// times as high for plans with alarms.
const MIXED_FAULT_PPM: u32 = 100_000;
const KEYS: u64 = 12;

impl Plan {
    pub(super) fn with_bad_disks(mut self, density: Density) -> Self {
        let (rng, settings) = (KeyedRng::new(self.settings.seed, "bad disks"), &mut self.settings);
        if density == Density::Usual && rng.named("alone").happens(SINGLE_FAULT_PPM) {
            return single_fault(settings.seed, rng);
        }
        let share = if settings.has_alarms() { 5 * MIXED_FAULT_PPM } else { MIXED_FAULT_PPM };
        if settings.require_success || settings.machines() < 3 || !rng.happens(share) {
            return self;
        }
        settings.disk_reports = true;
        let (machines, duration) = (settings.machines() as u64, settings.duration / MILLI);
        for rng in (0..rng.named("count").below(4)).map(|index| rng.of(index)) {
            let (at, lasts) = (rng.below(duration), 1 + rng.named("lasts").below(duration / 2));
            let fault = FaultKind::LowDiskSpace(target(rng, machines));
            self.add_fault_at(at * MILLI, lasts * MILLI, fault);
        }
        self
    }

    /// Leaves so little space in some plans that a paused member's backlog does not fit.
    pub(super) fn with_tight_wal_disks(mut self) -> Self {
        let is_low = self.faults.iter().any(|it| matches!(it.what, FaultKind::LowDiskSpace(_)));
        if is_low && KeyedRng::new(self.settings.seed, "tight WAL disk").below(2) == 0 {
            self.settings.low_wal_space_bytes = 1000;
        }
        self
    }
}

fn single_fault(seed: u64, rng: KeyedRng) -> Plan {
    let pick = |name, all: &[u64]| all[rng.named(name).below(all.len() as u64) as usize];
    let (members, election) =
        (pick("members", &[3, 3, 5]), pick("election", &[200, 400, 1000]) * MILLI);
    let mut settings = Settings {
        seed,
        members,
        clients: members,
        heartbeat_interval: election / 10,
        election_timeout: election,
        client_failover: false,
        isolation_check: true,
        ..Settings::DEFAULT
    };
    if rng.named("snapshots").below(2) == 0 {
        (settings.compaction_batch, settings.trailing_entries) = (20, 20);
        (settings.backend_batch_interval, settings.backend_sync_interval) = (SECOND, SECOND);
        settings.wal_segment_bytes = 4096;
    }
    let (start, target) = (4 * election, target(rng, members));
    let slow = (election / settings.fsync_latency * pick("slow", &[65, 80, 150]) / 100) as u32;
    let (fault, extra) = match rng.named("fault").below(8) {
        0..3 => (Some(FaultKind::LowDiskSpace(target)), 0),
        3 | 4 => (Some(FaultKind::SlowDisk(target, slow)), 5 * SECOND),
        5 => {
            let all = [
                FaultKind::FailingDisk(target),
                FaultKind::FullDisk(target),
                FaultKind::Stall(target, Actor::Wal),
            ];
            (all.into_iter().nth(rng.named("kind").below(3) as usize), 0)
        }
        // No disk fault: clients stall instead.
        _ => {
            settings.use_tiny_caches();
            (settings.slow_loads, settings.slow_read_every) = (false, 2);
            (None, 0)
        }
    };
    // The isolation check allows ten election timeouts for recovery. The run is long enough for a
    // request that is sent after that to time out.
    let request_timeout = 5 * SECOND + 2 * election;
    settings.duration = start + 10 * election + extra + request_timeout + SECOND;
    let mut plan = Plan { ops: small_requests(&settings, rng), settings, ..Plan::default() };
    if let Some(fault) = fault {
        plan.add_fault_at(start, plan.settings.duration - start, fault);
    }
    plan
}

fn target(rng: KeyedRng, machines: u64) -> Target {
    match rng.named("leader").below(2) {
        0 => Target::Leader,
        _ => Target::Member(1 + rng.named("member").below(machines) as u8),
    }
}

/// Each member has a client that sends requests throughout.
pub(super) fn small_requests(settings: &Settings, rng: KeyedRng) -> Vec<Op> {
    const PAUSE: Micros = 150 * MILLI;
    let op = |index: u64| {
        let (rng, lease) = (rng.of(index), Lease::Id(1));
        let key = rng.named("key").below(KEYS) as u8;
        let request = match rng.named("request").below(8) {
            0..4 => Request::Put(Put { key, size: Some(100), lease: PutLease::None, prev: false }),
            4 | 5 => Request::Range(Range {
                keys: Keys::One(key),
                limit: 0,
                at: None,
                serializable: false,
                only: None,
            }),
            6 => Request::KeepAlive(lease),
            _ => Request::Grant { lease, ttl: 3 },
        };
        let client = (index % settings.clients) as u8;
        Op { number: 1 + index as u32, client, think: PAUSE, request }
    };
    (0..settings.duration / PAUSE * settings.clients).map(op).collect()
}
