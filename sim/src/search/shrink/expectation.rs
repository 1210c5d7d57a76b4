//! The `expect` lines of a shrunk plan, which must hold once its bug is fixed.

use super::Trial;
use crate::base::bug::Bug;
use crate::base::counters::Counter;
use crate::plan::{Broken, Expect, Fault, FaultKind, Plan, Target, Trigger};

/// Expects each counter that is nonzero only because of the faults, and the planted bug's violation.
/// `trial` is the plan's run, and `run` runs a plan without the bug.
pub(super) fn after_fix(
    plan: &Plan,
    planted: Option<Bug>,
    trial: &Trial,
    mut run: impl FnMut(&Plan) -> Trial,
) -> Expect {
    let invariant = trial.violation.as_ref().map(|violation| violation.invariant);
    let broken = planted.zip(invariant).map(|(bug, invariant)| Broken { bug, invariant });
    let faultless = Plan { faults: Vec::new(), ..plan.clone() };
    let without = if plan.faults.is_empty() { Trial::default() } else { run(&faultless) };
    let with = if planted.is_some() { run(plan) } else { trial.clone() };
    // Only a planted bug can be switched off. With a real one, any other count may be its symptom.
    let is_certain = |counter| plan.faults.iter().any(|it| certain_count(it) == Some(counter));
    let mut at_least = Vec::new();
    for counter in Counter::ALL.iter().copied() {
        let is_due_to_faults = with.has_reached(counter) && !without.has_reached(counter);
        if is_due_to_faults && (planted.is_some() || is_certain(counter)) {
            at_least.push((counter, 1));
        }
    }
    // A stored plan must expect something, and every run that recovers elects a leader.
    if at_least.is_empty() && (plan.settings.recovery_check || with.has_reached(Counter::Elections))
    {
        at_least.push((Counter::Elections, 1));
    }
    Expect { at_least, broken }
}

/// Returns a counter that this fault raises, whatever the members do.
fn certain_count(fault: &Fault) -> Option<Counter> {
    let is_fixed =
        matches!(fault.when, Trigger::At(_)) && fault.what.target() != Some(Target::Leader);
    let kinds = [
        (matches!(fault.what, FaultKind::Crash(_)), Counter::Crashes),
        (matches!(fault.what, FaultKind::PowerLoss(_)), Counter::PowerLosses),
        (matches!(fault.what, FaultKind::Pause(_)), Counter::Pauses),
        (matches!(fault.what, FaultKind::Stall(..)), Counter::Stalls),
        (matches!(fault.what, FaultKind::SlowDisk(..)), Counter::SlowDisks),
        (matches!(fault.what, FaultKind::Isolate { .. } | FaultKind::Cut(..)), Counter::Partitions),
    ];
    kinds.into_iter().find_map(|(is_kind, counter)| (is_fixed && is_kind).then_some(counter))
}
