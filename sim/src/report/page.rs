//! Passes a run to the timeline page, with its plan and verdict.

use quorate_checks::explain::Explanation;
use quorate_timeline::Subject;
#[cfg(not(target_family = "wasm"))]
use quorate_timeline::{Event, Story};
use serde_json::{Value, json};

#[cfg(not(target_family = "wasm"))]
use super::finding::Finding;
#[cfg(not(target_family = "wasm"))]
use crate::base::violation::Invariant;
use crate::plan::Plan;
use crate::run::Outcome;

/// Keys and values are truncated to this many characters.
const MAX_TEXT_CHARS: usize = 48;
/// The page opens on this many events of the subjects' history.
#[cfg(not(target_family = "wasm"))]
const HISTORY_EVENTS: usize = 60;

/// Renders a run as HTML. `origin` describes how to reproduce it.
#[cfg(not(target_family = "wasm"))]
#[must_use]
pub fn page(plan: &Plan, origin: &str, outcome: &Outcome, events: &[Event]) -> String {
    let result = outcome.verdict.as_ref();
    let is_application = result.is_err_and(|it| it.invariant == Invariant::Application);
    let mut story = Story::new(plan.settings.machines());
    story.set_application(is_application);
    let mut changes = outcome.logs.changes.iter().peekable();
    for event in events {
        story.add(event);
        while let Some((_, member, change)) = changes.next_if(|(at, ..)| *at <= event.number) {
            story.change_log(*member, change);
        }
    }
    let about = json!({
        "plan": plan.to_string(),
        "members": plan.settings.machines(),
        "clients": plan.settings.clients,
        "end": outcome.simulated,
    });
    let mut parts = vec![about, story.logs(), story.take_events(outcome.simulated)];
    parts.push(quorate_timeline::in_flight(&outcome.in_flight));
    match Finding::of(plan, outcome, events).filter(|_| !is_application) {
        Some(finding) => {
            let lines = finding.history(HISTORY_EVENTS);
            let mut history = Vec::from_iter(lines.iter().map(|line| line.event.number));
            history.extend(finding.verdict_event.map(|event| event.number));
            let subjects = Vec::from_iter(finding.subjects.iter().map(Subject::to_string));
            parts.push(json!({ "history": history, "subjects": subjects }));
            parts.push(describe(outcome, finding.explanation.as_ref(), &finding.subjects));
        }
        None => parts.push(describe(outcome, None, &[])),
    }
    quorate_timeline::page(origin, parts)
}

/// Returns the verdict of a run, its explanation and the clients' operations, as JSON.
#[must_use]
pub fn verdict(plan: &Plan, outcome: &Outcome) -> Value {
    let explanation = outcome.explanation(plan);
    let subjects = match (&explanation, &outcome.verdict) {
        (Some(explanation), _) => &explanation.subjects[..],
        (None, Err(violation)) => &violation.subjects,
        (None, Ok(())) => &[],
    };
    describe(outcome, explanation.as_ref(), subjects)
}

fn describe(outcome: &Outcome, explanation: Option<&Explanation>, subjects: &[Subject]) -> Value {
    let verdict = outcome.verdict.as_ref().err().map(|violation| {
        let time = explanation.map(|it| it.until.0).or(violation.time);
        quorate_timeline::verdict(violation.invariant.name(), &violation.what, time, subjects)
    });
    json!({
        "verdict": verdict,
        "explanation": explanation.map(Explanation::to_string),
        "ops": operations(outcome),
    })
}

/// Returns the clients' operations from the history.
fn operations(outcome: &Outcome) -> Vec<Value> {
    let mut text = Vec::new();
    if let Some(history) = &outcome.history {
        let written = history.write(&mut text);
        written.expect("writing to memory cannot fail");
    }
    let text = String::from_utf8(text).expect("JSON is UTF-8");
    let records = text.lines().map(serde_json::from_str::<Value>);
    let records = records.map(|record| record.expect("the writer writes JSON"));
    records.filter(|record| record.get("op").is_some()).map(truncate_strings).collect()
}

/// Truncates all long strings in a JSON value.
fn truncate_strings(value: Value) -> Value {
    match value {
        Value::String(text) if text.chars().count() > MAX_TEXT_CHARS => {
            // Leading padding would hide which operation wrote a value.
            let short: String = text.trim_start_matches('.').chars().take(MAX_TEXT_CHARS).collect();
            Value::String(short + "…")
        }
        Value::Array(all) => Value::Array(all.into_iter().map(truncate_strings).collect()),
        Value::Object(all) => Value::Object(
            all.into_iter().map(|(name, value)| (name, truncate_strings(value))).collect(),
        ),
        Value::String(_) | Value::Number(_) | Value::Bool(_) | Value::Null => value,
    }
}
