//! Links with another upload or with jitter, on which clients write a third of a fair share.
//!
//! Values, packets and bandwidth are scaled down together, to keep the runs fast.

use super::Density;
use super::mechanisms::SERVER;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::{Lease, Op, Plan, Put, PutLease, Request, Settings};

/// The share of plans at the default fault density, per million.
const SHARE_PPM: u32 = 15_000;
/// The bytes per second that a link owes to the members.
const FAIR_SHARE: u64 = 48_000;
/// Each writer pauses for this long, so a slow response hardly reduces the load.
const THINK: Micros = 6 * SECOND;
const ROUNDS: u8 = 4;
/// The time for the first election.
const START: Micros = 4 * SECOND;

impl Plan {
    pub(super) fn with_busy_links(self, density: Density) -> Self {
        let rng = KeyedRng::new(self.settings.seed, "busy links");
        if density != Density::Usual || !rng.happens(SHARE_PPM) {
            return self;
        }
        let mut plan = Self { settings: settings(self.settings.seed, rng), ..Self::default() };
        let writers = plan.settings.clients as u8 - 1;
        let size = FAIR_SHARE / 3 * THINK / SECOND / u64::from(writers);
        let mut add = |client: u8, think: Micros, request| {
            plan.ops.push(Op { number: plan.ops.len() as u32 + 1, client, think, request });
        };
        for round in 0..ROUNDS {
            for key in 0..writers {
                let offset = THINK / u64::from(writers) * u64::from(key);
                let put = Put { key, size: Some(size as u32), lease: PutLease::None, prev: false };
                add(key, if round == 0 { START + offset } else { THINK }, Request::Put(put));
            }
        }
        let lease = Lease::Id(1);
        add(writers, START, Request::Grant { lease, ttl: 5 });
        (0..12).for_each(|_| add(writers, SECOND, Request::KeepAlive(lease)));
        plan
    }
}

/// The round trip stays within half of the election timeout, including the queue or the jitter.
fn settings(seed: u64, rng: KeyedRng) -> Settings {
    let pick = |name, all: &[u64]| all[rng.named(name).below(all.len() as u64) as usize];
    let latency = pick("latency", &[1, 15, 40]) * MILLI;
    let quiet = Settings {
        seed,
        duration: START + THINK * u64::from(ROUNDS + 1),
        latency,
        bandwidth: FAIR_SHARE,
        packet_bytes: 64,
        wal_segment_bytes: 256 << 10,
        clients: 1 + pick("writers", &[4, 12, 24]),
        client_failover: false,
        client_timeout: 10 * SECOND,
        slow_link_check: true,
        fair_share_check: true,
        ..SERVER
    };
    if rng.named("trouble").below(3) == 0 {
        let jitter = pick("jitter", &[150, 200]) * MILLI;
        return Settings { jitter, jitter_period: 100 * MILLI, ..quiet };
    }
    // Each direction has an upload, so a round trip meets two queues.
    let longest_queue = quiet.election_timeout / 4 - latency;
    let upload_queue = longest_queue * pick("queue percentage", &[80, 100]) / 100;
    Settings { upload_queue, bandwidth: 2 * FAIR_SHARE, ..quiet }
}
