//! Plans with one lasting fault, or none, under a steady load.

use super::Density;
use super::bad_disks::small_requests;
use super::mechanisms::SERVER;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{Actor, Direction, FaultKind, InFlight, LinkLatency, Plan, Settings, Target};

/// The share of plans at the default fault density, per million.
const SHARE_PPM: u32 = 50_000;

impl Plan {
    pub(super) fn with_diagnosis(self, density: Density) -> Self {
        let rng = KeyedRng::new(self.settings.seed, "diagnosis");
        if density != Density::Usual || !rng.happens(SHARE_PPM) {
            return self;
        }
        let pick = |name, all: &[u64]| all[rng.named(name).below(all.len() as u64) as usize];
        let (members, election) =
            (pick("members", &[3, 3, 4, 5]), pick("election", &[200, 400, 1000]) * MILLI);
        let start = 8 * election + rng.named("start").below(election / MILLI) * MILLI;
        let settings = Settings {
            seed: self.settings.seed,
            members,
            clients: members,
            duration: start + 13 * election + SECOND,
            heartbeat_interval: election / pick("heartbeat", &[5, 10]),
            election_timeout: election,
            jitter: pick("jitter", &[0, 5]) * MILLI,
            rejecting_firewalls: rng.named("resets").below(2) == 0,
            client_failover: false,
            diagnosis_check: true,
            ..SERVER
        };
        let mut plan = Self { settings, ..Self::default() };
        let a = 1 + rng.named("member").below(members) as u8;
        let (b, target, in_flight) = (a % members as u8 + 1, Target::Member(a), InFlight::Drops);
        let isolate = |direction| FaultKind::Isolate { target, with: 0, direction, in_flight };
        let faults = [
            FaultKind::Crash(target),
            FaultKind::PowerLoss(target),
            FaultKind::Stop(target),
            FaultKind::Pause(target),
            FaultKind::Stall(target, Actor::Consensus),
            FaultKind::Stall(target, Actor::Wal),
            FaultKind::Stall(target, Actor::Applier),
            FaultKind::SlowDisk(target, pick("slow", &[130, 300, 1500]) as u32),
            FaultKind::LowDiskSpace(target),
            isolate(Direction::Both),
            isolate(Direction::In),
            isolate(Direction::Out),
            FaultKind::Cut(vec![(a, b)], in_flight),
            FaultKind::Cut(vec![(a, b), (b, a)], in_flight),
        ];
        let choice = rng.named("fault").below(faults.len() as u64 + 2) as usize;
        if let Some(fault) = faults.get(choice) {
            if matches!(fault, FaultKind::Stall(_, Actor::Wal | Actor::Applier)) {
                plan.settings.duration += 10 * SECOND;
            }
            plan.add_fault_at(start, plan.settings.duration - start, fault.clone());
        } else if choice == faults.len() {
            let latency = election * pick("latency", &[13, 20]) / 100;
            plan.latencies.push(LinkLatency { latency, links: vec![(a, b), (b, a)] });
        }
        plan.ops = small_requests(&plan.settings, rng);
        plan
    }
}
