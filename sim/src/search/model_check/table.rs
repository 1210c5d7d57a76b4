//! What members do: each step is computed once, by the core, and looked up from then on.
//!
//! What a member does depends on its own state and on what happens to it, and on nothing else. So its
//! states get numbers, and so do messages, and a step leads from number to number. A cluster comes by the
//! same steps in millions of combinations, for which the core runs some hundred thousand times.
//!
//! Not here: which states are the same (`print.rs`).

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::rc::Rc;

use bytes::Bytes;
use quorate_core::quorum::Configuration;
use quorate_core::raft::{Entry, Envelope, Message, RoleKind};
use quorate_core::request::requester_of;
use quorate_core::types::NodeId;

use super::node::{Event, Node};
use super::past::Past;
use super::print::{COUNTERS, IDLE_COUNTERS, print_of};
use crate::base::fast_map::FastMap;
use crate::base::panics;
use crate::base::violation::{Invariant, Violation};
use crate::invariants::raft::overlap;

/// Stands for a state of a member, a message, an entry or a past.
pub type Number = u32;

/// An event, with a number for its message.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Cause {
    Receive(Number),
    Timeout,
    Persist,
    Crash,
    Store,
    Read,
    Put,
    Add(NodeId),
    Remove(NodeId),
}

/// What is to be known of a member's state.
#[derive(Debug)]
pub struct Known {
    pub term: u64,
    pub role: RoleKind,
    pub is_writing: bool,
    /// Whether a client waits for it to read.
    pub is_reading: bool,
    /// How many entries its log has forgotten, how many its store has applied, and how many it knows to be
    /// committed.
    pub base: usize,
    pub applied: usize,
    pub commit: usize,
    /// All entries since the first one.
    pub log: Vec<LogEntry>,
}

/// An entry in a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogEntry {
    pub term: u64,
    /// Stands for term and command.
    pub number: Number,
}

/// What is to be known of a message.
#[derive(Clone, Copy, Debug)]
pub struct Sent {
    pub from: usize,
    pub to: usize,
    pub term: u64,
    pub kind: Kind,
}

/// To whom a message is of use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// It asks for a pre-vote, or gives one.
    PreVote,
    /// It is a heartbeat.
    Heartbeat,
    /// To a candidate of its term.
    ForCandidate,
    /// To the leader of its term.
    ForLeader,
    /// To a member whose client waits to read.
    ForReader,
    /// To nobody, but for its term.
    Refusal,
    /// To anybody.
    Other,
}

/// What a member does.
#[derive(Clone, Debug)]
pub struct Step {
    /// Its next state.
    pub next: Number,
    /// The messages that leave.
    pub sends: Rc<[Number]>,
    /// How many entries a client has seen the effects of.
    pub shown: Option<u64>,
}

/// How much of everything was met, each different one once.
#[derive(Clone, Copy, Debug)]
pub struct Counts {
    /// States of a member.
    pub nodes: usize,
    /// Steps of the core.
    pub steps: usize,
    /// Those with which a client has read.
    pub reads: usize,
    /// Messages with a snapshot.
    pub snapshots: usize,
}

/// All states, messages and steps that were met.
#[derive(Default)]
pub struct Table {
    /// Whether states differ that differ only by what counts.
    pub is_exact: bool,
    nodes: Vec<(Node, Known)>,
    node_numbers: HashMap<u128, Number>,
    messages: Vec<(Envelope, Sent)>,
    message_numbers: HashMap<u128, Number>,
    entries: HashMap<(u64, Bytes), Number>,
    pasts: Vec<Past>,
    past_numbers: HashMap<Past, Number>,
    steps: FastMap<(Number, Cause), Result<Step, Violation>>,
}

impl Table {
    /// A member's state.
    pub fn known(&self, node: Number) -> &Known {
        &self.nodes[node as usize].1
    }

    /// A message.
    pub fn sent(&self, message: Number) -> Sent {
        self.messages[message as usize].1
    }

