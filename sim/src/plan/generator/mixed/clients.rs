//! Clients that transfer leadership, take locks, or watch at a bad moment.

use crate::base::time::MILLI;
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::{put, watch};
use crate::plan::{Actor, FaultKind, Keys, Request, RevisionRef, Settings, Target, Watch};

/// Transfers leadership often. On an unordered network, many messages are also duplicated.
///
/// ```text
///   a follower forwards a write --> the leader accepts it, and transfers leadership
///                               \-> a late duplicate arrives at the former leader
/// ```
/// If leaders change only on failures, the two copies rarely arrive on opposite sides of a change.
pub(crate) fn transfer_often(draft: &mut Draft, draws: &mut Draws) {
    draft.workload.has_frequent_transfers = true;
    let plan = &mut draft.plan;
    if draft.takes_faults && !plan.settings.has_peer_streams() {
        let lasts = plan.settings.duration;
        plan.add_fault_at(0, lasts, FaultKind::Duplicate(Target::All, 500_000));
        plan.add_fault_at(0, lasts, FaultKind::Reorder(Target::All, 200_000, draws.millis(5, 50)));
    }
}

/// A client watches from a revision that is compacted before the hub sees the watch or the
/// revision.
///
/// ```text
///   hub      stalled ................................ gets the watch first, then what was applied
///   client   put     watch from the next revision     put put     compact     put
/// ```
/// Each step is common, but the whole sequence occurred once in 100,000 random runs.
pub(crate) fn compact_before_a_watch(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    let at = draws.millis(500, 2000);
    plan.add_fault_at(at, 500 * MILLI, FaultKind::Stall(Target::All, Actor::Hub));
    let client = plan.add_client();
    let write = || Request::Put(put(0, 8));
    plan.add_op(client, at + MILLI, write());
    for request in [
        Request::Watch(watch(Keys::From(0), Some(RevisionRef::Ahead(1)))),
        write(),
        write(),
        Request::Compact { at: RevisionRef::Back(0), physical: false },
        write(),
    ] {
        plan.add_op(client, MILLI, request);
    }
    // The member must not assign the ID of a watcher that it has canceled as compacted.
    let compacted = watch(Keys::From(0), Some(RevisionRef::Back(3)));
    plan.add_op(client, 10 * MILLI, Request::Watch(Watch { id: Some(2), ..compacted }));
    for think in [600 * MILLI, MILLI] {
        plan.add_op(client, think, Request::Watch(watch(Keys::One(1), None)));
    }
}

/// Adds lock clients and election observers. The search for most planted bugs runs without them,
/// so that a bug in the log is not found only through a lock.
pub(crate) fn add_locks(draft: &mut Draft, draws: &mut Draws) {
    enable_locks(&mut draft.plan.settings, draws);
}

pub(crate) fn enable_locks(settings: &mut Settings, draws: &mut Draws) {
    settings.lock_clients = draws.between(2, 5);
    settings.election_observers = draws.below(4);
    settings.repeated_lock_requests = draws.chance(50);
}

/// Makes every second watch stream require a leader.
pub(crate) fn require_leader(draft: &mut Draft, _: &mut Draws) {
    draft.plan.settings.require_leader_every = 2;
}
