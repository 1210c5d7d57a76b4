//! Finds the faults and operations that did nothing, which only a run can show.

use std::collections::BTreeSet;

use super::events::Event;
use super::numbers::numbers;
use crate::plan::types::{Fault, Plan, Request};

/// Describes the lines of a plan that had no effect in the run with this trace.
#[must_use]
pub fn skipped_lines(plan: &Plan, trace: &[String]) -> Vec<String> {
    let events: Vec<Event<'_>> = trace.iter().filter_map(|line| Event::parse(line)).collect();
    let describe = |fault: &Fault| {
        let begin = format!("begin fault {} ", fault.id);
        let start = events.iter().position(|event| event.text.starts_with(&begin));
        let reason = match &events[start.unwrap_or(events.len())..] {
            [] => "it was not triggered within the duration",
            [first, ..] if fault.what.target().is_some() && !first.text.contains(", hits") => {
                "there was no such member at that time"
            }
            [_, next, ..] if next.text.ends_with(" is spared") => "the cluster could not recover",
            _ => return None,
        };
        Some(format!("no effect, because {reason}: {fault}"))
    };
    plan.faults.iter().filter_map(describe).chain(unsent(plan, &events)).collect()
}

/// Describes the reads and writes for which a client had no time left.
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