    /// How much of everything was met.
    pub fn counts(&self) -> Counts {
        let is_snapshot = |(envelope, _): &&(Envelope, Sent)| {
            matches!(envelope.message, Message::Snapshot { .. })
        };
        let is_read =
            |step: &&Result<Step, Violation>| step.as_ref().is_ok_and(|step| step.shown.is_some());
        Counts {
            nodes: self.nodes.len(),
            steps: self.steps.len(),
            reads: self.steps.values().filter(is_read).count(),
            snapshots: self.messages.iter().filter(is_snapshot).count(),
        }
    }

    /// What an event does to a member.
    pub fn step(&mut self, node: Number, cause: Cause) -> Result<Step, Violation> {
        if let Some(step) = self.steps.get(&(node, cause)) {
            return step.clone();
        }
        let step = self.compute(node, cause);
        self.steps.insert((node, cause), step.clone());
        step
    }

    fn compute(&mut self, node: Number, cause: Cause) -> Result<Step, Violation> {
        let mut next = self.nodes[node as usize].0.clone();
        let event = match cause {
            Cause::Receive(message) => Event::Receive(self.messages[message as usize].0.clone()),
            Cause::Timeout => Event::Timeout,
            Cause::Persist => Event::Persist,
            Cause::Crash => Event::Crash,
            Cause::Store => Event::Store,
            Cause::Read => Event::Read,
            Cause::Put => Event::Put,
            Cause::Add(id) => Event::Add(id),
            Cause::Remove(id) => Event::Remove(id),
        };
        let effects = panics::catch(|| next.step(event))
            .map_err(|panic| Violation::new(Invariant::Assertion, panic))?;
        let sends = effects.sends.into_iter().map(|envelope| self.number_message(envelope));
        let sends = sends.collect();
        Ok(Step { next: self.number_node(next)?, sends, shown: effects.shown })
    }

    /// The number of a member's state. A new one is checked, as far as that can be done by itself.
    pub fn number_node(&mut self, node: Node) -> Result<Number, Violation> {
        let print = print_of(
            &node,
            match node.is_writing() {
                _ if self.is_exact => &[],
                true => COUNTERS,
                false => IDLE_COUNTERS,
            },
        );
        if let Some(number) = self.node_numbers.get(&print) {
            return Ok(*number);
        }
        let (view, log) = (node.view(), node.log());
        check_configurations(&log)?;
        check_requests(&log)?;
        let known = Known {
            term: view.term.0,
            role: view.role,
            is_writing: node.is_writing(),
            is_reading: node.is_reading(),
            base: view.base.index.0 as usize,
            applied: view.applied.0 as usize,
            commit: view.commit.0 as usize,
            log: log.into_iter().map(|entry| self.number_entry(entry)).collect(),
        };
        let number = self.nodes.len() as Number;
        self.nodes.push((node, known));
        self.node_numbers.insert(print, number);
        Ok(number)
    }

    fn number_entry(&mut self, Entry { term, command, .. }: Entry) -> LogEntry {
        let next = self.entries.len() as Number;
        let number = *self.entries.entry((term.0, command)).or_insert(next);
        LogEntry { term: term.0, number }
    }

    fn number_message(&mut self, envelope: Envelope) -> Number {
        let next = self.messages.len() as Number;
        let number = *self.message_numbers.entry(print_of(&envelope, &[])).or_insert(next);
        if number == next {
            let sent = Sent::from(&envelope);
            self.messages.push((envelope, sent));
        }
        number
    }

    /// The number of a past.
    pub fn number_past(&mut self, past: Past) -> Number {
        let next = self.pasts.len() as Number;
        let number = *self.past_numbers.entry(past.clone()).or_insert(next);
        if number == next {
            self.pasts.push(past);
        }
        number
    }

    /// What becomes of the past when a member goes from one state to another.
    pub fn learn(
        &mut self,
        past: Number,
        node: usize,
        (before, now): (Number, Number),
        shown: Option<u64>,
    ) -> Result<Number, Violation> {
        let (before, now) = (self.known(before), self.known(now));
        if !Past::is_made(before, now, shown) {
            return Ok(past);
        }
        let mut next = self.pasts[past as usize].clone();
        next.learn(node, before, now, shown)?;
        Ok(self.number_past(next))
    }

