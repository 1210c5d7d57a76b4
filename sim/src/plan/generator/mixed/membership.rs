//! Membership changes during other faults.
//!
//! ```text
//!   spare machines are added                some as learners, which are promoted later
//!   members are removed, often the leader   some are restarted afterwards
//!   a fault follows right after a change    a crash, a pause or a partition
//! ```

use super::directories::add_old_copy;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::any_partition;
use crate::plan::generator::profile::Profile;
use crate::plan::{FaultKind, Files, MemberOp, Moment, Plan, Settings, Target, Trigger, Who};

pub(super) const MAX_MACHINES: u64 = 9;

/// Chooses the size of the cluster, and adds and removes members.
pub(crate) fn change_members(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    if draft.profile != Profile::FigureEight {
        plan.settings.members = draws.pick(&[1, 2, 2, 3, 3, 3, 3, 4, 5, 7]);
    }
    let Settings { members, duration, .. } = plan.settings;
    plan.settings.spare_machines = draws.between(1, (MAX_MACHINES - members).min(4));
    for machine in members as u8 + 1..=plan.settings.machines() as u8 {
        let at = draws.span(200 * MILLI, duration * 3 / 4);
        if draws.chance(40) {
            add_learner(plan, draws, at, Target::Member(machine));
        } else {
            change(plan, draws, at, Target::Member(machine), MemberOp::Add);
        }
    }
    for _ in 0..draws.between(0, members) {
        let at = draws.span(300 * MILLI, duration);
        let machine = any_machine(plan, draws);
        let target = if draws.chance(30) { Target::Leader } else { machine };
        change(plan, draws, at, target, MemberOp::Remove);
        if draws.chance(50) {
            let later = at + draws.millis(50, 3000);
            change(plan, draws, later, machine, MemberOp::Return);
        }
    }
    if draws.chance(40) {
        let at = draws.span(300 * MILLI, duration);
        let machine = any_machine(plan, draws);
        change(plan, draws, at, machine, MemberOp::Update);
    }
    if draws.chance(40) {
        // A stopping leader chooses its successor, which must be a voter.
        let at = draws.span(SECOND, duration);
        plan.add_fault_at(at, draws.millis(100, 1000), FaultKind::Stop(Target::Leader));
    }
}

/// Picks any machine, whether or not it is a member.
fn any_machine(plan: &Plan, draws: &mut Draws) -> Target {
    Target::Member(draws.member(plan.settings.machines() as u64))
}

/// Adds a learner, which is then promoted, or removed and added again.
fn add_learner(plan: &mut Plan, draws: &mut Draws, at: Micros, target: Target) {
    change(plan, draws, at, target, MemberOp::AddLearner);
    if draws.chance(30) {
        plan.add_membership_change(at + draws.millis(50, 1000), target, MemberOp::Update);
    }
    if draws.chance(40) {
        let removed = at + draws.millis(500, 3000);
        change(plan, draws, removed, target, MemberOp::Remove);
        let added_again = removed + draws.millis(50, 2000);
        return change(plan, draws, added_again, target, MemberOp::AddLearner);
    }
    // Try several times, because a promotion fails until the learner has caught up.
    for _ in 0..3 {
        let later = at + draws.millis(50, 4000);
        change(plan, draws, later, target, MemberOp::Promote);
    }
}

/// Adds a membership change, and often a fault right after it.
fn change(plan: &mut Plan, draws: &mut Draws, at: Micros, target: Target, op: MemberOp) {
    plan.add_membership_change(at, target, op);
    if !draws.chance(60) {
        return;
    }
    let (moment, max_nth) = draws.pick(&[
        (Moment::Appends, 6),
        (Moment::Commits, 6),
        (Moment::Syncs, 6),
        (Moment::Applies, 6),
        (Moment::Reconfigures, 4),
        (Moment::Reconfigures, 4),
        (Moment::Leads, 1),
    ]);
    let nth = draws.between(1, max_nth) as u32;
    let who = draws.pick(&[Who::Leader, Who::Leader, Who::Anyone]);
    let isolate = any_partition(draws, Target::It, plan.settings.members);
    let what = draws.pick(&[
        FaultKind::Crash(Target::It),
        FaultKind::PowerLoss(Target::It),
        FaultKind::PowerLoss(Target::All),
        FaultKind::Pause(Target::It),
        isolate.clone(),
        isolate,
    ]);
    plan.add_fault(Trigger::Nth { who, moment, nth, after: at }, draws.millis(20, 2000), what);
}

/// Members lose their data, often when a configuration entry is written, and are replaced.
///
/// ```text
///   a directory is lost, stale or corrupted --> its member is rejected, then removed
///   a backend is lost                       --> its member fetches the keyspace from a peer
/// ```
pub(crate) fn lose_data(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    for _ in 0..draws.between(1, 4) {
        let at = draws.span(300 * MILLI, plan.settings.duration);
        let machine = any_machine(plan, draws);
        let who = draws.pick(&[Who::Leader, Who::Anyone]);
        let nth = draws.between(1, 4) as u32;
        let aimed = Trigger::Nth { who, moment: Moment::Reconfigures, nth, after: at };
        let (when, target) = draws.pick(&[
            (Trigger::At(at), Target::Leader),
            (Trigger::At(at), machine),
            (aimed, Target::It),
            (aimed, machine),
        ]);
        let lasts = draws.millis(50, 2000);
        let what = draws.pick(&[
            FaultKind::Wipe(target),
            FaultKind::Wipe(target),
            FaultKind::OldCopy(target),
            FaultKind::OldCopy(target),
            FaultKind::Corrupt(target, Files::Wal),
            FaultKind::LoseBackend(target),
            FaultKind::LoseBackend(target),
        ]);
        if when != aimed && what == FaultKind::OldCopy(target) {
            add_old_copy(plan, at, lasts, target);
        } else {
            plan.add_fault(when, lasts, what);
        }
        if target == machine && draws.chance(70) {
            let later = at + lasts + draws.millis(0, 2000);
            change(plan, draws, later, machine, MemberOp::Remove);
        }
    }
}

/// Requests several changes at once. In a cluster of two, only one of the members may be removed.
///
/// ```text
///   remove 1 \                             each is requested before the others take effect,
///   remove 2  >-- at once --> one log      so their order in the log decides which succeed
///   add 4    /
/// ```
pub(crate) fn change_concurrently(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    let mut at = SECOND / 2;
    for round in 0..draws.between(2, 4) {
        at += draws.millis(0, 1500);
        // The first round targets the initial members, which are known to be in the cluster.
        let settings = &plan.settings;
        let machines = if round == 0 { settings.members } else { settings.machines() as u64 };
        let offset = draws.below(machines);
        for nth in 0..draws.between(2, 3) {
            let op = match draws.below(8) {
                0 => MemberOp::Add,
                1 => MemberOp::Promote,
                2 => MemberOp::Update,
                _ => MemberOp::Remove,
            };
            let target = Target::Member(((offset + nth) % machines) as u8 + 1);
            plan.add_membership_change(at, target, op);
            if draws.chance(20) {
                // Two operators request the same change.
                plan.add_membership_change(at, target, op);
            }
        }
    }
}
