//! Makes long-running activities overlap on one member (`base/overlaps.rs`).
//!
//! ```text
//!   throughout   large entries in slow steps, compactions, backups, slow readers and watchers
//!   one member   |------ partitioned ------|-- snapshot --|-- its backend is replaced --|
//!   one actor         |----------- stalled in the middle of its work ------|
//! ```

use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::{first, partition, put, watch};
use crate::plan::{
    Actor, Delete, Direction, FaultKind, Keys, Limit, Moment, Plan, Put, Request, RevisionRef,
    Settings, Stream, Target, Trigger, Txn, TxnOp, Watch, Who,
};

/// The keys of large entries. No other client writes them.
const FIRST_KEY: u8 = 70;
const KEYS: u8 = 20;

/// Permissions or a quota would reject the large entries, and the catch-up check is calibrated for
/// small ones.
pub(crate) fn is_suitable(draft: &Draft) -> bool {
    let settings = &draft.plan.settings;
    (settings.value_cache_bytes == Limit::Random || draft.changes_membership())
        && settings.members >= 3
        && settings.clients <= 16
        && !(settings.auth || settings.has_alarms() || settings.catchup_check)
}

pub(crate) fn add(draft: &mut Draft, draws: &mut Draws) {
    prolong_activities(draft, draws);
    let plan = &mut draft.plan;
    plan.add_steady_client(draws, 250 * MILLI, write);
    plan.add_steady_client(draws, 400 * MILLI, watch_and_close);
    let mut at = draws.millis(700, 1200);
    while at + 2 * SECOND < plan.settings.duration {
        at = force_snapshot(plan, draws, at) + draws.millis(600, 1200);
    }
}

fn prolong_activities(draft: &mut Draft, draws: &mut Draws) {
    draft.shorten_log(4, 2);
    // With the smallest steps, the additional data would outlast the run.
    let chunk_bytes = draws.pick(&[1000, 4000]);
    draft.require_chunks_of(chunk_bytes);
    draft.shrink_chunks_to(chunk_bytes);
    let settings = &mut draft.plan.settings;
    settings.range_step_keys = settings.range_step_keys.max(draws.pick(&[5, 50]));
    settings.compaction_batch_limit = settings.compaction_batch_limit.max(10);
    settings.use_tiny_caches();
    settings.slow_read_every = draws.pick(&[2, 4]);
    settings.response_pin_timeout = draws.pick(&[50, 300, 60_000]) * MILLI;
    settings.load_threads = draws.pick(&[1, 3, 64, 64]);
    settings.read_error_every = draws.pick(&[0, 0, 300, 1000]);
    settings.apply_step_delay = draws.pick(&[1, 4, 10]) * MILLI;
    settings.backups = draws.chance(50);
    settings.backend_sync_interval = 100 * MILLI;
}

/// Partitions a member until it needs a snapshot. Returns when the partition ends.
pub(crate) fn force_snapshot(plan: &mut Plan, draws: &mut Draws, at: Micros) -> Micros {
    let Settings { members, spare_machines, .. } = plan.settings;
    let number = draws.member(members);
    let member = Target::Member(number);
    let absence = draws.millis(600, 1200);
    let on = |moment, after| first(Who::Member(number), moment, after);
    let stall = |actor| FaultKind::Stall(member, actor);
    let longer = absence + draws.millis(400, 1200);
    let mut start = Trigger::At(at);
    match draws.below(6) {
        0 | 1 => {
            start = on(Moment::Suspends, at);
            plan.add_fault(start, longer, stall(Actor::Applier));
        }
        2 => {
            let half = absence / 2;
            plan.add_fault(on(Moment::Loads, at + half), longer - half, stall(Actor::Router));
        }
        3 => plan.add_fault(on(Moment::CatchesUp, at), longer, stall(Actor::Hub)),
        _ => {}
    }
    plan.add_fault(start, absence, partition(member, Direction::Both));
    if draws.chance(67) {
        plan.add_fault(on(Moment::Installs, at), draws.millis(500, 1500), stall(Actor::Storage));
        if spare_machines == 0 {
            // That member may request a snapshot from the one that is still installing.
            let other = Target::Member(number % members as u8 + 1);
            plan.add_fault(on(Moment::Installs, at), 20 * MILLI, FaultKind::LoseBackend(other));
        }
    }
    at + absence
}

/// Writes large entries, and compacts them.
pub(crate) fn write(draws: &mut Draws, _: u32) -> Request {
    let start = FIRST_KEY + draws.below(u64::from(KEYS - 2)) as u8;
    let end = (start + draws.between(2, 13) as u8).min(FIRST_KEY + KEYS);
    let prev = draws.chance(50);
    match draws.below(8) {
        0 => Request::Delete(Delete { keys: Keys::Span(start, end), prev }),
        1 | 2 => Request::Compact { at: RevisionRef::Back(draws.below(4) as u32), physical: false },
        _ => {
            let mut txn = Txn::default();
            for key in start..end {
                // A value of more than 1 KiB costs more of a step's budget.
                let size = if draws.chance(2) { 1100 } else { draws.pick(&[8, 16, 32, 64]) };
                txn.success.push(TxnOp::Put(Put { prev, ..put(key, size) }));
            }
            Request::Txn(txn)
        }
    }
}

/// Closes the stream after every second watch.
fn watch_and_close(draws: &mut Draws, index: u32) -> Request {
    if index % 3 == 2 {
        return Request::Close(Stream(0));
    }
    Request::Watch(watch_large_entries(draws))
}

/// Watches from the compact revision.
pub(crate) fn watch_large_entries(draws: &mut Draws) -> Watch {
    let keys = Keys::Span(FIRST_KEY, FIRST_KEY + KEYS);
    Watch { prev: draws.chance(75), ..watch(keys, Some(RevisionRef::Mark(0))) }
}
