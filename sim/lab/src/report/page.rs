//! Words a run's records as the lines that the timeline page reads.

use std::collections::BTreeMap;

use quorate_timeline::{Story, numbers};
use serde_json::json;

use crate::plan::Plan;
use crate::protocol::{Input, Message, NodeId, Report, excerpt};
use crate::run::Outcome;
use crate::trace::{Record, log, state};

const MAX_BODY_CHARS: usize = 600;
/// A browser becomes slow with more. Earlier messages are left out.
const MAX_RECORDS: usize = 100_000;

/// `replay` is the command that repeats the run.
pub(crate) fn page(plan: &Plan, outcome: &Outcome, replay: &str) -> String {
    let mut story = Story::new(outcome.machines.into());
    let mut reports = BTreeMap::<NodeId, Report>::new();
    let records = &outcome.trace.records;
    for (position, (at, record)) in records.iter().enumerate() {
        let is_traffic = matches!(
            record,
            Record::Send(_) | Record::Input(_, Input::Message(_)) | Record::Printed(..)
        );
        if is_traffic && position + MAX_RECORDS < records.len() {
            continue;
        }
        for line in lines(record, &reports) {
            story.add(&format!("{}.{:03}000 {line}", at / 1000, at % 1000));
        }
        match record {
            Record::Input(node, Input::Start { .. }) => drop(reports.remove(node)),
            Record::Report(node, report) => {
                story.set_log(usize::from(*node) - 1, &log(report, false));
                reports.insert(*node, report.clone());
            }
            Record::Killed { node, .. } => {
                story.set_log(
                    usize::from(*node) - 1,
                    &log(&reports.remove(node).unwrap_or_default(), true),
                );
            }
            _ => {}
        }
    }
    let end = 1000 * records.last().map_or(0, |(at, _)| *at).max(1);
    let verdict = outcome.failure.as_ref().map(|failure| {
        let (description, what) = (failure.violation.property.describe(), &failure.violation.what);
        json!({
            "invariant": format!("{} ({})", description.name, description.source),
            "what": what,
            "time": 1000 * failure.at,
            "ops": [],
            "members": Vec::from_iter(numbers(what, "n")),
        })
    });
    let about = json!({
        "origin": replay,
        "plan": format!("{}, seed {}: {}", plan.stage, plan.seed, plan.size()),
        "members": outcome.machines,
        "clients": 6,
        "end": end,
        "verdict": verdict,
        "ops": [],
    });
    quorate_timeline::page(replay, [about, story.logs(), story.take_events(end)])
}

fn lines(record: &Record, reports: &BTreeMap<NodeId, Report>) -> Vec<String> {
    let line = match record {
        Record::Input(node, Input::Start { disk, .. }) => {
            format!("n{node} start with the disk {}", excerpt(disk.as_str(), MAX_BODY_CHARS))
        }
        Record::Input(node, Input::Timer(name)) => {
            format!("n{node} timer {} expires", excerpt(name, 40))
        }
        Record::Input(node, Input::Message(message)) => {
            format!("n{node} receive {}", label(message))
        }
        Record::Input(node, Input::Written(id)) => format!("n{node} has written #{id}"),
        Record::Input(node, Input::Request { id, number, operation, .. }) => {
            format!("n{node} request #{number} with the id {id}: {operation}")
        }
        Record::Printed(node, line) => format!("n{node} prints {line}"),
        Record::Report(node, report) => {
            let is_same = |it: &Report| (it.role, it.term) == (report.role, report.term);
            if reports.get(node).is_some_and(is_same) {
                format!("n{node} {}", state(report))
            } else {
                format!("n{node} turns {} in term {}", report.role.name(), report.term)
            }
        }
        Record::Send(message) => format!("n{} send {}", message.from, label(message)),
        Record::Write { node, id, values } => format!("n{node} writes #{id} {values}"),
        Record::Node(node, text) => format!("n{node} {text}"),
        Record::Killed { node, lost_writes: 0 } => format!("n{node} is killed"),
        Record::Killed { node, lost_writes } => {
            return vec![
                format!("n{node} has lost {lost_writes} unconfirmed writes"),
                format!("n{node} is killed"),
            ];
        }
        Record::Client(lane, text) => format!("c{lane} {text}"),
        Record::FaultBegins { number, text, nodes } if nodes.is_empty() => {
            format!("begin fault {number} {text}")
        }
        Record::FaultBegins { number, text, nodes } => {
            let nodes = Vec::from_iter(nodes.iter().map(|node| format!("n{node}"))).join(" ");
            format!("begin fault {number} {text}, hits {nodes}")
        }
        Record::FaultEnds(number) => format!("end fault {number}"),
        Record::Lab(text) => format!("lab: {text}"),
        Record::Violation(property) => format!("violation of {}", property.describe().name),
    };
    vec![line]
}

/// The page colors a message by the word after the term. That is the body's `type`, if it has one.
fn label(Message { from, to, body, sent, term }: &Message) -> String {
    let value = body.value();
    let kind = value.get("type").and_then(|kind| kind.as_str()).filter(|kind| !kind.is_empty());
    let kind = excerpt(kind.unwrap_or("message"), 30).replace(' ', "-");
    format!(
        "{from} -> {to} @{term} {kind} {} (sent at {sent} ms)",
        excerpt(body.as_str(), MAX_BODY_CHARS)
    )
}
