//! The checks that hold only in some plans: without faults, or in a phase of their own after them.

use crate::base::time::SECOND;
use crate::plan::AvailabilityCheck;
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;

/// The TTL, in seconds, of a lease that must expire despite several leader changes.
const LONG_LEASE_TTL: u64 = 12;

/// Leaves out all faults, so that every request must succeed (`invariants/availability.rs`).
pub(crate) fn require_success(draft: &mut Draft, _: &mut Draws) {
    draft.takes_faults = false;
    draft.plan.settings.require_success = true;
}

/// Whether the plan can get a check after its faults. Those need a fixed membership.
pub(crate) fn has_none(draft: &Draft) -> bool {
    let settings = &draft.plan.settings;
    !draft.changes_membership() && !settings.catchup_check && settings.expiry_check_ttl == 0
}

/// A follower must catch up under load (`invariants/liveness/catch_up.rs`).
pub(crate) fn catch_up(draft: &mut Draft, _: &mut Draws) {
    draft.plan.settings.catchup_check = true;
    draft.require_chunks_of(300);
}

/// A lease must expire while the leader keeps changing.
pub(crate) fn expiry(draft: &mut Draft, _: &mut Draws) {
    draft.plan.settings.expiry_check_ttl = LONG_LEASE_TTL;
    draft.plan.settings.lease_checkpoint_interval = SECOND;
}

/// A disturbed follower must not affect the other members (`invariants/liveness/disturbance.rs`).
pub(crate) fn availability(draft: &mut Draft, draws: &mut Draws) {
    draft.plan.settings.availability_check = draws.pick(&[
        AvailabilityCheck::Transfer,
        AvailabilityCheck::LeaderPowerLoss,
        AvailabilityCheck::LostForwards,
        AvailabilityCheck::MuteTransferee,
        AvailabilityCheck::LostMixedForwards,
    ]);
    // The follower may need a snapshot. With tiny chunks, its clients would time out.
    draft.require_chunks_of(2000);
}
