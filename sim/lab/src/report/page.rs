//! Converts a run's records to the events that the timeline page draws.

use std::collections::{BTreeMap, BTreeSet};

use quorate_timeline::{Category, DOWN, Event, InFlight, Kind, Lane, STARTING, Story, Subject};
use serde_json::{Value, json};

use super::paragraphs::identity;
use super::{story, summary};
use crate::plan::Plan;
use crate::protocol::{Input, Message, Millis, NodeId, Report, excerpt};
use crate::run::{Finding, Outcome};
use crate::trace::{Record, log, state};

const MAX_BODY_CHARS: usize = 600;
/// A browser becomes slow with more. Earlier messages, timers and writes are left out.
const MAX_RECORDS: usize = 100_000;
const MICROS_PER_MILLI: u64 = 1000;

/// The numbers of the events that may cause later ones.
#[derive(Default)]
struct Causes<'a> {
    /// The input that began the current step.
    step: Option<u64>,
    sends: BTreeMap<(NodeId, NodeId, Millis, &'a str), u64>,
    writes: BTreeMap<(NodeId, u64), u64>,
    /// By the number of the request.
    calls: BTreeMap<u64, u64>,
}

/// `replay` is the command that repeats the run.
pub(crate) fn page(plan: &Plan, outcome: &Outcome, replay: &str) -> String {
    let (records, failure) = (&outcome.trace.records, outcome.failure.as_ref());
    let told = failure.map_or_else(BTreeSet::new, |failure| story::records(outcome, failure));
    let (mut story, mut history) = (Story::new(outcome.machines.into()), Vec::new());
    let (mut reports, mut causes) = (BTreeMap::<NodeId, Report>::new(), Causes::default());
    for (position, (at, record)) in records.iter().enumerate() {
        let is_traffic = matches!(
            record,
            Record::Send(_)
                | Record::Input(_, Input::Message(_) | Input::Timer(_) | Input::Written(_))
                | Record::Resumed(..)
                | Record::Printed(..)
                | Record::Write { .. }
                | Record::Applied(..)
        );
        if is_traffic && position + MAX_RECORDS < records.len() && !told.contains(&position) {
            causes.add(record, None);
            continue;
        }
        let event = event(record, &reports).caused_by(causes.of(record));
        let number = story.add_at(at * MICROS_PER_MILLI, event);
        causes.add(record, Some(number));
        history.extend(told.contains(&position).then_some(number));
        if let Record::Input(node, Input::Start { .. }) = record {
            reports.remove(node);
        } else if let Record::Report(node, report) = record {
            story.set_log(index(*node), &log(report, false));
            reports.insert(*node, report.clone());
        } else if let Record::Killed { node, .. } = record {
            story.set_log(index(*node), &log(&reports.remove(node).unwrap_or_default(), true));
        }
    }
    let end = MICROS_PER_MILLI * records.last().map_or(0, |(at, _)| *at).max(1);
    let subjects = failure.map(|failure| subjects(outcome, failure)).unwrap_or_default();
    let about = json!({
        "plan": format!("{}, seed {}: {}", plan.stage, plan.seed, plan.size()),
        "members": outcome.machines,
        "clients": 6,
        "end": end,
        "verdict": failure.map(|failure| verdict(failure, &subjects)),
        "explanation": failure.map(|failure| summary(outcome, failure)),
        "subjects": Vec::from_iter(subjects.iter().map(Subject::to_string)),
        "history": history,
        "ops": [],
    });
    let in_flight = Vec::from_iter(outcome.in_flight.iter().map(|message| {
        let sent = message.sent * MICROS_PER_MILLI;
        InFlight { from: index(message.from), to: index(message.to), sent: sent..=sent }
    }));
    let in_flight = quorate_timeline::in_flight(&in_flight);
    quorate_timeline::page(replay, [about, story.logs(), story.take_events(end), in_flight])
}

/// Returns the entry of a violation, and the node whose step has shown it.
fn subjects(outcome: &Outcome, failure: &Finding) -> Vec<Subject> {
    let entry = failure.violation.index.map(|index| Subject::Entry { index, term: None });
    let last_records = outcome.trace.records.iter().rev().take_while(|(at, _)| *at == failure.at);
    if let Some(stuck) = &failure.violation.stuck {
        return stuck.nodes.iter().map(|node| Subject::Member(index(*node))).collect();
    }
    let mut nodes = last_records.filter_map(|(_, record)| {
        if let Record::Input(node, _) | Record::Resumed(node, _) = record {
            Some(Subject::Member(index(*node)))
        } else {
            None
        }
    });
    entry.into_iter().chain(nodes.next()).collect()
}

fn verdict(failure: &Finding, subjects: &[Subject]) -> Value {
    let description = failure.violation.property.describe();
    let name = format!("{} ({})", description.name, description.source);
    let at = failure.violation.stuck.as_ref().map_or(failure.at, |stuck| stuck.since);
    let time = Some(at * MICROS_PER_MILLI);
    quorate_timeline::verdict(&name, &failure.violation.what, time, subjects)
}

impl<'a> Causes<'a> {
    fn of(&self, record: &Record) -> Option<u64> {
        match record {
            Record::Input(_, Input::Message(message)) => {
                self.sends.get(&identity(message)).copied()
            }
            Record::Input(node, Input::Written(id)) | Record::Resumed(node, id) => {
                self.writes.get(&(*node, *id)).copied()
            }
            Record::Input(_, Input::Request { number, .. }) => self.calls.get(number).copied(),
            Record::Input(
                _,
                Input::Start { .. }
                | Input::Timer(_)
                | Input::Connected(_)
                | Input::Disconnected(_),
            )
            | Record::Client(Event { kind: Kind::Call { .. }, .. })
            | Record::Killed { .. }
            | Record::FaultBegins { .. }
            | Record::FaultEnds(_)
            | Record::Lab(_) => None,
            Record::Printed(..)
            | Record::Report(..)
            | Record::Send(_)
            | Record::Write { .. }
            | Record::Node(..)
            | Record::Applied(..)
            | Record::Client(_)
            | Record::Violation(_) => self.step,
        }
    }

