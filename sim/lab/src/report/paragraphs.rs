//! Words a trace as paragraphs, and links each step to the steps that led to its input.

use std::collections::{BTreeMap, BTreeSet};

use quorate_timeline::{CallOutcome, Event, Kind};

use crate::protocol::{Input, Message, Millis, NodeId, Role, excerpt};
use crate::trace::{Record, Trace, state};

/// A message that took longer is marked, because it may be outdated.
const LATE: Millis = 20;
const MAX_BODY_CHARS: usize = 200;
const MAX_PRINTED_LINES: usize = 40;

/// A step of a node, or one action of the lab.
#[derive(Clone)]
pub(super) struct Paragraph {
    pub at: Millis,
    /// The position of its first record in the trace.
    pub position: usize,
    pub lines: Vec<String>,
    /// The positions of the records that its lines show.
    pub records: Vec<usize>,
    pub importance: Importance,
    /// The node that took the step, and the sender of its message.
    pub nodes: Vec<NodeId>,
    /// The term in which its node was a candidate when it got a message.
    pub candidacy: Option<u64>,
    /// The paragraphs of the steps that decided on its message, and that sent it.
    pub causes: Vec<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Importance {
    Routine,
    Change,
    Always,
}

type Identity<'a> = (NodeId, NodeId, Millis, &'a str);

/// Finds the steps behind a message. One that had to wait for the disk was decided in an earlier step:
/// the one that issued the write, or the last one with a message from the recipient.
#[derive(Default)]
struct Links<'a> {
    /// The paragraph of the current step.
    step: usize,
    /// The step that issued the write which the current one confirms.
    writer: Option<usize>,
    writes: BTreeMap<(NodeId, u64), usize>,
    /// The last step of the first node with a message from the second.
    received: BTreeMap<(NodeId, NodeId), usize>,
    sends: BTreeMap<Identity<'a>, Vec<usize>>,
    arrived: BTreeSet<Identity<'a>>,
}

pub(super) fn identity(message: &Message) -> Identity<'_> {
    (message.from, message.to, message.sent, message.body.as_str())
}

impl<'a> Links<'a> {
    fn on_input(&mut self, node: NodeId, input: &'a Input, step: usize, paragraph: &mut Paragraph) {
        self.step = step;
        self.writer = None;
        paragraph.nodes.push(node);
        if let Input::Written(id) = input {
            self.writer = self.writes.get(&(node, *id)).copied();
        } else if let Input::Message(message) = input {
            self.received.insert((node, message.from), step);
            paragraph.nodes.push(message.from);
            paragraph.causes = self.sends.get(&identity(message)).cloned().unwrap_or_default();
            if !self.arrived.insert(identity(message)) {
                paragraph.lines[0] += " (a duplicate)";
            }
        }
    }

    fn on_send(&mut self, message: &'a Message) {
        let request = self.received.get(&(message.from, message.to)).copied();
        let deciding = self.writer.into_iter().chain(request.filter(|_| self.writer.is_some()));
        self.sends.insert(identity(message), deciding.chain([self.step]).collect());
    }
}

pub(super) fn paragraphs(trace: &Trace) -> Vec<Paragraph> {
    let (mut paragraphs, mut faults) = (Vec::<Paragraph>::new(), BTreeMap::new());
    // The term of each candidate, and the lines that the current step has printed.
    let (mut links, mut candidates, mut printed) = (Links::default(), BTreeMap::new(), 0);
    for (position, (at, record)) in trace.records.iter().enumerate() {
        let mut begin = |line, importance| {
            paragraphs.push(Paragraph {
                at: *at,
                position,
                lines: vec![line],
                records: vec![position],
                importance,
                nodes: Vec::new(),
                candidacy: None,
                causes: Vec::new(),
            });
        };
        let mut detail = None;
        match record {
            Record::Input(node, input) => {
                begin(format!("n{node} {}", describe(input, *at)), Importance::Routine);
                let step = paragraphs.len() - 1;
                links.on_input(*node, input, step, &mut paragraphs[step]);
                if matches!(input, Input::Message(_)) {
                    paragraphs[step].candidacy = candidates.get(node).copied();
                }
                printed = 0;
            }
            // A step that had to wait is shown once, at the time when its outputs take effect.
            Record::Resumed(node, id) => {
                let earlier = &mut paragraphs[links.writes[&(*node, *id)]];
                let resumed = Paragraph { at: *at, position, ..earlier.clone() };
                earlier.importance = Importance::Routine;
                earlier.candidacy = None;
                links.step = paragraphs.len();
                links.writer = None;
                paragraphs.push(resumed);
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
                let Paragraph { lines, records, .. } = &mut paragraphs[links.step];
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
                if report.role == Role::Candidate {
                    candidates.insert(*node, report.term);
                } else {
                    candidates.remove(node);
                }
                detail = Some((state(report), Importance::Change));
            }
            Record::Client(Event { kind: Kind::Return { outcome, .. }, text, .. }) => {
                let is_rejected = *outcome == CallOutcome::Rejected;
                let importance = if is_rejected { Importance::Routine } else { Importance::Change };
                detail = Some((format!("reply: {text}"), importance));
            }
            Record::Node(_, text) => detail = Some((text.clone(), Importance::Change)),
            Record::Send(message) => links.on_send(message),
            Record::Write { node, id, .. } => {
                // One write may only follow another.
                links.writes.insert((*node, *id), links.writer.unwrap_or(links.step));
            }
            Record::Client(_) | Record::Applied(..) => {}
        }
        if let Some((line, importance)) = detail {
            let paragraph = &mut paragraphs[links.step];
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
        Input::Connected(peer) => format!("is connected to n{peer}"),
        Input::Disconnected(peer) => format!("has lost its connection to n{peer}"),
        Input::Request { id, number, operation, .. } => {
            format!("gets #{number} with the id {id}: {operation}")
        }
        Input::Message(Message { from, body, label, sent, .. }) => {
            let age = if now - sent > LATE { format!(", sent at {sent}") } else { String::new() };
            let content = label.as_deref().unwrap_or(body.as_str());
            format!("gets from n{from}{age}: {}", excerpt(content, MAX_BODY_CHARS))
        }
    }
}
