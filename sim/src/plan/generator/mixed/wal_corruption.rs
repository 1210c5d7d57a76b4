//! Members whose WAL is corrupted again before they have caught up.

use crate::base::time::{MILLI, SECOND};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::{first, partition};
use crate::plan::{Direction, FaultKind, Files, Moment, Target, Who};

/// Corrupts a WAL twice, without any recovery in between.
///
/// ```text
///   corruption loses entries --> it receives but cannot send --> second corruption: does it still
///                                so it persists only new terms   know what it acknowledged?
/// ```
/// Its lost acknowledgments stop mattering as soon as it has an entry from a later leader. So no
/// leader may learn which entries it lacks.
pub(crate) fn corrupt_a_mute_member(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    // The backend must lag, or no entries are lost. If it were empty, the second corruption could
    // not be repaired.
    plan.settings.backend_batch_interval = SECOND;
    let election = plan.settings.election_timeout;
    let target = Target::Member(draws.member(plan.settings.members));
    let begin = draws.millis(1900, 2400);
    let corrupt = FaultKind::Corrupt(target, Files::WalSegments);
    plan.add_fault_at(begin, 20 * MILLI, corrupt.clone());
    // A corrupted record of the newest term cannot be repaired, so add older ones for the
    // corruption to hit.
    let mut at = begin;
    for _ in 0..draws.between(3, 4) {
        at += 3 * election;
        plan.add_fault_at(at, 10 * MILLI, FaultKind::Crash(Target::Leader));
    }
    at += 3 * election;
    plan.add_fault_at(at, 20 * MILLI, corrupt);
    plan.add_fault_at(begin, at + 100 * MILLI - begin, partition(target, Direction::Out));
}

/// Corrupts a WAL up to five times, while the leader resends the lost entries.
///
/// ```text
///   lagging backend --> corruption loses acknowledged entries --> the leader resends some
///                       another corruption soon after         --> both losses must be remembered
/// ```
pub(crate) fn corrupt_repeatedly(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    // The backend must lag, or no entries are lost.
    if plan.settings.backend_batch_interval < SECOND {
        plan.settings.backend_batch_interval = draws.between(1, 4) * SECOND;
    }
    let target = Target::Member(draws.member(plan.settings.members));
    let mut at = draws.millis(1000, 3000);
    for _ in 0..draws.between(2, 5) {
        let lasts = draws.millis(10, 110);
        plan.add_fault_at(at, lasts, FaultKind::Corrupt(target, Files::Wal));
        if draws.chance(50) {
            // One of the removed files is the record of lost acknowledgments.
            let when = first(Who::Anyone, Moment::Removes, at + lasts);
            plan.add_fault(when, 100 * MILLI, FaultKind::PowerLoss(Target::It));
        }
        at += lasts + draws.millis(50, 650);
    }
}