    /// Notes a record. It has no event if the page leaves it out.
    fn add(&mut self, record: &'a Record, event: Option<u64>) {
        if let Record::Input(..) | Record::Resumed(..) = record {
            self.step = event;
        } else if let (Record::Send(message), Some(event)) = (record, event) {
            self.sends.insert(identity(message), event);
        } else if let (Record::Write { node, id, .. }, Some(event)) = (record, event) {
            self.writes.insert((*node, *id), event);
        } else if let (Record::Client(Event { kind: Kind::Call { number, .. }, .. }), Some(event)) =
            (record, event)
        {
            self.calls.insert(*number, event);
        }
    }
}

fn index(node: NodeId) -> usize {
    usize::from(node) - 1
}

fn event(record: &Record, reports: &BTreeMap<NodeId, Report>) -> Event {
    let of = |node: &NodeId, kind, text| Event::new(Lane::Member(index(*node)), kind, text);
    let other = |node, category, text| of(node, Kind::Other(category), text);
    match record {
        Record::Input(node, Input::Start { disk, .. }) => {
            let text = format!("start with the disk {}", excerpt(disk.as_str(), MAX_BODY_CHARS));
            of(node, Kind::Role { role: STARTING, term: None }, text)
        }
        Record::Input(node, Input::Timer(name)) => {
            other(node, Category::Timers, format!("timer {} expires", excerpt(name, 40)))
        }
        Record::Input(node, Input::Message(message)) => {
            let (name, content) = describe(message);
            let text =
                format!("gets from n{}: {content} (sent at {} ms)", message.from, message.sent);
            of(node, Kind::Receive { message: name }, text)
        }
        Record::Send(message) => {
            let (name, content) = describe(message);
            let kind = Kind::Send { message: name, to: index(message.to) };
            of(&message.from, kind, format!("sends to n{}: {content}", message.to))
        }
        Record::Input(node, Input::Connected(peer)) => {
            other(node, Category::Raft, format!("is connected to n{peer}"))
        }
        Record::Input(node, Input::Disconnected(peer)) => {
            other(node, Category::Raft, format!("has lost its connection to n{peer}"))
        }
        Record::Input(node, Input::Written(id)) | Record::Resumed(node, id) => {
            other(node, Category::Writes, format!("has written #{id}"))
        }
        Record::Input(node, Input::Request { id, number, operation, .. }) => other(
            node,
            Category::Clients,
            format!("request #{number} with the id {id}: {operation}"),
        ),
        Record::Printed(node, line) => other(node, Category::Stderr, format!("prints {line}")),
        Record::Report(node, report) => {
            let is_same = |it: &Report| (it.role, it.term) == (report.role, report.term);
            let kind = if reports.get(node).is_some_and(is_same) {
                Kind::Other(Category::Raft)
            } else {
                Kind::Role { role: report.role.name(), term: Some(report.term) }
            };
            of(node, kind, state(report))
        }
        Record::Write { node, id, values } => {
            other(node, Category::Writes, format!("writes #{id} {values}"))
        }
        Record::Node(node, text) | Record::Applied(node, text) => {
            other(node, Category::Store, text.clone())
        }
        Record::Killed { node, lost_writes } => {
            let text = match lost_writes {
                0 => "is killed".to_owned(),
                count => format!("is killed, and loses {count} unconfirmed writes"),
            };
            of(node, Kind::Role { role: DOWN, term: None }, text)
        }
        Record::Client(event) => event.clone(),
        Record::FaultBegins { number, text, nodes } => {
            let hits = nodes.iter().map(|node| Subject::Member(index(*node)));
            Event::fault_begins(*number, text.clone()).about(hits)
        }
        Record::FaultEnds(number) => Event::fault_ends(*number),
        Record::Lab(text) => {
            Event::new(Lane::Outside, Kind::Other(Category::Checks), format!("lab: {text}"))
        }
        Record::Violation(property) => Event::new(
            Lane::Outside,
            Kind::Violation,
            format!("violation of {}", property.describe().name),
        ),
    }
}

/// Returns the name and the content of a message: those of its label, or else the `type` of its body
/// and the body with that type first. Booleans follow it, because a row of the page may be cut off,
/// and they usually hold the decision.
fn describe(message: &Message) -> (String, String) {
    if let Some(label) = &message.label {
        let name = label.split_whitespace().next().unwrap_or("message");
        return (excerpt(name, 30), label.to_string());
    }
    let Value::Object(mut fields) = message.body.value() else {
        return ("message".to_owned(), excerpt(message.body.as_str(), MAX_BODY_CHARS));
    };
    let name = match fields.get("type").and_then(Value::as_str).filter(|name| !name.is_empty()) {
        Some(name) => excerpt(name, 30),
        None => "message".to_owned(),
    };
    fields.retain(|key, value| key != "type" || !value.is_string());
    let mut fields = Vec::from_iter(fields);
    fields.sort_by_key(|(_, value)| (!value.is_boolean(), value.is_array() || value.is_object()));
    let mut content = name.clone();
    for (key, value) in fields {
        content += &format!(" {key}={value}");
    }
    (name, excerpt(&content, MAX_BODY_CHARS))
}
