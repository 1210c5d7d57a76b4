//! Converts a golden transcript to the trace format that the page draws in lanes.
//!
//! ```text
//!   n1: send n1 -> n2 @1 request-vote        0.005000 n1 send 1 -> 2 @1 request-vote
//! ```
//! Transcripts have no timestamps, so lines are placed one millisecond apart. Comments belong to no
//! lane.

use quorate_sim::plan::types::Plan;
use quorate_sim::report::page::Story;
use serde_json::Value;

/// The time between two lines, in microseconds.
const STEP: usize = 1000;

/// Converts a transcript to the page's JSON.
pub fn story(text: &str) -> Value {
    let members =
        (1..=7).rev().find(|member| text.contains(&format!("\nn{member}: "))).unwrap_or(1);
    let mut plan = Plan::default();
    plan.settings.members = members;
    let mut story = Story::new(&plan);
    let mut told = 0;
    let mut is_output = false;
    for line in text.lines() {
        is_output = (is_output || line == "----") && !line.is_empty();
        let said = match line.split_once(": ") {
            Some((member, said)) if is_output => format!("{member} {}", as_in_traces(said)),
            _ => match line.strip_prefix("# ") {
                Some(remark) => remark.to_owned(),
                None => continue,
            },
        };
        told += 1;
        let at = told * STEP;
        story.add(&format!("{}.{:06} {said}", at / 1_000_000, at % 1_000_000));
    }
    let end = (told + 1) * STEP;
    let mut news = story.news(end as u64);
    (news["now"], news["members"]) = (end.into(), members.into());
    news
}

/// Drops the member prefix: `send n1 -> n2 @1 vote` becomes `send 1 -> 2 @1 vote`.
fn as_in_traces(said: &str) -> String {
    match said.split_once(" @") {
        Some((way, rest)) if said.starts_with("send n") || said.starts_with("receive n") => {
            format!("{} @{rest}", way.replace(" n", " "))
        }
        _ => said.to_owned(),
    }
}