    /// An event in the words of the traces, and what the member is after it.
    pub fn tell(&self, node: usize, cause: Cause, after: Option<Number>) -> String {
        let what = match cause {
            Cause::Receive(message) => format!("receive {}", self.messages[message as usize].0),
            Cause::Timeout => "timeout".to_owned(),
            Cause::Persist => "durable".to_owned(),
            Cause::Crash => "crash, restart".to_owned(),
            Cause::Store => "the store is durable".to_owned(),
            Cause::Read => "read".to_owned(),
            Cause::Put => "put".to_owned(),
            Cause::Add(id) => format!("add n{id}"),
            Cause::Remove(id) => format!("remove n{id}"),
        };
        let after = after.map_or(String::new(), |after| self.known(after).to_string());
        format!("n{}: {what:<64} {after}", node + 1).trim_end().to_owned()
    }
}

/// Any quorums of two successive configurations must share a voter.
fn check_configurations(log: &[Entry]) -> Result<(), Violation> {
    let all = log.iter().filter_map(|entry| Configuration::in_command(&entry.command));
    let all: Vec<Configuration> = all.collect();
    let Some(pair) = all.windows(2).find(|pair| !overlap(&pair[0], &pair[1])) else {
        return Ok(());
    };
    let what =
        format!("{} is followed by {}, and their quorums need not overlap", pair[0], pair[1]);
    Violation::of(Invariant::Membership, what)
}

/// A request is proposed again only when it is certainly in no log that counts: so no log holds it twice.
fn check_requests(log: &[Entry]) -> Result<(), Violation> {
    let mut seen = HashSet::new();
    let mut ids = log.iter().filter_map(|entry| requester_of(&entry.command));
    let Some(twice) = ids.find(|id| !seen.insert(*id)) else { return Ok(()) };
    Violation::of(Invariant::AppliedOnce, format!("a log contains request {twice} twice"))
}

impl Known {
    /// Whether the member leads.
    pub fn leads(&self) -> bool {
        self.role == RoleKind::Leader
    }
}

impl fmt::Display for Known {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} @{} log", self.role, self.term)?;
        if self.base > 0 {
            f.write_str(" ..")?;
        }
        let mut entries = self.log.iter().zip(1..).skip(self.base);
        entries.try_for_each(|(entry, index)| write!(f, " {index}@{}", entry.term))?;
        write!(f, " commit={}", self.commit)
    }
}

impl Sent {
    /// The connection that it takes.
    pub fn link(&self) -> (usize, usize) {
        (self.from, self.to)
    }
}

impl From<&Envelope> for Sent {
    fn from(envelope: &Envelope) -> Self {
        let kind = match envelope.message {
            Message::RequestPreVote { .. } | Message::PreVote { .. } => Kind::PreVote,
            // One that begins a round of reads is not sent again soon.
            Message::Heartbeat { round: 0, .. } => Kind::Heartbeat,
            Message::ReadIndex { .. } => Kind::ForReader,
            Message::Vote { granted: true } => Kind::ForCandidate,
            Message::Vote { granted: false } => Kind::Refusal,
            Message::AppendAccepted { .. }
            | Message::AppendRejected { .. }
            | Message::HeartbeatEcho { .. } => Kind::ForLeader,
            Message::RequestVote { .. }
            | Message::Append { .. }
            | Message::Forward { .. }
            | Message::Returned { .. }
            | Message::Heartbeat { .. }
            | Message::AskReadIndex { .. }
            | Message::AskLeases { .. }
            | Message::TellLeases { .. }
            | Message::Snapshot { .. }
            | Message::SnapshotKept { .. }
            | Message::SnapshotRefused { .. }
            | Message::AskState { .. }
            | Message::State { .. }
            | Message::StateKept { .. }
            | Message::TimeoutNow => Kind::Other,
        };
        let place = |node: NodeId| node.0 as usize - 1;
        Self { from: place(envelope.from), to: place(envelope.to), term: envelope.term.0, kind }
    }
}
