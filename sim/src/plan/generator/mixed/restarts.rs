//! Shutdowns and crashes at the edges of a process's life.

use crate::base::time::{MILLI, SECOND};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::any_partition;
use crate::plan::{FaultKind, Settings, Target};

/// Stops members gracefully. A stopping leader first transfers leadership. To make that hard, a
/// random member, possibly the target, is partitioned shortly afterwards.
pub(crate) fn stop(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    let Settings { members, duration, .. } = plan.settings;
    for _ in 0..draws.between(1, 3) {
        let at = draws.span(500 * MILLI, duration);
        let lasts = draws.millis(200, 5000);
        plan.add_fault_at(at, lasts, FaultKind::Stop(draws.leader_or_member(75, members)));
        if draws.chance(60) {
            let successor = Target::Member(draws.member(members));
            let soon = at + draws.millis(0, 10);
            plan.add_fault_at(soon, lasts, any_partition(draws, successor, members));
        }
    }
}

/// Crashes members during the bootstrap, or just after it. Other faults rarely begin so early.
///
/// ```text
///   start --> create the data directory --> admission --> election --> clients
///      0 ms ----------------- several short faults ------------------- 1 s
/// ```
pub(crate) fn crash_in_the_first_second(draft: &mut Draft, draws: &mut Draws) {
    if !draft.changes_membership() && draws.chance(50) {
        draft.plan.settings.bootstrap = true;
    }
    for _ in 0..draws.between(1, 6) {
        let member = Target::Member(draws.member(draft.members()));
        let what = draws.pick(&[
            FaultKind::PowerLoss(Target::All),
            FaultKind::PowerLoss(member),
            FaultKind::Wipe(member),
            FaultKind::Crash(member),
        ]);
        draft.plan.add_fault_at(draws.millis(0, 999), draws.millis(1, 300), what);
    }
}

/// Members lose power soon after a start that peers have already seen.
///
/// ```text
///   crash --> start: announces its start number --> power loss: was that number persisted?
/// ```
pub(crate) fn lose_power_after_a_start(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    let mut at = SECOND / 2;
    while at < plan.settings.duration {
        let target = Target::Member(draws.member(plan.settings.members));
        let lasts = draws.millis(1, 100);
        let soon = at + lasts + draws.millis(0, 60);
        plan.add_fault_at(at, lasts, FaultKind::Crash(target));
        plan.add_fault_at(soon, 50 * MILLI, FaultKind::PowerLoss(target));
        at = soon + draws.millis(200, 1200);
    }
}

/// Responses of the leader arrive after the requesting member has restarted.
///
/// Each process restarts its request numbers, so a response to an earlier one resembles a response
/// to its own request. `cluster/late_responses.rs` replays such responses.
pub(crate) fn deliver_late_responses(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    plan.settings.late_responses = true;
    let mut at = SECOND;
    while at < plan.settings.duration {
        let target = Target::Member(draws.member(plan.settings.members));
        plan.add_fault_at(at, draws.millis(1, 50), FaultKind::Crash(target));
        at += draws.millis(600, 2100);
    }
}
