//! A member is killed just before a snapshot's backend is durable, and loses power once it has
//! restarted. The snapshot's file must outlast both.
//!
//! The store is tiny, so that the last steps of its replacement are easy to hit.

use crate::base::time::{MILLI, SECOND};
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::put;
use crate::plan::{FaultKind, Moment, Plan, Request, Settings, Target, Trigger, Who};

pub(crate) fn draw(draws: &mut Draws) -> Plan {
    let mut plan = Plan::with_settings(Settings {
        duration: 4 * SECOND,
        heartbeat_interval: 40 * MILLI,
        election_timeout: 200 * MILLI,
        wal_segment_bytes: 4096,
        compaction_batch: 1,
        trailing_entries: 1,
        backend_batch_interval: 100 * MILLI,
        backend_sync_interval: 100 * MILLI,
        ..Settings::DEFAULT
    });
    for _ in 0..3 {
        plan.add_op(0, 400 * MILLI, Request::Put(put(1, 0)));
    }
    let when = |moment, nth| Trigger::Nth { who: Who::Member(3), moment, nth, after: SECOND };
    let step = draws.pick(&[4, 5, 5, 5]);
    plan.add_fault_at(0, 2 * SECOND, FaultKind::Crash(Target::Member(3)));
    plan.add_fault(when(Moment::Replaces, step), 100 * MILLI, FaultKind::Crash(Target::It));
    plan.add_fault(when(Moment::Opens, 2), 100 * MILLI, FaultKind::PowerLoss(Target::It));
    plan
}
