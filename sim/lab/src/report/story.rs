//! Selects and words the events that explain a failure.
//!
//! Most steps are heartbeats that change nothing. The story keeps the faults, the steps that changed
//! a node's report or answered a client, and the last steps, whatever they did. Near the failure, it
//! also keeps the steps that sent their messages, because a wrong vote changes no report.

use std::collections::{BTreeMap, BTreeSet};

use quorate_timeline::{CallOutcome, Event, Kind};

use crate::checks::Property;
use crate::protocol::{Input, Message, Millis, NodeId, Role, excerpt};
use crate::run::{Finding, Outcome};
use crate::trace::{Record, state};

/// The most steps that are shown before the failure, and before an earlier broken rule.
const MAX_STEPS: usize = 25;
/// The last steps of a run that is stuck, which show what it keeps doing.
const STUCK_STEPS: usize = 10;
/// A message that took longer is marked, because it may be outdated.
const LATE: Millis = 20;
/// The last steps whose senders are shown too.
const TRACED_STEPS: usize = 10;
const MAX_BODY_CHARS: usize = 200;
const MAX_PRINTED_LINES: usize = 40;

/// A step of a node, or one action of the lab.
struct Paragraph {
    at: Millis,
    /// The position of its first record in the trace.
    position: usize,
    lines: Vec<String>,
    /// The positions of the records that its lines show.
    records: Vec<usize>,
    importance: Importance,
    /// The paragraph of the step that sent its message.
    cause: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Importance {
    Routine,
    Change,
    Always,
}

/// Returns all paragraphs. Those of the story are `Importance::Always`.
fn select(outcome: &Outcome, failure: &Finding) -> Vec<Paragraph> {
    let mut paragraphs =
        paragraphs(outcome, failure.violation.property == Property::ElectionSafety);
    let is_stuck = matches!(
        failure.violation.property,
        Property::Progress | Property::StableLeader | Property::MessageBudget
    );
    for finding in outcome.cause.iter().chain([failure]) {
        let end = paragraphs.partition_point(|it| it.position < finding.records);
        let (mut changes, mut last) = (MAX_STEPS, if is_stuck { STUCK_STEPS } else { 1 });
        for paragraph in
            paragraphs[..end].iter_mut().rev().filter(|it| it.importance != Importance::Always)
        {
            let is_change = paragraph.importance == Importance::Change && changes > 0;
            if is_change || last > 0 {
                paragraph.importance = Importance::Always;
                (changes, last) = (changes - usize::from(is_change), last.saturating_sub(1));
            }
        }
        let shown = paragraphs[..end].iter().rev().filter(|it| it.importance == Importance::Always);
        for cause in Vec::from_iter(shown.take(TRACED_STEPS).filter_map(|it| it.cause)) {
            paragraphs[cause].importance = Importance::Always;
        }
    }
    paragraphs
}

/// Returns the positions of the records that the story shows.
pub(super) fn records(outcome: &Outcome, failure: &Finding) -> BTreeSet<usize> {
    let shown =
        select(outcome, failure).into_iter().filter(|it| it.importance == Importance::Always);
    shown.flat_map(|paragraph| paragraph.records).collect()
}

pub(crate) fn tell(outcome: &Outcome, failure: &Finding) -> String {
    let (mut text, mut omitted) = (String::new(), 0);
    for Paragraph { at, lines, importance, .. } in select(outcome, failure) {
        omitted += usize::from(importance == Importance::Change);
        if importance != Importance::Always {
            continue;
        } else if omitted > 0 {
            text += &format!(
                "         ({} more steps are in the timeline)\n",
                std::mem::take(&mut omitted)
            );
        }
        text += &format!("{at:>7}  {}\n", lines.join("\n              "));
    }
    text
}

pub(super) fn identity(message: &Message) -> (NodeId, NodeId, Millis, &str) {
    (message.from, message.to, message.sent, message.body.as_str())
}

fn paragraphs(outcome: &Outcome, counts_votes: bool) -> Vec<Paragraph> {
    let (mut paragraphs, mut faults) = (Vec::<Paragraph>::new(), BTreeMap::new());
    // The paragraph of the current step, and the lines that it has printed.
    let (mut step, mut printed) = (0, 0);
    // The paragraph that sent each message, and whether a copy has arrived.
    let (mut sends, mut candidates) = (BTreeMap::new(), BTreeSet::new());
    for (position, (at, record)) in outcome.trace.records.iter().enumerate() {
        let mut begin = |line, importance| {
            paragraphs.push(Paragraph {
                at: *at,
                position,
                lines: vec![line],
                records: vec![position],
                importance,
                cause: None,
            });
        };
        let mut detail = None;
        match record {
            Record::Input(node, input) => {
                begin(format!("n{node} {}", describe(input, *at)), Importance::Routine);
                (step, printed) = (paragraphs.len() - 1, 0);
                if let Input::Message(message) = input
                    && let Some((cause, has_arrived)) = sends.get_mut(&identity(message))
                {
                    let paragraph = &mut paragraphs[step];
                    paragraph.cause = Some(*cause);
                    if std::mem::replace(has_arrived, true) {
                        paragraph.lines[0] += " (a duplicate)";
                    }
                    // A vote that does not decide an election changes no report.
                    if counts_votes && candidates.contains(node) {
                        paragraph.importance = Importance::Change;
                    }
                }
            }
            Record::FaultBegins { number, text, .. } => {
                faults.insert(number, text);
                begin(format!("** fault: {text}"), Importance::Always);
            }
            Record::FaultEnds(number) => {
                if let Some(text) = faults.get(number).filter(|text| !text.starts_with("crash")) {
                    begin(format!("** end of fault: {text}"), Importance::Always);
                }
            }
            Record::Killed { node, lost_writes: 0 } => {
                begin(format!("** n{node} is killed"), Importance::Always);
            }
            Record::Killed { node, lost_writes } => {
                begin(
                    format!("** n{node} is killed; unconfirmed writes lost: {lost_writes}"),
                    Importance::Always,
                );
            }
            Record::Lab(text) => begin(format!("** {text}"), Importance::Always),
            Record::Violation(property) => {
                begin(format!("!! {} is violated", property.describe().name), Importance::Always);
            }
            Record::Printed(_, line) => {
                printed += 1;
                let Paragraph { lines, records, .. } = &mut paragraphs[step];
                records.push(position);
                // The end of a traceback has the error.
                if printed > MAX_PRINTED_LINES {
                    lines.remove(1);
                }
                lines.push(format!("| {line}"));
            }
            // Nothing has happened to a new node yet.
            Record::Report(_, report) if *at == 0 && report.term == 0 => {}
            Record::Report(node, report) => {
                candidates.retain(|other| other != node);
                candidates.extend((report.role == Role::Candidate).then_some(*node));
                detail = Some((state(report), Importance::Change));
            }
            Record::Client(Event { kind: Kind::Return { outcome, .. }, text, .. }) => {
                let is_rejected = *outcome == CallOutcome::Rejected;
                let importance = if is_rejected { Importance::Routine } else { Importance::Change };
                detail = Some((format!("reply: {text}"), importance));
            }
            Record::Node(_, text) => detail = Some((text.clone(), Importance::Change)),
            Record::Send(message) => _ = sends.insert(identity(message), (step, false)),
            Record::Write { .. } | Record::Client(_) | Record::Applied(..) => {}
        }
        if let Some((line, importance)) = detail {
            let paragraph = &mut paragraphs[step];
            paragraph.lines.push(format!("-> {line}"));
            paragraph.records.push(position);
            paragraph.importance = paragraph.importance.max(importance);
        }
    }
    paragraphs
}

fn describe(input: &Input, now: Millis) -> String {
    match input {
        Input::Start { disk, .. } => {
            format!("starts with the disk {}", excerpt(disk.as_str(), MAX_BODY_CHARS))
        }
        Input::Timer(name) => format!("timer {} expires", excerpt(name, 40)),
        Input::Written(id) => format!("write {id} is confirmed"),
        Input::Request { id, number, operation, .. } => {
            format!("gets #{number} with the id {id}: {operation}")
        }
        Input::Message(Message { from, body, sent, .. }) => {
            let age = if now - sent > LATE { format!(", sent at {sent}") } else { String::new() };
            format!("gets from n{from}{age}: {}", excerpt(body.as_str(), MAX_BODY_CHARS))
        }
    }
}
