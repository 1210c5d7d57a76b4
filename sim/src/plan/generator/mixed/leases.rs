//! Renewals that are in flight to a failing leader, and leases that are granted again.

use crate::base::time::{MILLI, SECOND};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::{partition, put};
use crate::plan::{
    Actor, Direction, FaultKind, Lease, Moment, Plan, Request, Target, Trigger, Who,
};

/// Fails leaders while a renewal is in flight to them. These are the plan's only faults.
///
/// ```text
///   n2 --renew lease 7--> leader n1 is partitioned      n2 or n3 leads: is lease 7 renewed?
/// ```
pub(crate) fn lose_renewals(draft: &mut Draft, draws: &mut Draws) {
    draft.takes_faults = false;
    let plan = &mut draft.plan;
    let lasts = 3 * SECOND;
    for round in 0..=plan.settings.duration / lasts {
        let after = round * lasts + draws.millis(0, 500);
        let nth = draws.between(1, 4) as u32;
        let when = Trigger::Nth { who: Who::Anyone, moment: Moment::ForwardsLeases, nth, after };
        let faults = [FaultKind::Crash(Target::Leader), partition(Target::Leader, Direction::Both)];
        plan.add_fault(when, lasts, draws.pick(&faults));
    }
}

/// Revokes a lease and grants it again while the leader is about to expire it.
///
/// ```text
///   WALs       stalled ............................................. everything is persisted
///   clients    revoke, put, grant again: all are in the leader's log
///   leader                     the first lease expires: its expiry entry follows in the log
///   clients                                             does the second lease still exist?
/// ```
/// The expiry of the first lease must not remove the second. This occurred once in 16,000 random
/// runs.
pub(crate) fn grant_again_at_an_expiry(draft: &mut Draft, draws: &mut Draws) {
    grant_again(&mut draft.plan, draws, Lease::Id(400), 1);
}

/// The first lease is long, and the leader is about to checkpoint it. That must not shorten the
/// second.
pub(crate) fn grant_again_at_a_checkpoint(draft: &mut Draft, draws: &mut Draws) {
    draft.plan.settings.lease_checkpoint_interval = SECOND;
    grant_again(&mut draft.plan, draws, Lease::Id(401), 5);
}

/// Grants a lease that no other client uses, revokes it a second later, and grants it again.
fn grant_again(plan: &mut Plan, draws: &mut Draws, lease: Lease, ttl: i64) {
    let granted = draws.millis(500, 2500);
    let revoked = granted + SECOND - 50 * MILLI;
    // A leader checks its leases more often than the stall lasts.
    let stall = FaultKind::Stall(Target::All, Actor::Wal);
    plan.add_fault_at(revoked - 10 * MILLI, 600 * MILLI, stall);

    let holder = plan.add_client();
    plan.add_op(holder, granted, Request::Grant { lease, ttl });
    plan.add_op(holder, revoked - granted, Request::Revoke(lease));

    // Its revision shows which of the two came first.
    let writer = plan.add_client();
    plan.add_op(writer, revoked + 20 * MILLI, Request::Put(put(0, 8)));

    let successor = plan.add_client();
    plan.add_op(successor, revoked + 40 * MILLI, Request::Grant { lease, ttl: 6 });
    for think in [10 * MILLI, 300 * MILLI] {
        plan.add_op(successor, think, Request::TimeToLive { lease, keys: false });
    }
}
