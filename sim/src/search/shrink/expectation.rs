//! The `expect` lines of a shrunk plan, which must hold once its bug is fixed.

use crate::base::bug::Bug;
use crate::base::counters::Counter;
use crate::plan::{Expect, Fault, FaultKind, Plan, Target, Trigger};
use crate::run::Outcome;
use crate::search::replay;

pub(crate) fn after_fix(plan: &Plan, planted: Option<Bug>, outcome: &Outcome) -> Expect {
    let mut expect = replay::expectation(plan, planted, outcome);
    // Only a planted bug can be switched off. With a real one, any other count may be its symptom.
    let is_certain = |counter| plan.faults.iter().any(|it| certain_count(it) == Some(counter));
    expect.at_least.retain(|(counter, _)| planted.is_some() || is_certain(*counter));
    // A stored plan must expect something, and every run that passes elects a leader.
    if expect.at_least.is_empty() {
        expect.at_least.push((Counter::Elections, 1));
    }
    expect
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
