//! Learners that are removed at their promotion, or that join during an upgrade.

use super::membership::MAX_MACHINES;
use crate::base::time::{MILLI, SECOND};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::{FaultKind, MemberOp, Target};

pub(crate) fn has_machines_left(draft: &Draft) -> bool {
    draft.changes_membership() && (draft.plan.settings.machines() as u64) < MAX_MACHINES
}

/// Removes up to two learners at the moment of their promotion. No earlier membership change
/// targets their machines.
///
/// ```text
///   leader's log     promote n4 | remove n4
///   applied so far   ---------->             n4 has caught up, but must not become a voter
/// ```
/// The leader may change the voters only after applying every membership change in its log. Here it
/// applies one entry at a time, which opens a window between the two.
pub(crate) fn remove_at_promotion(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    plan.settings.max_applying_entries = 1;
    if draws.chance(50) {
        plan.settings.downgrade_interval = SECOND;
    }
    for _ in 0..(MAX_MACHINES - plan.settings.machines() as u64).min(2) {
        plan.settings.spare_machines += 1;
        let learner = Target::Member(plan.settings.machines() as u8);
        let added = draws.millis(200, 2700);
        // It starts within a second, and has to publish its name.
        let removed = added + draws.millis(1200, 2700);
        plan.add_membership_change(added, learner, MemberOp::AddLearner);
        plan.add_membership_change(removed, learner, MemberOp::Promote);
        plan.add_membership_change(removed, learner, MemberOp::Remove);
    }
}

/// Upgrades members from the base feature level while learners join and the membership changes.
///
/// The first transaction that repeats a key would raise the level permanently. So one initial
/// member stays at the base level until a learner has been added, and the decision then depends on
/// the new members.
pub(crate) fn mix_feature_levels(draft: &mut Draft, draws: &mut Draws) {
    draft.workload.has_put_txns = true;
    let plan = &mut draft.plan;
    plan.settings.repeated_txn_keys = true;
    plan.settings.base_level_count = plan.settings.spare_machines + 1;
    plan.settings.feature_rollbacks = draws.chance(50);
    let last = plan.settings.members as u8;
    let eighth = plan.settings.duration / 8 / MILLI * MILLI;
    plan.add_membership_change(eighth, Target::Member(last + 1), MemberOp::AddLearner);
    for member in last..=plan.settings.machines() as u8 {
        let latest = if member == last { 3 * eighth } else { 6 * eighth };
        let restart = FaultKind::Crash(Target::Member(member));
        plan.add_fault_at(draws.span(2 * eighth, latest), draws.millis(20, 420), restart);
    }
}
