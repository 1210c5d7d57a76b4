//! Memoizes the steps of members: the core computes each one once.
//!
//! A step depends only on the member's own state and the event. So states and messages are interned
//! as numbers, and a step maps numbers to numbers. A cluster combines the same steps in millions of
//! ways, while the core runs only a few hundred thousand times.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::rc::Rc;

use bytes::Bytes;
use quorate_core::quorum::Configuration;
use quorate_core::raft::{Custom, Entry, Envelope, Message, RoleKind};
use quorate_core::request::requester_of;
use quorate_core::types::NodeId;

use super::fingerprint::{COUNTERS, IDLE_COUNTERS, fingerprint_of};
use super::history::History;
use super::node::{Event, Node};
use crate::base::fast_map::FastMap;
use crate::base::panics;
use crate::base::violation::{Invariant, Violation};
use crate::invariants::raft::quorums_overlap;

/// The ID of an interned member state, message, entry or history.
pub(crate) type InternedId = u32;

/// An event, with its message interned.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Cause {
    Receive(InternedId),
    Timeout,
    Persist,
    Crash,
    CompactLog,
    Read,
    Put,
    Add(NodeId),
    Remove(NodeId),
}

/// The part of a member's state that the search inspects.
#[derive(Debug)]
pub(crate) struct NodeSummary {
    pub term: u64,
    pub role: RoleKind,
    pub is_writing: bool,
    /// Whether it has a pending read.
    pub is_reading: bool,
    /// The number of entries that were truncated from its log.
    pub base: usize,
    pub applied: usize,
    pub commit: usize,
    /// All entries since the first one.
    pub log: Vec<LogEntry>,
}

/// An entry in a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LogEntry {
    pub term: u64,
    /// The interned term and command.
    pub number: InternedId,
}

/// The part of a message that the search inspects.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageSummary {
    pub from: usize,
    pub to: usize,
    pub term: u64,
    pub kind: Kind,
}

/// Classifies a message by the recipients that can act on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// A pre-vote request or response.
    PreVote,
    /// A heartbeat outside a read round.
    Heartbeat,
    /// Relevant only to a candidate of its term.
    ForCandidate,
    /// Relevant only to the leader of its term.
    ForLeader,
    /// Relevant only to a member with a pending read.
    ForReader,
    /// A rejected vote, which matters only for its term.
    RejectedVote,
    /// Relevant to any recipient.
    Other,
}

/// The result of one step of a member.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    /// Its next state.
    pub next: InternedId,
    /// The outgoing messages.
    pub sends: Rc<[InternedId]>,
    /// The applied index at which a read was served, if any.
    pub read_index: Option<u64>,
}

/// The numbers of distinct items that a search has encountered.
#[derive(Clone, Copy, Debug)]
pub struct Counts {
    /// States of a member.
    pub nodes: usize,
    /// Steps of the core.
    pub steps: usize,
    /// Steps that served a read.
    pub reads: usize,
    /// Messages with a snapshot.
    pub snapshots: usize,
}

/// All states, messages and steps encountered so far.
#[derive(Default)]
pub(crate) struct StepCache {
    /// Whether to distinguish states that differ only in counters.
    pub is_exact: bool,
    nodes: Vec<(Node, NodeSummary)>,
    node_numbers: HashMap<u128, InternedId>,
    messages: Vec<(Envelope, MessageSummary)>,
    message_numbers: HashMap<u128, InternedId>,
    entries: HashMap<(u64, Bytes), InternedId>,
    histories: Vec<History>,
    history_numbers: HashMap<History, InternedId>,
    steps: FastMap<(InternedId, Cause), Result<Step, Violation>>,
}

impl StepCache {
    /// Returns the summary of an interned member state.
    pub(crate) fn node(&self, node: InternedId) -> &NodeSummary {
        &self.nodes[node as usize].1
    }

    /// Returns the summary of an interned message.
    pub(crate) fn message(&self, message: InternedId) -> MessageSummary {
        self.messages[message as usize].1
    }

