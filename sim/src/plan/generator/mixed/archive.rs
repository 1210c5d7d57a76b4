//! Continuous backup. The plan's crashes and snapshots then also hit the archiver.

use crate::base::time::MILLI;
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::{FaultKind, Target};

pub(crate) fn enable(draft: &mut Draft, _: &mut Draws) {
    draft.plan.settings.continuous_backup = true;
}

/// Adds the archive's own faults, and a crash loop to a plan that already crashes members.
pub(crate) fn add_faults(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    plan.settings.archive_faults = true;
    let has_crashes = plan.faults.iter().any(|fault| matches!(fault.what, FaultKind::Crash(_)));
    if draft.takes_faults && has_crashes {
        let period = draws.millis(200, 600);
        for nth in 0..5 {
            let at = plan.settings.duration / 4 + nth * period;
            plan.add_fault_at(at, 60 * MILLI, FaultKind::Crash(Target::Member(1)));
        }
    }
}
