//! Data directories that are lost or replaced by a stale copy, and clusters that bootstrap while
//! clients already send requests.
//!
//! ```text
//!   all lose power --> one member has also lost its data directory
//!                      it restarts together with lagging members; the leader returns later
//! ```

use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::partition;
use crate::plan::{Direction, FaultKind, Files, Plan, Target};

pub(crate) fn add(draft: &mut Draft, draws: &mut Draws) {
    if !draft.changes_membership() && draws.chance(50) {
        draft.plan.settings.bootstrap = true;
    }
    let plan = &mut draft.plan;
    let at = draws.span(1500 * MILLI, plan.settings.duration);
    let member = draws.member(plan.settings.members);
    let target = Target::Member(member);
    if draws.chance(40) {
        return restore_a_copy(plan, draws, at, target);
    }
    if draws.chance(20) {
        return plan.add_fault_at(at, 300 * MILLI, FaultKind::Corrupt(target, Files::WholeWal));
    }
    if draws.chance(50) {
        let absent = Target::Member(member % plan.settings.members as u8 + 1);
        plan.add_fault_at(at, 200 * MILLI, FaultKind::PowerLoss(Target::All));
        plan.add_fault_at(at + 201 * MILLI, 2 * SECOND, FaultKind::Crash(absent));
    }
    plan.add_fault_at(at + MILLI, 300 * MILLI, FaultKind::Wipe(target));
}

fn restore_a_copy(plan: &mut Plan, draws: &mut Draws, at: Micros, target: Target) {
    let restored_at = add_old_copy(plan, at, draws.millis(100, 3100), target);
    if draws.chance(50) {
        // The member starts several times with the stale copy before it can reach a peer.
        plan.add_fault_at(restored_at - MILLI, 600 * MILLI, partition(target, Direction::Both));
        plan.add_fault_at(restored_at + 200 * MILLI, 100 * MILLI, FaultKind::Crash(target));
    }
}

/// Copies a data directory, and restores it later. The copy is taken earlier than `at` if the run
/// would otherwise end first. Returns when it is restored.
pub(super) fn add_old_copy(plan: &mut Plan, at: Micros, lasts: Micros, target: Target) -> Micros {
    let duration = plan.settings.duration;
    let shorter = lasts.min(2 * SECOND);
    let earlier = duration.saturating_sub(shorter + 100 * MILLI);
    // Before three seconds, the cluster may still be bootstrapping.
    let is_moved = at + lasts >= duration && earlier >= 3 * SECOND;
    let (at, lasts) = if is_moved { (earlier, shorter) } else { (at, lasts) };
    plan.add_fault_at(at, lasts, FaultKind::OldCopy(target));
    at + lasts
}