    /// Returns the statistics so far.
    pub(crate) fn counts(&self) -> Counts {
        let is_snapshot = |(envelope, _): &&(Envelope, MessageSummary)| {
            matches!(envelope.message, Message::InstallSnapshot { .. })
        };
        let is_read = |step: &&Result<Step, Violation>| {
            step.as_ref().is_ok_and(|step| step.read_index.is_some())
        };
        Counts {
            nodes: self.nodes.len(),
            steps: self.steps.len(),
            reads: self.steps.values().filter(is_read).count(),
            snapshots: self.messages.iter().filter(is_snapshot).count(),
        }
    }

    /// Returns the result of an event at a member, computing it on first use.
    pub(crate) fn step(&mut self, node: InternedId, cause: Cause) -> Result<Step, Violation> {
        if let Some(step) = self.steps.get(&(node, cause)) {
            return step.clone();
        }
        let step = self.compute(node, cause);
        self.steps.insert((node, cause), step.clone());
        step
    }

    fn compute(&mut self, node: InternedId, cause: Cause) -> Result<Step, Violation> {
        let mut next = self.nodes[node as usize].0.clone();
        let event = match cause {
            Cause::Receive(message) => Event::Receive(self.messages[message as usize].0.clone()),
            Cause::Timeout => Event::Timeout,
            Cause::Persist => Event::Persist,
            Cause::Crash => Event::Crash,
            Cause::CompactLog => Event::CompactLog,
            Cause::Read => Event::Read,
            Cause::Put => Event::Put,
            Cause::Add(id) => Event::Add(id),
            Cause::Remove(id) => Event::Remove(id),
        };
        let effects = panics::catch(|| next.step(event))
            .map_err(|panic| Violation::new(Invariant::Assertion, panic))?;
        let sends = effects.sends.into_iter().map(|envelope| self.intern_message(envelope));
        let sends = sends.collect();
        Ok(Step { next: self.intern_node(next)?, sends, read_index: effects.read_index })
    }

    /// Interns a member's state. A new state is checked against the invariants of a single log.
    pub(crate) fn intern_node(&mut self, node: Node) -> Result<InternedId, Violation> {
        let fingerprint = fingerprint_of(
            &node,
            match node.is_writing() {
                _ if self.is_exact => &[],
                true => COUNTERS,
                false => IDLE_COUNTERS,
            },
        );
        if let Some(number) = self.node_numbers.get(&fingerprint) {
            return Ok(*number);
        }
        let (view, log) = (node.view(), node.log());
        check_configurations(&log)?;
        check_requests(&log)?;
        let summary = NodeSummary {
            term: view.term.0,
            role: view.role,
            is_writing: node.is_writing(),
            is_reading: node.is_reading(),
            base: view.base.index.0 as usize,
            applied: view.applied.0 as usize,
            commit: view.commit.0 as usize,
            log: log.into_iter().map(|entry| self.intern_entry(entry)).collect(),
        };
        let number = self.nodes.len() as InternedId;
        self.nodes.push((node, summary));
        self.node_numbers.insert(fingerprint, number);
        Ok(number)
    }

    fn intern_entry(&mut self, Entry { term, command, .. }: Entry) -> LogEntry {
        let next = self.entries.len() as InternedId;
        let number = *self.entries.entry((term.0, command)).or_insert(next);
        LogEntry { term: term.0, number }
    }

    fn intern_message(&mut self, envelope: Envelope) -> InternedId {
        let next = self.messages.len() as InternedId;
        let number = *self.message_numbers.entry(fingerprint_of(&envelope, &[])).or_insert(next);
        if number == next {
            let sent = MessageSummary::from(&envelope);
            self.messages.push((envelope, sent));
        }
        number
    }

    /// Interns a history.
    pub(crate) fn intern_history(&mut self, history: History) -> InternedId {
        let next = self.histories.len() as InternedId;
        let number = *self.history_numbers.entry(history.clone()).or_insert(next);
        if number == next {
            self.histories.push(history);
        }
        number
    }

    /// Returns the history after a member's step from one state to another.
    pub(crate) fn next_history(
        &mut self,
        history: InternedId,
        node: usize,
        (before, now): (InternedId, InternedId),
        read_index: Option<u64>,
    ) -> Result<InternedId, Violation> {
        let (before, now) = (self.node(before), self.node(now));
        if !History::is_changed_by(before, now, read_index) {
            return Ok(history);
        }
        let mut next = self.histories[history as usize].clone();
        next.record(node, before, now, read_index)?;
        Ok(self.intern_history(next))
    }

