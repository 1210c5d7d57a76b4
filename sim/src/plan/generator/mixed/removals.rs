//! Removals of a member that the cluster still needs.

use crate::base::time::{MILLI, SECOND};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::{
    Direction, FaultKind, InFlight, MemberOp, Moment, Request, Settings, Target, Trigger, Who,
};

/// The leader is permanently lost when only the member that it removes has the final configuration
/// entry. These are the plan's only faults.
///
/// ```text
///   leader n3 removes n4   both append "without n4"; n1 and n2 are partitioned from them,
///                          and still have the joint configuration
///   n3 loses its data      n1, n2 and n4 are a quorum, and only n4 has the latest log,
///                          so it must become leader
/// ```
pub(crate) fn lose_the_removing_leader(draft: &mut Draft, _: &mut Draws) {
    draft.takes_faults = false;
    let plan = &mut draft.plan;
    plan.settings.members = 4;
    plan.settings.spare_machines = 1;
    let at = 2 * SECOND;
    let operator = plan.add_client();
    plan.add_op(operator, at - SECOND / 2, Request::MoveLeader(3));
    plan.add_membership_change(at, Target::Member(4), MemberOp::Remove);
    // The first configuration entry is the joint one.
    let final_entry = |who| Trigger::Nth { who, moment: Moment::Reconfigures, nth: 2, after: at };
    let isolate = FaultKind::Isolate {
        target: Target::It,
        with: 1,
        direction: Direction::Both,
        in_flight: InFlight::Drops,
    };
    plan.add_fault(final_entry(Who::Leader), 200 * MILLI, isolate);
    plan.add_fault(final_entry(Who::Member(4)), 100 * MILLI, FaultKind::Wipe(Target::Leader));
}

/// Removes a member that the quorum needs, because another one is down.
///
/// ```text
///   n1  [------ down ------------------]
///   n2              remove                  without n1 and n2, n3 could commit nothing
/// ```
pub(crate) fn remove_a_needed_member(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    let Settings { members, election_timeout: election, .. } = plan.settings;
    let down = draws.member(members);
    let removed = Target::Member(down % members as u8 + 1);
    let at = draws.millis(250, 1250);
    plan.add_fault_at(at, 6 * election, FaultKind::Crash(Target::Member(down)));
    plan.add_membership_change(at + 4 * election, removed, MemberOp::Remove);
}
