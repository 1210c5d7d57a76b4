//! Records a run, and passes it to the timeline page with its plan and verdict.

use std::sync::{Arc, Mutex, PoisonError};

use quorate_timeline::numbers;
use serde_json::{Value, json};

use super::names::with_names;
use crate::base::time::Micros;
use crate::base::trace::Reader;
use crate::base::violation::{Invariant, Violation};
use crate::plan::Plan;
use crate::run::Outcome;

/// Keys and values are truncated to this many characters.
const MAX_TEXT_CHARS: usize = 48;

/// Records the trace lines of a run.
#[derive(Clone, Debug, Default)]
pub struct Recorder(Arc<Mutex<Vec<String>>>);

impl Recorder {
    /// Returns a reader that records each line, and also passes it to `other`.
    #[must_use]
    pub fn reader(&self, mut other: Option<Reader>) -> Reader {
        let lines = Arc::clone(&self.0);
        Box::new(move |line| {
            lines.lock().unwrap_or_else(PoisonError::into_inner).push(line.to_owned());
            if let Some(other) = &mut other {
                other(line);
            }
        })
    }

    /// Removes and returns the recorded lines.
    #[must_use]
    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Renders the recorded run as HTML. `origin` describes how to reproduce it.
    #[must_use]
    pub fn page(&self, plan: &Plan, origin: &str, outcome: &Outcome) -> String {
        let lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Story(mut story) = Story::new(plan);
        let result = outcome.verdict.as_ref();
        story.set_application(result.is_err_and(|it| it.invariant == Invariant::Application));
        let mut changes = outcome.logs.changes.iter().peekable();
        for (count, line) in (1..).zip(lines.iter()) {
            story.add(line);
            while let Some((_, member, change)) = changes.next_if(|(lines, ..)| *lines <= count) {
                story.change_log(*member, change);
            }
        }
        let about = json!({
            "origin": origin,
            "plan": plan.to_string(),
            "members": plan.settings.machines(),
            "clients": plan.settings.clients,
            "end": outcome.simulated,
        });
        let parts =
            [about, verdict(plan, outcome), story.logs(), story.take_events(outcome.simulated)];
        quorate_timeline::page(origin, parts)
    }
}

/// Returns the verdict of a run, its explanation and the clients' operations, as JSON.
#[must_use]
pub fn verdict(plan: &Plan, outcome: &Outcome) -> Value {
    json!({
        "verdict": outcome.verdict.as_ref().err().map(|violation| describe(violation, plan)),
        "explanation": outcome.explanation(plan).map(|explanation| with_names(&explanation.to_string(), plan)),
        "ops": operations(outcome),
    })
}

/// The events of a run in progress, for a page that is updated incrementally.
#[derive(Debug)]
pub struct Story(quorate_timeline::Story);

impl Story {
    /// Creates an empty event list for a run of `plan`.
    #[must_use]
    pub fn new(plan: &Plan) -> Self {
        Self(quorate_timeline::Story::new(plan.settings.machines()))
    }

    /// Adds a line of the trace.
    pub fn add(&mut self, line: &str) {
        self.0.add(line);
    }

    /// Returns the events since the last call, and all role spans and faults up to `now`.
    pub fn take_events(&mut self, now: Micros) -> Value {
        self.0.take_events(now)
    }
}

fn describe(violation: &Violation, plan: &Plan) -> Value {
    json!({
        "invariant": violation.invariant.name(),
        "what": with_names(&violation.what, plan),
        "time": violation.time,
        "ops": numbers(&violation.what, "operation ").collect::<Vec<_>>(),
        "members": numbers(&violation.what, "n").collect::<Vec<_>>(),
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
