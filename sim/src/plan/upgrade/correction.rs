//! Makes a plan valid that formats 1 and 2 accepted with warnings.

use std::collections::BTreeSet;

use crate::base::time::TICK;
use crate::plan::validation::{Line, problems};
use crate::plan::{Plan, Setting, Settings};

/// The settings that can make the default timeouts invalid.
const TIMINGS: [&str; 6] = [
    "heartbeat_interval",
    "latency",
    "jitter",
    "scheduling_delay",
    "disk_write_latency",
    "fsync_latency",
];

/// Changes whatever format 4 would reject, and returns a warning for each change that affects the
/// run.
pub(super) fn correct(plan: &mut Plan) -> Vec<String> {
    plan.remove_unreached();
    renumber_duplicates(plan.faults.iter_mut().map(|fault| &mut fault.id).collect());
    renumber_duplicates(plan.ops.iter_mut().map(|op| &mut op.number).collect());
    let written = plan.clone();
    // Each round but the one that shortens the heartbeat interval resets a setting.
    for _ in 0..=Settings::ALL.len() {
        let Some(setting) = first_invalid_setting(plan) else { break };
        correct_setting(setting, &mut plan.settings);
    }
    plan.prune();

    let mut warnings = Vec::new();
    for setting in plan.settings.differences(&written.settings) {
        let (used, invalid) = (setting.line(&plan.settings), (setting.print)(&written.settings));
        warnings.push(format!("the plan runs with {used} instead of {invalid}"));
    }
    let faults: BTreeSet<u32> = plan.faults.iter().map(|fault| fault.id).collect();
    for fault in written.faults.iter().filter(|fault| !faults.contains(&fault.id)) {
        warnings.push(format!("the plan runs without {fault}"));
    }
    let ops: BTreeSet<u32> = plan.ops.iter().map(|op| op.number).collect();
    for op in written.ops.iter().filter(|op| !ops.contains(&op.number)) {
        warnings.push(format!("the plan runs without {op}"));
    }
    warnings
}

/// Replaces each repeated number with the lowest that is free.
fn renumber_duplicates(numbers: Vec<&mut u32>) {
    let taken: BTreeSet<u32> = numbers.iter().map(|number| **number).collect();
    let free = (1..=u32::MAX).filter(|number| !taken.contains(number));
    let mut seen = BTreeSet::new();
    let mut duplicates = Vec::new();
    for number in numbers {
        if !seen.insert(*number) {
            duplicates.push(number);
        }
    }
    for (number, replacement) in duplicates.into_iter().zip(free) {
        *number = replacement;
    }
}

fn first_invalid_setting(plan: &Plan) -> Option<&'static Setting> {
    problems(plan).into_iter().find_map(|problem| match problem.line {
        Line::Setting(setting) => Some(setting),
        Line::Latency(_) | Line::Fault(_) | Line::Op(_) => None,
    })
}

fn correct_setting(setting: &Setting, settings: &mut Settings) {
    // Faults are timed for the election timeout, so the heartbeat interval gives way.
    let max_heartbeat = settings.election_timeout / 5 / TICK * TICK;
    let is_heartbeat_too_slow = (TICK..settings.heartbeat_interval).contains(&max_heartbeat);
    if setting.field == "election_timeout" && is_heartbeat_too_slow {
        settings.heartbeat_interval = max_heartbeat;
    } else if (setting.is_equal)(settings, &Settings::DEFAULT) {
        for timing in Settings::ALL.iter().filter(|it| TIMINGS.contains(&it.field)) {
            (timing.reset)(settings);
        }
    } else {
        (setting.reset)(settings);
    }
}
