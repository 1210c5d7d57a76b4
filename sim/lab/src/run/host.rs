//! A node's machine: its disk, which survives a crash, and its process, which does not.

use std::collections::{BTreeMap, VecDeque};

use serde_json::json;

use super::queue::Ticket;
use crate::process::Process;
use crate::protocol::{Json, Millis, NodeId, Report, Write};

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
}

/// A map from keys to JSON values. Writes are atomic, and complete in order.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    values: BTreeMap<String, Json>,
    unconfirmed: VecDeque<Write>,
    pub busy_until: Millis,
    /// The writes that it still confirms, if a crash is imminent.
    pub remaining: Option<u64>,
}

impl Host {
    pub(crate) fn is_up(&self) -> bool {
        self.process.is_some()
    }

    pub(crate) fn leads(&self) -> bool {
        self.is_up() && self.report.is_leader()
    }
}

impl Disk {
    pub(crate) fn submit(&mut self, write: Write) {
        self.unconfirmed.push_back(write);
    }

    pub(crate) fn has_unconfirmed(&self) -> bool {
        !self.unconfirmed.is_empty()
    }

    /// Makes the oldest write durable, and returns its ID.
    pub(crate) fn confirm(&mut self) -> Option<u64> {
        let Write { id, values } = self.unconfirmed.pop_front_if(|_| self.remaining != Some(0))?;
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
    pub(crate) fn crash(&mut self) -> usize {
        (self.busy_until, self.remaining) = (0, None);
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
    hosts.iter().filter(|host| !host.is_retired).map(|host| (host.id, &host.report)).collect()
}

/// Returns the nodes that are up and satisfy `filter`.
pub(crate) fn running(hosts: &[Host], filter: impl Fn(&Host) -> bool) -> Vec<NodeId> {
    hosts.iter().filter(|host| host.is_up() && filter(host)).map(|host| host.id).collect()
}

/// Returns the leader of the latest term that has one.
pub(crate) fn latest_leader(hosts: &[Host]) -> Option<NodeId> {
    hosts.iter().filter(|host| host.leads()).max_by_key(|host| host.report.term).map(|host| host.id)
}

/// Formats nodes as "n1, n2 and n3".
pub(crate) fn names(nodes: &[NodeId]) -> String {
    let mut nodes = nodes.to_vec();
    nodes.sort_unstable();
    match &Vec::from_iter(nodes.iter().map(|node| format!("n{node}")))[..] {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        names => names.concat(),
    }
}
