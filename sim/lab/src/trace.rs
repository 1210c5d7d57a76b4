//! Everything that happened in a run.

use quorate_timeline::{Event, Log};

use crate::checks::Property;
use crate::protocol::{Change, Input, Message, Millis, NodeId, Report, excerpt};

/// Later output on stderr is dropped, except for the end of each step's.
const MAX_PRINTED_BYTES: usize = 8 << 20;
const MAX_LINES_PER_STEP: usize = 200;
const MAX_LINE_CHARS: usize = 500;
/// The lines of stderr that a failure keeps.
const FAILURE_LINES: usize = 40;

#[derive(Debug, Default)]
pub(crate) struct Trace {
    pub now: Millis,
    pub records: Vec<(Millis, Record)>,
    printed_bytes: usize,
}

#[derive(Debug)]
pub(crate) enum Record {
    /// Begins a step. The step's other records follow it.
    Input(NodeId, Input),
    /// A blocking write is durable, and the step that issued it continues.
    Resumed(NodeId, u64),
    Printed(NodeId, String),
    /// A report that differs from the previous one.
    Report(NodeId, Report),
    Send(Message),
    Write {
        node: NodeId,
        id: u64,
        values: String,
    },
    Node(NodeId, String),
    Applied(NodeId, String),
    Killed {
        node: NodeId,
        lost_writes: usize,
    },
    /// A client sends a request, or learns its outcome.
    Client(Event),
    /// Fault 0 is a partition that the lab adds to the plan.
    FaultBegins {
        number: u64,
        text: String,
        nodes: Vec<NodeId>,
    },
    FaultEnds(u64),
    Lab(String),
    Violation(Property),
}

impl Trace {
    pub(crate) fn push(&mut self, record: Record) {
        self.records.push((self.now, record));
    }

    pub(crate) fn push_changes(&mut self, node: NodeId, changes: &[Change]) {
        for change in changes {
            self.push(match change {
                Change::Apply { index, command } => {
                    let command = excerpt(command.as_str(), 100);
                    Record::Applied(node, format!("applies entry {index}: {command}"))
                }
                Change::Restore { index: 0, .. } => continue,
                Change::Restore { index, .. } => {
                    Record::Node(node, format!("installs the state after entry {index}"))
                }
            });
        }
    }

    /// Returns the last lines that the nodes have printed, oldest first.
    pub(crate) fn last_printed(&self) -> Vec<(NodeId, String)> {
        let printed = self.records.iter().rev().filter_map(|(_, record)| {
            if let Record::Printed(node, line) = record {
                Some((*node, line.clone()))
            } else {
                None
            }
        });
        let mut lines = Vec::from_iter(printed.take(FAILURE_LINES));
        lines.reverse();
        lines
    }

    /// Returns the number of records before a time.
    pub(crate) fn position(&self, time: Millis) -> usize {
        self.records.partition_point(|(at, _)| *at < time)
    }

    /// Records what a node has written to stderr in one step. A traceback is at the end of that.
    pub(crate) fn print(&mut self, node: NodeId, bytes: &[u8]) {
        let text = String::from_utf8_lossy(bytes).replace('\t', "    ");
        let lines = Vec::from_iter(text.lines());
        let limit = if self.printed_bytes > MAX_PRINTED_BYTES { 1 } else { MAX_LINES_PER_STEP };
        let omitted = lines.len().saturating_sub(limit);
        if omitted > 0 {
            self.push(Record::Printed(node, format!("({omitted} lines omitted)")));
        }
        for line in lines[omitted..].iter().map(|line| excerpt(line, MAX_LINE_CHARS)) {
            self.printed_bytes += line.len();
            self.push(Record::Printed(node, line));
        }
    }

    /// Returns the state of each node after the first `count` records.
    pub(crate) fn logs(&self, machines: NodeId, count: usize) -> Vec<Log> {
        let of = |node: NodeId| {
            let mut is_down = false;
            for (_, record) in self.records[..count].iter().rev() {
                match record {
                    Record::Killed { node: killed, .. } if *killed == node => is_down = true,
                    Record::Report(id, report) if *id == node => return log(report, is_down),
                    _ => {}
                }
            }
            log(&Report::default(), true)
        };
        (1..=machines).map(of).collect()
    }

    /// Describes the first step in which another run of the same plan behaves differently. The text of
    /// messages may differ, because that of a hash map has a random order.
    pub(crate) fn first_difference(&self, other: &Self) -> Option<String> {
        let (ours, theirs) = (self.outline(), other.outline());
        let position =
            (0..ours.len().max(theirs.len())).find(|at| ours.get(*at) != theirs.get(*at))?;
        let show =
            |lines: &[String]| lines.get(position).map_or("nothing more".to_owned(), Clone::clone);
        Some(format!("one run has \"{}\", and the other \"{}\"", show(&ours), show(&theirs)))
    }

    fn outline(&self) -> Vec<String> {
        let lines = self.records.iter().filter_map(|(at, record)| {
            let text = match record {
                Record::Input(node, Input::Timer(name)) => format!("n{node} timer {name}"),
                Record::Send(Message { from, to, .. }) => format!("n{from} sends to n{to}"),
                Record::Report(node, report) => format!("n{node} {}", state(report)),
                Record::Client(event) => event.text.clone(),
                _ => return None,
            };
            Some(format!("{at} ms: {text}"))
        });
        lines.collect()
    }
}

pub(crate) fn log(report: &Report, is_down: bool) -> Log {
    Log {
        role: if is_down { "down" } else { report.role.name() },
        term: report.term,
        commit: report.commit,
        base: report.snapshot.index,
        entries: report.log.iter().map(|entry| (entry.term, entry.command.brief())).collect(),
    }
}

/// Summarizes a report, as in "is now leader in term 3; last entry 7 of term 2, commit 5".
pub(crate) fn state(report: &Report) -> String {
    let mut text = format!("is now {} in term {}", report.role.name(), report.term);
    let last = report.last();
    if last.index > 0 || report.commit > 0 {
        text +=
            &format!("; last entry {} of term {}, commit {}", last.index, last.term, report.commit);
    }
    if report.snapshot.index > 0 {
        text += &format!(", snapshot {}", report.snapshot.index);
    }
    text
}
