//! Disks that fill up or stall, and power losses while WAL segments are removed.

use crate::base::time::{MILLI, SECOND};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::first;
use crate::plan::{Actor, FaultKind, Moment, Target, Trigger, Who};

/// Loses power while several WAL segments are being removed.
///
/// ```text
///   1.wal  2.wal  3.wal  4.wal     the backend covers the first three
///     x      x                     power loss: which of the two removals survive?
/// ```
pub(crate) fn interrupt_segment_removals(draft: &mut Draft, draws: &mut Draws) {
    // A few such values fill a segment.
    draft.workload.value_sizes = &[900];
    let plan = &mut draft.plan;
    plan.settings.wal_segment_bytes = 4 << 10;
    plan.settings.compaction_batch = 32;
    plan.settings.trailing_entries = 0;
    for _ in 0..draws.between(1, 6) {
        let after = draws.span(0, plan.settings.duration - SECOND);
        let nth = draws.between(1, 4) as u32;
        let when = Trigger::Nth { who: Who::Anyone, moment: Moment::Removes, nth, after };
        plan.add_fault(when, 100 * MILLI, FaultKind::PowerLoss(Target::It));
    }
}

/// A WAL that fills segments faster than they are preallocated must wait. That is rare unless the
/// preallocator is slow.
pub(crate) fn stall_the_preallocator(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    for _ in 0..2 {
        let target = Target::Member(draws.member(plan.settings.members));
        let at = draws.span(0, plan.settings.duration);
        let stall = FaultKind::Stall(target, Actor::Preallocator);
        plan.add_fault_at(at, draws.millis(100, 1000), stall);
    }
}

/// Stalls the leader's applier for so long that it must step down.
pub(crate) fn stall_the_leaders_store(draft: &mut Draft, _: &mut Draws) {
    let plan = &mut draft.plan;
    let lasts = 3 * SECOND + 5 * plan.settings.election_timeout;
    let when = first(Who::Leader, Moment::Commits, SECOND);
    plan.add_fault(when, lasts, FaultKind::Stall(Target::It, Actor::Applier));
}

/// A single member remains leader, and its applier stalls for longer than the request timeout.
pub(crate) fn stall_a_single_store(draft: &mut Draft, _: &mut Draws) {
    let plan = &mut draft.plan;
    let after = 2 * SECOND;
    let lasts = 7 * SECOND + 2 * plan.settings.election_timeout;
    let when = first(Who::Leader, Moment::Commits, after);
    plan.add_fault(when, lasts, FaultKind::Stall(Target::It, Actor::Applier));
    plan.settings.duration = plan.settings.duration.max(after + lasts);
}

/// Lets up to three disks run low on space.
pub(crate) fn fill(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    let duration = plan.settings.duration;
    for _ in 0..draws.between(1, 3) {
        let target = draws.leader_or_member(50, plan.settings.machines() as u64);
        let lasts = draws.span(MILLI, duration / 2);
        plan.add_fault_at(draws.span(0, duration), lasts, FaultKind::LowDiskSpace(target));
    }
    if draws.chance(50) {
        // This leaves no space for the backlog of a paused member.
        plan.settings.low_wal_space_bytes = 1000;
    }
}
