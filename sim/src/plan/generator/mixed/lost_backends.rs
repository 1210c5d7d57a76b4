//! Members that lose their backend, but not their WAL.

use crate::base::time::{Micros, SECOND};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::{FaultKind, Moment, Settings, Target, Trigger, Who};

/// Deletes backends up to three times.
pub(crate) fn lose_some(draft: &mut Draft, draws: &mut Draws) {
    let Settings { members, duration, .. } = draft.plan.settings;
    for _ in 0..draws.between(1, 3) {
        let at = draws.span(SECOND / 2, duration);
        let lasts = draws.millis(50, 2050);
        let target = draws.leader_or_member(30, members);
        draft.plan.add_fault_at(at, lasts, FaultKind::LoseBackend(target));
        // These two would each try the other first.
        if members > 3 && draws.chance(30) {
            for member in [1, 2] {
                draft.plan.add_fault_at(at, lasts, FaultKind::LoseBackend(Target::Member(member)));
            }
        }
        if draws.chance(50) {
            crash_during_fetch(draft, draws, at);
            crash_during_fetch(draft, draws, at);
        }
    }
}

/// Crashes a random member, possibly the source, while a keyspace is being fetched.
fn crash_during_fetch(draft: &mut Draft, draws: &mut Draws, after: Micros) {
    draft.shrink_chunks_to(300);
    let nth = draws.between(1, 4) as u32;
    let when = Trigger::Nth { who: Who::Anyone, moment: Moment::StoresChunk, nth, after };
    let target = Target::Member(draws.member(draft.members()));
    draft.plan.add_fault(when, draws.millis(10, 510), FaultKind::Crash(target));
}

/// Deletes the backend of a single member, or those of a quorum at once.
pub(crate) fn lose_all(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    for _ in 0..2 {
        let at = draws.span(0, plan.settings.duration);
        plan.add_fault_at(at, draws.millis(10, 510), FaultKind::LoseBackend(Target::All));
    }
}
