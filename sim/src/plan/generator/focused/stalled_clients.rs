//! Readers and watchers that stall while the keyspace is compacted, and compete for memory.

use crate::base::time::{MILLI, SECOND};
use crate::plan::generator::draws::Draws;
use crate::plan::generator::mixed::overlaps::{force_snapshot, watch_large_entries, write};
use crate::plan::{Plan, Request, Settings, Stream, Watch};

pub(crate) fn draw(draws: &mut Draws) -> Plan {
    let mut plan = Plan::with_settings(Settings {
        members: draws.pick(&[1, 3]),
        duration: 5 * SECOND,
        heartbeat_interval: 50 * MILLI,
        election_timeout: 300 * MILLI,
        wal_segment_bytes: 64 << 10,
        compaction_batch: 4,
        trailing_entries: 2,
        backend_batch_interval: 50 * MILLI,
        backend_sync_interval: 100 * MILLI,
        watch_queue_bytes: draws.pick(&[2000, 20_000]),
        watch_fragment_bytes: 400,
        response_pin_timeout: draws.pick(&[120, 300, 300, 900]) * MILLI,
        slow_read_every: draws.pick(&[1, 2]),
        clients: 0,
        ..Settings::DEFAULT
    });
    plan.settings.use_tiny_caches();
    plan.add_steady_client(draws, 200 * MILLI, write);
    for _ in 0..3 {
        plan.add_steady_client(draws, 800 * MILLI, watch_slowly);
    }
    if plan.settings.members > 1 {
        force_snapshot(&mut plan, draws, 2 * SECOND);
    }
    plan
}

/// Watches, and then keeps changing its pace.
fn watch_slowly(draws: &mut Draws, index: u32) -> Request {
    if index.is_multiple_of(8) {
        return Request::Watch(Watch { fragment: draws.chance(33), ..watch_large_entries(draws) });
    }
    let slowest = draws.pick(&[5, 100, 1000]);
    Request::Pace(Stream(0), draws.millis(1, slowest))
}
