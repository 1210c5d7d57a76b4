//! A member restarts without its backend after the leader has truncated the entries that it lacks.
//! Its links are so slow that the leader's snapshot takes many election timeouts.

use super::load::add_puts;
use crate::base::keyed_rng::ALWAYS;
use crate::base::time::{MILLI, SECOND};
use crate::plan::generator::draws::Draws;
use crate::plan::{FaultKind, Plan, Settings, Target};

pub(crate) fn draw(draws: &mut Draws) -> Plan {
    let mut plan = Plan::with_settings(Settings {
        members: draws.pick(&[3, 5]),
        clients: 1,
        duration: 7 * SECOND,
        heartbeat_interval: 20 * MILLI,
        election_timeout: 200 * MILLI,
        wal_segment_bytes: 4096,
        compaction_batch: 2,
        trailing_entries: 0,
        backend_batch_interval: 100 * MILLI,
        backend_sync_interval: 100 * MILLI,
        snapshot_chunk_bytes: 1,
        max_inflight_chunks: draws.between(1, 2),
        ..Settings::DEFAULT
    });
    add_puts(&mut plan, 40, 100, 30 * MILLI);
    let target = Target::Member(draws.member(plan.settings.members));
    let at = draws.millis(1200, 1800);
    plan.add_fault_at(at, 2 * SECOND, FaultKind::LoseBackend(target));
    let delay = FaultKind::Delay(target, ALWAYS, draws.millis(60, 90));
    plan.add_fault_at(at, plan.settings.duration - at, delay);
    plan
}
