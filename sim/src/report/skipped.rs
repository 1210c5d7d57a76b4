//! Finds the faults and operations of a plan that had no effect, by reading its run's trace.

use std::collections::BTreeSet;

use super::events::Event;
use super::numbers::numbers;
use crate::plan::types::{Fault, Plan, Request};

/// Precedes the affected member in a `begin fault` line. It is absent if no member matched.
const TARGET_MARKER: &str = ", hits";
/// Ends the next line if the fault was skipped, because it would make the cluster unrecoverable.
const SKIPPED_MARKER: &str = " is spared";

/// Describes the lines of a plan that had no effect in the run with this trace.
#[must_use]
pub fn skipped_lines(plan: &Plan, trace: &[String]) -> Vec<String> {
    let events: Vec<Event<'_>> = trace.iter().filter_map(|line| Event::parse(line)).collect();
    let describe = |fault: &Fault| {
        let begin = format!("begin fault {} ", fault.id);
        let start = events.iter().position(|event| event.text.starts_with(&begin));
        let reason = match &events[start.unwrap_or(events.len())..] {
            [] => "it was not triggered within the duration",
            [first, ..] if fault.what.target().is_some() && !first.text.contains(TARGET_MARKER) => {
                "there was no such member at that time"
            }
            [_, next, ..] if next.text.ends_with(SKIPPED_MARKER) => "the cluster could not recover",
            _ => return None,
        };
        Some(format!("no effect, because {reason}: {fault}"))
    };
    plan.faults.iter().filter_map(describe).chain(unsent(plan, &events)).collect()
}

/// Describes the reads and writes that were still unsent when the plan's `duration` had elapsed.
fn unsent(plan: &Plan, events: &[Event<'_>]) -> Option<String> {
    let sent: BTreeSet<u64> = events.iter().flat_map(|event| numbers(event.text, "#")).collect();
    let mut unsent = plan.ops.iter().filter(|op| {
        matches!(
            op.request,
            Request::Put(_) | Request::Delete(_) | Request::Range(_) | Request::Txn(_)
        ) && !sent.contains(&op.number.into())
    });
    let (first, count) = (unsent.next()?.number, unsent.count() + 1);
    Some(format!("the duration ended before {count} reads or writes were sent, such as op {first}"))
}
