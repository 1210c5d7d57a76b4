//! raft-rs as a node of the lab, for all stages.
//!
//! It handles each `Ready` as the library's manual does, with a synchronous write, and exits once it
//! has applied its own removal. So it needs the options `--blocking-writes --exit-after-removal`.

mod machine;
mod storage;

use std::collections::BTreeMap;

use protobuf::Message as Protobuf;
use raft::StateRole;
use raft::prelude::*;
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::machine::{Machine, Request, reported};
use crate::storage::Store;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const TICK_MS: u64 = 25;
const ELECTION_TICKS: usize = 6;
const HEARTBEAT_TICKS: usize = 2;

struct Node {
    raft: RawNode<Store>,
    random: fastrand::Rng,
    timeout: usize,
    machine: Machine,
    applied: u64,
    /// From stage 4 on, the applied entries at which the log is compacted.
    log_limit: Option<u64>,
    is_removed: bool,
    /// The ID of each request that waits for its entry.
    proposals: BTreeMap<Request, u64>,
    /// The key of each read by its ID, and its read index once that is confirmed.
    reads: BTreeMap<u64, (String, Option<u64>)>,
    /// The nodes to which the current `Ready` has sent a snapshot.
    sent_snapshots: Vec<u64>,
}

fn main() -> Result {
    let mut node = None;
    for line in std::io::stdin().lines() {
        let input: Value = serde_json::from_str(&line?)?;
        let node = match &mut node {
            Some(node) => node,
            None => node.insert(Node::start(&input)?),
        };
        node.handle(&input)?;
        while node.raft.has_ready() {
            node.handle_ready()?;
        }
        node.report()?;
        if node.is_removed {
            break;
        }
    }
    Ok(())
}

fn output(line: Value) {
    println!("{line}");
}

fn encode(message: &impl Protobuf) -> Result<String> {
    Ok(hex::encode(message.write_to_bytes()?))
}

fn decode<M: Protobuf>(text: &Value) -> Result<M> {
    Ok(M::parse_from_bytes(&hex::decode(<&str>::deserialize(text)?)?)?)
}

/// Returns `None` for a no-op.
fn request_of(entry: &Entry) -> Result<Option<Request>> {
    Ok(if entry.context.is_empty() { None } else { serde_json::from_slice(&entry.context)? })
}

impl Node {
    fn start(start: &Value) -> Result<Self> {
        let number = |name| u64::deserialize(&start[name]);
        let store = Store::load(&start["disk"], Vec::deserialize(&start["nodes"])?)?;
        let config = Config {
            id: number("id")?,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied: store.base(),
            max_size_per_msg: 1 << 20,
            check_quorum: true,
            pre_vote: true,
            ..Config::default()
        };
        let mut node = Self {
            raft: RawNode::new(&config, store, &slog::Logger::root(slog::Discard, slog::o!()))?,
            random: fastrand::Rng::with_seed(number("seed")?),
            timeout: ELECTION_TICKS,
            machine: Machine::default(),
            applied: 0,
            log_limit: (number("stage")? >= 4).then_some(number("log_limit")?),
            is_removed: false,
            proposals: BTreeMap::new(),
            reads: BTreeMap::new(),
            sent_snapshots: Vec::new(),
        };
        if config.applied > 0 {
            node.restore()?;
        }
        Ok(node)
    }

    fn handle(&mut self, input: &Value) -> Result {
        match <&str>::deserialize(&input["type"])? {
            "start" => output(json!({ "type": "timer", "name": "tick", "min": 1, "max": TICK_MS })),
            "timer" => {
                self.tick();
                output(json!({ "type": "timer", "name": "tick", "min": TICK_MS }));
            }
            // It rejects responses from unknown nodes.
            "message" => _ = self.raft.step(decode(&input["body"])?),
            "request" => {
                self.request(u64::deserialize(&input["id"])?, Request::deserialize(input)?)?
            }
            _ => {}
        }
        Ok(())
    }

    /// First replaces the election timeout, which the library draws from the thread's generator.
    fn tick(&mut self) {
        if self.raft.raft.election_elapsed == 0 {
            self.timeout = self.random.usize(ELECTION_TICKS..2 * ELECTION_TICKS);
        }
        self.raft.raft.set_randomized_election_timeout(self.timeout);
        self.raft.tick();
    }

    fn request(&mut self, id: u64, request: Request) -> Result {
        let command = serde_json::to_vec(&request)?;
        let change =
            |change_type, node_id| ConfChange { change_type, node_id, ..ConfChange::new() };
        let proposed = match request {
            Request::Get { key } => {
                self.reads.insert(id, (key, None));
                self.raft.read_index(id.to_string().into());
                return Ok(());
            }
            Request::Add { node, .. } => {
                self.raft.propose_conf_change(command, change(ConfChangeType::AddNode, node))
            }
            Request::Remove { node, .. } => {
                self.raft.propose_conf_change(command, change(ConfChangeType::RemoveNode, node))
            }
            Request::Propose { .. } | Request::Append { .. } => {
                self.raft.propose(command, Vec::new())
            }
        };
        match proposed {
            Ok(()) => _ = self.proposals.insert(request, id),
            Err(_) => output(json!({ "type": "reply", "id": id, "ok": false })),
        }
        Ok(())
    }

