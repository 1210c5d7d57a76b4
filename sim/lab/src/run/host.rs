//! A node's machine: its disk, which survives a crash, and its process, which does not.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::json;

use super::queue::{Queue, Ticket};
use super::step::UnfinishedStep;
use crate::process::Process;
use crate::protocol::{Input, Json, Millis, NodeId, Report, Write};

#[derive(Debug, Default)]
pub(crate) struct Host {
    pub id: NodeId,
    pub process: Option<Process>,
    /// The last report of its current or previous process.
    pub report: Report,
    /// Whether the operator has stopped it for good.
    pub is_retired: bool,
    pub has_led: bool,
    pub starts: u64,
    pub disk: Disk,
    pub timers: BTreeMap<String, Ticket>,
    pub expired_timers: BTreeMap<String, u64>,
    /// The inputs that its process has not read yet.
    pub inbox: VecDeque<Input>,
    /// The rest of a step that waits for a blocking write.
    pub blocked: Option<UnfinishedStep>,
    /// The nodes to which its process has been told that it is connected.
    peers: BTreeSet<NodeId>,
}

/// A map from keys to JSON values. Writes are atomic, and complete in order.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    values: BTreeMap<String, Json>,
    unconfirmed: VecDeque<Unconfirmed>,
    pub busy_until: Millis,
    /// The writes that it still confirms, if a crash is imminent.
    pub remaining: Option<u64>,
}

#[derive(Debug)]
struct Unconfirmed {
    write: Write,
    /// Whether it follows a write of the same step, or the confirmation of one.
    is_continuation: bool,
}

impl Host {
    pub(crate) fn new(id: NodeId) -> Self {
        Self { id, ..Self::default() }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.process.is_some()
    }

    pub(crate) fn leads(&self) -> bool {
        self.is_up() && self.report.is_leader()
    }

    /// Returns its latest report, even if that waits for a blocking write. An earlier write of the
    /// step may already have stored what it shows.
    fn memory(&self) -> &Report {
        self.blocked.as_ref().map_or(&self.report, |step| &step.outputs.report)
    }

    /// Adds an input to the inbox. A process that resumes reads its clients' requests first, while it
    /// still believes what it did before its pause.
    pub(crate) fn receive(&mut self, input: Input, is_paused: bool) {
        let is_news = match input {
            Input::Connected(peer) => self.is_up() && self.peers.insert(peer),
            Input::Disconnected(peer) => self.peers.remove(&peer),
            Input::Start { .. }
            | Input::Timer(_)
            | Input::Message(_)
            | Input::Written(_)
            | Input::Request { .. } => self.is_up(),
        };
        let is_request = |input: &Input| matches!(input, Input::Request { .. });
        if is_news && is_paused && is_request(&input) {
            let last = self.inbox.iter().rposition(is_request);
            self.inbox.insert(last.map_or(0, |position| position + 1), input);
        } else if is_news {
            self.inbox.push_back(input);
        }
    }

    /// Ends the process. Returns the number of lost writes, if there was one.
    pub(crate) fn kill(&mut self, queue: &mut Queue) -> Option<usize> {
        self.process.take()?;
        std::mem::take(&mut self.timers).into_values().for_each(|timer| queue.cancel(timer));
        self.inbox.clear();
        self.report = self.memory().clone();
        self.blocked = None;
        self.peers.clear();
        Some(self.disk.crash())
    }
}

impl Disk {
    pub(crate) fn submit(&mut self, write: Write, is_continuation: bool) {
        self.unconfirmed.push_back(Unconfirmed { write, is_continuation });
    }

    pub(crate) fn has_unconfirmed(&self) -> bool {
        !self.unconfirmed.is_empty()
    }

    /// Returns the keys of the oldest unconfirmed write, without their digits. They usually tell
    /// which place in the program it comes from.
    pub(crate) fn next_keys(&self) -> Option<BTreeSet<String>> {
        let keys = self.unconfirmed.front()?.write.values.keys();
        Some(keys.map(|key| key.replace(|it: char| it.is_ascii_digit(), "")).collect())
    }

    pub(crate) fn is_between_writes(&self) -> bool {
        self.unconfirmed.front().is_some_and(|next| next.is_continuation)
    }

    /// Makes the oldest write durable, and returns its ID.
    pub(crate) fn confirm(&mut self) -> Option<u64> {
        let Write { id, values } =
            self.unconfirmed.pop_front_if(|_| self.remaining != Some(0))?.write;
        self.remaining = self.remaining.map(|count| count - 1);
        for (key, value) in values {
            if value.as_str() == "null" {
                self.values.remove(&key);
            } else {
                self.values.insert(key, value);
            }
        }
        Some(id)
    }

    /// Returns the number of lost writes.
    fn crash(&mut self) -> usize {
        self.busy_until = 0;
        self.remaining = None;
        std::mem::take(&mut self.unconfirmed).len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.values.iter().map(|(key, value)| key.len() + value.as_str().len()).sum()
    }

    pub(crate) fn content(&self) -> Json {
        object(&self.values)
    }
}

pub(crate) fn object(values: &BTreeMap<String, Json>) -> Json {
    let fields = values.iter().map(|(key, value)| format!("{}:{}", json!(key), value.as_str()));
    Json::new(&format!("{{{}}}", Vec::from_iter(fields).join(",")))
}

/// Returns the reports of the nodes that are in service, even if they are down.
pub(crate) fn reports(hosts: &[Host]) -> Vec<(NodeId, &Report)> {
    hosts.iter().filter(|host| !host.is_retired).map(|host| (host.id, host.memory())).collect()
}

/// Returns the nodes that are up and satisfy `filter`.
pub(crate) fn running(hosts: &[Host], filter: impl Fn(&Host) -> bool) -> Vec<NodeId> {
    hosts.iter().filter(|host| host.is_up() && filter(host)).map(|host| host.id).collect()
}

/// Returns the leader of the latest term that has one among these nodes.
pub(crate) fn latest_leader<'a>(hosts: impl IntoIterator<Item = &'a Host>) -> Option<NodeId> {
    let leaders = hosts.into_iter().filter(|host| host.leads());
    leaders.max_by_key(|host| host.report.term).map(|host| host.id)
}
