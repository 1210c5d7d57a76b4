//! Converts a golden transcript to the trace format that the page draws in lanes.
//!
//! ```text
//!   n1: send n1 -> n2 @1 RequestVote        0.005000 n1 send 1 -> 2 @1 RequestVote
//! ```
//! Transcripts have no timestamps, so lines are placed one millisecond apart. Comments belong to no
//! lane.

use quorate_sim::plan::Plan;
use quorate_sim::report::page::Story;
use serde_json::Value;

/// The time between two lines, in microseconds.
const STEP: usize = 1000;

/// Converts a transcript to the page's JSON.
pub(crate) fn story(text: &str) -> Value {
    let members =
        (1..=7).rev().find(|member| text.contains(&format!("\nn{member}: "))).unwrap_or(1);
    let mut plan = Plan::default();
    plan.settings.members = members;
    let mut story = Story::new(&plan);
    let mut count = 0;
    let mut is_output = false;
    for line in text.lines() {
        is_output = (is_output || line == "----") && !line.is_empty();
        let event = match line.split_once(": ") {
            Some((member, event)) if is_output => format!("{member} {}", to_trace_syntax(event)),
            _ => match line.strip_prefix("# ") {
                Some(comment) => comment.to_owned(),
                None => continue,
            },
        };
        count += 1;
        let at = count * STEP;
        story.add(&format!("{}.{:06} {event}", at / 1_000_000, at % 1_000_000));
    }
    let end = (count + 1) * STEP;
    let mut update = story.take_events(end as u64);
    (update["now"], update["members"]) = (end.into(), members.into());
    update
}

/// Drops the member prefix: `send n1 -> n2 @1 RequestVoteResponse` becomes `send 1 -> 2 @1 RequestVoteResponse`.
fn to_trace_syntax(event: &str) -> String {
    match event.split_once(" @") {
        Some((route, rest)) if event.starts_with("send n") || event.starts_with("receive n") => {
            format!("{} @{rest}", route.replace(" n", " "))
        }
        _ => event.to_owned(),
    }
}