    /// Describes an event as a trace does, followed by the member's resulting state.
    pub(crate) fn describe(&self, node: usize, cause: Cause, after: Option<InternedId>) -> String {
        let what = match cause {
            Cause::Receive(message) => format!("receive {}", self.messages[message as usize].0),
            Cause::Timeout => "timeout".to_owned(),
            Cause::Persist => "durable".to_owned(),
            Cause::Crash => "crash, restart".to_owned(),
            Cause::CompactLog => "the store is durable".to_owned(),
            Cause::Read => "read".to_owned(),
            Cause::Put => "put".to_owned(),
            Cause::Add(id) => format!("add n{id}"),
            Cause::Remove(id) => format!("remove n{id}"),
        };
        let after = after.map_or(String::new(), |after| self.node(after).to_string());
        format!("n{}: {what:<64} {after}", node + 1).trim_end().to_owned()
    }
}

/// Any quorums of two successive configurations must share a voter.
fn check_configurations(log: &[Entry]) -> Result<(), Violation> {
    let all = log.iter().filter_map(|entry| Configuration::in_command(&entry.command));
    let all: Vec<Configuration> = all.collect();
    let Some(pair) = all.windows(2).find(|pair| !quorums_overlap(&pair[0], &pair[1])) else {
        return Ok(());
    };
    let what =
        format!("{} is followed by {}, and their quorums need not overlap", pair[0], pair[1]);
    Violation::of(Invariant::Membership, what)
}

/// Checks that no log contains a request twice. A request is proposed again only when its first
/// copy can no longer commit.
fn check_requests(log: &[Entry]) -> Result<(), Violation> {
    let mut seen = HashSet::new();
    let mut ids = log.iter().filter_map(|entry| requester_of(&entry.command));
    let Some(twice) = ids.find(|id| !seen.insert(*id)) else { return Ok(()) };
    Violation::of(Invariant::AppliedOnce, format!("a log contains request {twice} twice"))
}

impl NodeSummary {
    /// Whether the member leads.
    pub(crate) fn leads(&self) -> bool {
        self.role == RoleKind::Leader
    }
}

impl fmt::Display for NodeSummary {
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

impl MessageSummary {
    /// Returns the sender and the recipient.
    pub(crate) fn link(&self) -> (usize, usize) {
        (self.from, self.to)
    }
}

impl From<&Envelope> for MessageSummary {
    fn from(envelope: &Envelope) -> Self {
        let kind = match envelope.message {
            Message::PreVote { .. } | Message::PreVoteResponse { .. } => Kind::PreVote,
            // A heartbeat that starts a read round is not resent soon, so it must not be dropped.
            Message::Heartbeat { read_round: 0, .. } => Kind::Heartbeat,
            Message::ReadIndexResponse { .. } => Kind::ForReader,
            Message::RequestVoteResponse { vote_granted: true } => Kind::ForCandidate,
            Message::RequestVoteResponse { vote_granted: false } => Kind::RejectedVote,
            Message::AppendAccepted { .. }
            | Message::AppendRejected { .. }
            | Message::HeartbeatResponse { .. } => Kind::ForLeader,
            Message::RequestVote { .. }
            | Message::AppendEntries(_)
            | Message::Custom(Custom::Forward { .. })
            | Message::Custom(Custom::Returned { .. })
            | Message::Heartbeat { .. }
            | Message::ReadIndex { .. }
            | Message::Custom(Custom::LeaseRequests { .. })
            | Message::Custom(Custom::LeaseResponses { .. })
            | Message::InstallSnapshot { .. }
            | Message::SnapshotAck { .. }
            | Message::SnapshotRejected { .. }
            | Message::RecoveryRequest { .. }
            | Message::RecoveryChunk { .. }
            | Message::RecoveryAck { .. }
            | Message::TimeoutNow => Kind::Other,
        };
        let index = |node: NodeId| node.0 as usize - 1;
        Self { from: index(envelope.from), to: index(envelope.to), term: envelope.term.0, kind }
    }
}