    fn handle_ready(&mut self) -> Result {
        let mut ready = self.raft.ready();
        self.send(ready.take_messages())?;
        let has_snapshot = !ready.snapshot().is_empty();
        if has_snapshot {
            self.raft.mut_store().snapshot = ready.snapshot().clone();
            self.raft.mut_store().log.clear();
            self.restore()?;
        }
        self.apply(&ready.take_committed_entries())?;
        let store = self.raft.mut_store();
        store.append(ready.entries());
        if let Some(hard_state) = ready.hs() {
            store.hard_state = hard_state.clone();
        }
        if ready.must_sync() {
            store.sync()?;
        }
        self.send(ready.take_persisted_messages())?;
        let confirmed = ready.take_read_states();
        let mut light = self.raft.advance(ready);
        if let Some(commit) = light.commit_index() {
            self.raft.mut_store().hard_state.commit = commit;
        }
        self.send(light.take_messages())?;
        self.apply(&light.take_committed_entries())?;
        self.raft.advance_apply();
        for node in self.sent_snapshots.drain(..) {
            self.raft.report_snapshot(node, SnapshotStatus::Finish);
        }
        self.serve_reads(&confirmed)
    }

    fn send(&mut self, messages: Vec<Message>) -> Result {
        for message in messages {
            let label = format!("{message:?}").replacen("msg_type: ", "", 1);
            let body = encode(&message)?;
            output(json!({ "type": "send", "to": message.to, "body": body, "label": label }));
            if message.msg_type == MessageType::MsgSnapshot {
                self.sent_snapshots.push(message.to);
            }
        }
        Ok(())
    }

    fn apply(&mut self, entries: &[Entry]) -> Result {
        for entry in entries {
            let request = request_of(entry)?;
            self.applied = entry.index;
            let command = reported(request.as_ref());
            output(json!({ "type": "apply", "index": entry.index, "command": command }));
            let has_effect = request.as_ref().is_some_and(|request| self.machine.apply(request));
            let is_change = has_effect && entry.entry_type == EntryType::EntryConfChange;
            if is_change {
                let change = ConfChange::parse_from_bytes(&entry.data)?;
                self.raft.apply_conf_change(&change)?;
                let is_removal = change.change_type == ConfChangeType::RemoveNode;
                self.is_removed |= is_removal && change.node_id == self.raft.raft.id;
            }
            if let Some(id) = request.and_then(|request| self.proposals.remove(&request)) {
                output(
                    json!({ "type": "reply", "id": id, "ok": true, "result": self.machine.sum }),
                );
            }
            // A new node accepts only a snapshot whose configuration includes it.
            let retained = self.applied - self.raft.store().base();
            if is_change || self.log_limit.is_some_and(|limit| retained >= limit) {
                let members = self.raft.raft.prs().conf().to_conf_state();
                self.raft.mut_store().compact(entry, members, serde_json::to_vec(&self.machine)?);
            }
        }
        Ok(())
    }

    fn restore(&mut self) -> Result {
        self.machine = serde_json::from_slice(&self.raft.store().snapshot.data)?;
        self.applied = self.raft.store().base();
        output(json!({ "type": "restore", "index": self.applied, "state": self.machine.sum }));
        Ok(())
    }

    fn serve_reads(&mut self, confirmed: &[ReadState]) -> Result {
        for read in confirmed {
            if let Some((_, index)) =
                self.reads.get_mut(&serde_json::from_slice(&read.request_ctx)?)
            {
                index.get_or_insert(read.index);
            }
        }
        let is_ready = |index: Option<u64>| index.is_some_and(|index| index <= self.applied);
        for (id, (key, _)) in self.reads.extract_if(.., |_, (_, index)| is_ready(*index)) {
            let value = self.machine.values.get(&key).map_or("", String::as_str);
            output(json!({ "type": "reply", "id": id, "ok": true, "result": value }));
        }
        Ok(())
    }

    fn report(&self) -> Result {
        let (raft, store) = (&self.raft.raft, self.raft.store());
        let role = match raft.state {
            // A pre-candidate has not begun an election yet.
            StateRole::Follower | StateRole::PreCandidate => "follower",
            StateRole::Candidate => "candidate",
            StateRole::Leader => "leader",
        };
        let mut log = Vec::new();
        for entry in &store.log {
            log.push(
                json!({ "term": entry.term, "command": reported(request_of(entry)?.as_ref()) }),
            );
        }
        output(json!({
            "type": "done",
            "term": raft.term,
            "role": role,
            "commit": raft.raft_log.committed,
            "snapshot": { "index": store.base(), "term": store.snapshot.get_metadata().term },
            "log": log,
        }));
        Ok(())
    }
}
