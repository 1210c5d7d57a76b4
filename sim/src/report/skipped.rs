//! Finds the faults that did nothing, which only a run can show.

use super::events::Event;
use crate::plan::types::{Fault, Plan};

/// Describes each fault of a plan that had no effect in the run with this trace.
#[must_use]
pub fn skipped_faults(plan: &Plan, trace: &[String]) -> Vec<String> {
    let events: Vec<Event<'_>> = trace.iter().filter_map(|line| Event::parse(line)).collect();
    let describe = |fault: &Fault| {
        let begin = format!("begin fault {} ", fault.id);
        let start = events.iter().position(|event| event.text.starts_with(&begin));
        let reason = match &events[start.unwrap_or(events.len())..] {
            [] => "it was never triggered",
            [first, ..] if fault.what.target().is_some() && !first.text.contains(", hits") => {
                "there was no such member at that time"
            }
            [_, next, ..] if next.text.ends_with(" is spared") => "the cluster could not recover",
            _ => return None,
        };
        Some(format!("no effect, because {reason}: {fault}"))
    };
    plan.faults.iter().filter_map(describe).collect()
}
