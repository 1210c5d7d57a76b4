//! Readers and watchers that stall while the keyspace is compacted, and compete for memory.

use super::Density;
use super::mechanisms::SERVER;
use super::overlaps::{add_client, force_snapshot, millis, watch, write};
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{Plan, Request, Settings, Stream};

/// The share of plans at the default fault density, per million.
const SHARE_PPM: u32 = 50_000;

impl Plan {
    pub(super) fn with_stalled_clients(self, density: Density) -> Self {
        let rng = KeyedRng::new(self.settings.seed, "stalled clients");
        if density != Density::Usual || !rng.happens(SHARE_PPM) {
            return self;
        }
        let pick = |name, all: &[u64]| all[rng.named(name).below(all.len() as u64) as usize];
        let mut settings = Settings {
            seed: self.settings.seed,
            members: pick("members", &[1, 3]),
            duration: 5 * SECOND,
            heartbeat_interval: 50 * MILLI,
            election_timeout: 300 * MILLI,
            wal_segment_bytes: 64 << 10,
            compaction_batch: 4,
            trailing_entries: 2,
            backend_batch_interval: 50 * MILLI,
            backend_sync_interval: 100 * MILLI,
            watch_queue_bytes: pick("queue", &[2000, 20_000]),
            watch_fragment_bytes: 400,
            response_pin_timeout: pick("pin", &[120, 300, 300, 900]) * MILLI,
            slow_read_every: pick("readers", &[1, 2]),
            clients: 0,
            ..SERVER
        };
        settings.use_tiny_caches();
        let mut plan = Self { settings, ..Self::default() };
        add_client(&mut plan, rng.named("writer"), 200, write);
        for watcher in 0..3 {
            add_client(&mut plan, rng.of(watcher), 800, watch_slowly);
        }
        if plan.settings.members > 1 {
            force_snapshot(&mut plan, 2 * SECOND, rng);
        }
        plan
    }
}

/// Watches, and then keeps changing its pace.
fn watch_slowly(rng: KeyedRng, index: u32) -> Request {
    match watch(rng, 0) {
        Request::Watch(mut watch) if index.is_multiple_of(8) => {
            watch.fragment = rng.named("fragment").below(3) == 0;
            Request::Watch(watch)
        }
        _ => {
            Request::Pace(Stream(0), millis(rng, "pace", 1, [5, 100, 1000][rng.below(3) as usize]))
        }
    }
}
