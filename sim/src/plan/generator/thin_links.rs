//! Links on which one entry or snapshot chunk takes longer than an election timeout.
//!
//! ```text
//!   all plans     large puts at two members, while clients renew their leases
//!   most          the third member starts late, and needs the log or a snapshot
//!   some          it then loses its backend, and needs a recovery snapshot
//!   some          its links stall or are reset during a transfer, for up to a minute
//! ```
//! Values, packets and bandwidth are scaled down together, to keep the runs fast.

use super::Density;
use super::mechanisms::SERVER;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::{
    Direction, FaultKind, InFlight, Lease, Op, Plan, Put, PutLease, Request, Settings, Target,
    Trigger,
};

/// The share of plans at the default fault density, per million. That is a fifth of all seeds.
const SHARE_PPM: u32 = 265_000;
const PUTS: u8 = 4;
const LAGGARD: Target = Target::Member(3);

fn pick(rng: KeyedRng, name: &str, all: &[u64]) -> u64 {
    all[rng.named(name).below(all.len() as u64) as usize]
}

impl Plan {
    pub(super) fn with_thin_links(self, density: Density) -> Self {
        let rng = KeyedRng::new(self.settings.seed, "thin links");
        if density != Density::Usual || !rng.happens(SHARE_PPM) {
            return self;
        }
        let settings = settings(self.settings.seed, rng);
        let mut plan = Self { settings, ..Self::default() };
        if rng.named("faults").below(4) > 0 {
            plan.add_laggard(rng);
        }
        plan.add_bulk_and_leases(rng);
        plan
    }

    fn add_laggard(&mut self, rng: KeyedRng) {
        let election = self.settings.election_timeout;
        let mut at = pick(rng, "down", &[12, 25, 25]) * election;
        self.add_fault(Trigger::At(0), at, FaultKind::Crash(LAGGARD));
        if rng.named("recovery").below(4) == 0 {
            at = 50 * election;
            self.add_fault(Trigger::At(at), election, FaultKind::LoseBackend(LAGGARD));
        }
        for rng in (0..rng.named("stalls").below(3)).map(|index| rng.of(index)) {
            at += pick(rng, "after", &[2, 4, 6]) * election;
            let is_longest = at < 60 * SECOND && rng.named("longest").below(12) == 0;
            let lasts =
                if is_longest { 55 * SECOND } else { pick(rng, "lasts", &[1, 3, 12]) * election };
            let lasts = lasts.min(55 * SECOND);
            let direction = [Direction::Both, Direction::In, Direction::Out][rng.below(3) as usize];
            let stall = FaultKind::Isolate {
                target: LAGGARD,
                with: 0,
                direction,
                in_flight: InFlight::Drops,
            };
            self.add_fault(Trigger::At(at), lasts, stall);
            at += lasts;
            if lasts > 20 * SECOND {
                break; // Another stall could begin before the link has recovered.
            }
        }
        self.settings.duration = self.settings.duration.max(at + 10 * election);
    }

    /// Clients 0 and 1 hold leases. Two more write, at the same two members.
    fn add_bulk_and_leases(&mut self, rng: KeyedRng) {
        let Settings { members, election_timeout: election, snapshot_chunk_bytes, .. } =
            self.settings;
        let mut add = |client: u8, think: Micros, request| {
            self.ops.push(Op { number: self.ops.len() as u32 + 1, client, think, request });
        };
        for client in 0..2 {
            let (lease, ttl) = (Lease::Id(1 + i64::from(client)), (5 * election).div_ceil(SECOND));
            add(client, 5 * election, Request::Grant { lease, ttl: ttl.cast_signed() });
            (0..10).for_each(|_| add(client, election, Request::KeepAlive(lease)));
        }
        for key in 0..PUTS {
            let think = if key < 2 { 8 } else { rng.of(key.into()).below(4) } * election + MILLI;
            let put = Put {
                key,
                size: Some(snapshot_chunk_bytes as u32),
                lease: PutLease::None,
                prev: false,
            };
            add(members as u8 + key % 2, think, Request::Put(put));
        }
    }
}

fn settings(seed: u64, rng: KeyedRng) -> Settings {
    let is_distant = rng.named("distant").below(100) == 0;
    let election =
        if is_distant { 10_000 } else { pick(rng, "election", &[200, 200, 400, 1000]) } * MILLI;
    let (members, kept) = (pick(rng, "members", &[3, 3, 3, 5]), pick(rng, "kept", &[1, 1, 1000]));
    let bytes_per_timeout = pick(rng, "bandwidth", &[10_000, 14_000]);
    let latency = election * pick(rng, "latency", &[1, 5, 12, 20]) / 100;
    Settings {
        seed,
        members,
        duration: 30 * election,
        heartbeat_interval: election / pick(rng, "heartbeat", &[5, 10]),
        election_timeout: election,
        latency,
        jitter: latency * pick(rng, "jitter", &[0, 10]) / 100,
        bandwidth: bytes_per_timeout * SECOND / election,
        packet_bytes: 256,
        rejecting_firewalls: rng.named("resets").below(2) == 0,
        compaction_batch: kept,
        trailing_entries: kept,
        snapshot_chunk_bytes: bytes_per_timeout * pick(rng, "size", &[120, 200, 300]) / 100,
        wal_segment_bytes: 64 << 10,
        backend_batch_interval: election.min(SECOND),
        backend_sync_interval: election.min(SECOND),
        clients: members + 2,
        client_failover: false,
        client_timeout: 6 * SECOND + 2 * election,
        slow_link_check: true,
        ..SERVER
    }
}
