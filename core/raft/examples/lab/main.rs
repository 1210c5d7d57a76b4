//! This library as a node of `quorate-lab`, which tests any Raft under faults. It has pre-vote,
//! separate heartbeats, a no-op per term, ReadIndex and joint consensus.
//!
//! Build it with `cargo build -p quorate-raft --features serde --example lab`, and pass
//! `target/debug/examples/lab` to the lab as its command.

mod machine;

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Write as _};

use quorate_raft::{
    Applier, Config, Entry, Index, Membership, MemoryStorage, NodeId, Output, Payload, Quorum as _,
    Raft, ReadId, RoleKind, SnapshotTask, Term, Ticks,
};
use serde_json::{Value, from_value, json};

use crate::machine::Machine;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const TICK_MS: u64 = 15;

struct Node {
    raft: Raft,
    applier: Applier<Machine>,
    /// What the disk will have once all writes are confirmed. Each write stores all of it.
    storage: MemoryStorage,
    unconfirmed: VecDeque<AfterWrite>,
    /// From stage 4 on, the entries between two snapshots.
    snapshot_interval: Option<u64>,
    session: u64,
    /// The request ID of each proposal.
    proposals: BTreeMap<(Index, Term), u64>,
    /// The key of each read by its request ID, and its read index once that is confirmed.
    reads: BTreeMap<u64, (String, Option<Index>)>,
    /// A request whose joint configuration is committed, and which waits for the final one.
    change: Option<u64>,
    lines: Vec<Value>,
}

/// What Raft learns when the disk confirms a write.
enum AfterWrite {
    Persisted(u64),
    Checkpointed(Index),
}

fn main() -> Result {
    let mut inputs =
        io::stdin().lines().map(|line| Result::Ok(serde_json::from_str::<Value>(&line?)?));
    let Some(start) = inputs.next() else { return Ok(()) };
    let mut node = Node::start(&start?)?;
    node.finish_step()?;
    for input in inputs {
        node.handle(&input?)?;
        node.finish_step()?;
    }
    Ok(())
}

impl Node {
    fn start(start: &Value) -> Result<Self> {
        let number = |name: &str| from_value::<u64>(start[name].clone());
        let nodes: Vec<NodeId> = from_value(start["nodes"].clone())?;
        let stored: Option<MemoryStorage> = from_value(start["disk"]["storage"].clone())?;
        let storage = stored.unwrap_or_else(|| MemoryStorage::new(Membership::new(nodes)));
        let mut config = Config::new(NodeId(number("id")?), number("seed")?);
        (config.heartbeat_interval, config.election_timeout) = (Ticks(3), Ticks(12));
        (config.limits.compaction_batch, config.limits.trailing_entries) = (1, 2);
        config.strict = true;
        let mut node = Self {
            raft: Raft::new(config, storage.initial_state())?,
            applier: Applier::new(Machine::default(), &storage),
            storage,
            unconfirmed: VecDeque::new(),
            snapshot_interval: (number("stage")? >= 4).then_some(number("log_limit")? / 2),
            session: number("seed")?,
            proposals: BTreeMap::new(),
            reads: BTreeMap::new(),
            change: None,
            lines: Vec::new(),
        };
        node.report_restore();
        node.set_timer();
        Ok(node)
    }

    fn handle(&mut self, input: &Value) -> Result {
        match input["type"].as_str() {
            Some("timer") => {
                self.raft.tick(Ticks(1));
                self.set_timer();
            }
            Some("message") => self.raft.step(from_value(input["body"].clone())?),
            Some("written") => match self.unconfirmed.pop_front().ok_or("no write is pending")? {
                AfterWrite::Persisted(number) => self.raft.persisted(number),
                AfterWrite::Checkpointed(index) => self.raft.checkpointed(index),
            },
            Some("request") => self.request(input)?,
            _ => {}
        }
        Ok(())
    }

    fn request(&mut self, request: &Value) -> Result {
        let id = from_value(request["id"].clone())?;
        let proposed = match request["op"].as_str() {
            Some("get") => {
                self.reads.insert(id, (from_value(request["key"].clone())?, None));
                self.raft.read_index(ReadId { session: self.session, sequence: id });
                return Ok(());
            }
            Some(operation @ ("add" | "remove")) => {
                let node = from_value(request["node"].clone())?;
                let others = self
                    .raft
                    .node()
                    .membership()
                    .incoming()
                    .iter()
                    .copied()
                    .filter(|it| *it != node);
                let target = Membership::new(others.chain((operation == "add").then_some(node)));
                self.raft.change_membership(target)
            }
            Some("propose") => self.raft.propose(request["command"].to_string().into()),
            _ => {
                let fields = ["client", "seq", "key", "value"].map(|name| (name, &request[name]));
                self.raft.propose(json!(BTreeMap::from(fields)).to_string().into())
            }
        };
        match proposed {
            Ok(entry) => _ = self.proposals.insert((entry.index, entry.term), id),
            Err(_) => self.lines.push(json!({ "type": "reply", "id": id, "ok": false })),
        }
        Ok(())
    }

    /// Performs Raft's outputs, and writes the step's lines.
    fn finish_step(&mut self) -> Result {
        while let outputs = self.raft.flush()
            && !outputs.is_empty()
        {
            outputs.into_iter().try_for_each(|output| self.perform(output))?;
        }
        self.serve_reads();
        let applied = self.applier.last_applied().index;
        let saved = self.storage.snapshot().map_or(0, |snapshot| snapshot.last.index.0);
        if self.snapshot_interval.is_some_and(|interval| applied.0 >= saved + interval) {
            self.storage.save_snapshot(self.applier.snapshot());
            self.write(AfterWrite::Checkpointed(applied));
        }
        let done = self.report();
        let text =
            String::from_iter(self.lines.drain(..).chain([done]).map(|line| format!("{line}\n")));
        Ok(io::stdout().write_all(text.as_bytes())?)
    }

    fn perform(&mut self, output: Output) -> Result {
        match output {
            Output::Persist(write) => {
                self.storage.persist(&write);
                self.write(AfterWrite::Persisted(write.number));
            }
            Output::Send(envelope) => {
                self.lines.push(json!({ "type": "send", "to": envelope.to, "body": envelope }));
            }
            Output::Apply(entries) => entries.iter().for_each(|entry| self.apply(entry)),
            Output::Snapshot(task) => {
                let is_install = matches!(task, SnapshotTask::Install(_));
                // The write that makes the snapshot the log's base also stores it.
                self.applier.perform(&mut self.raft, task, |snapshot| {
                    self.storage.stage_snapshot(snapshot);
                    Result::Ok(())
                })?;
                if is_install {
                    self.change = None;
                    self.report_restore();
                }
            }
        }
        Ok(())
    }

    fn apply(&mut self, entry: &Entry) {
        let result = self.applier.apply(&mut self.raft, entry);
        self.lines
            .push(json!({ "type": "apply", "index": entry.id.index, "command": command(entry) }));
        let mut request = self.proposals.remove(&(entry.id.index, entry.id.term));
        match &entry.payload {
            Payload::Membership(membership) if membership.is_joint() => {
                self.change = request.take();
            }
            Payload::Membership(_) => request = request.or(self.change.take()),
            _ => {}
        }
        self.lines.extend(
            request.map(|id| json!({ "type": "reply", "id": id, "ok": true, "result": result })),
        );
    }

    fn serve_reads(&mut self) {
        for (read, index) in
            self.raft.confirmed_reads().filter(|(read, _)| read.session == self.session)
        {
            self.reads.entry(read.sequence).and_modify(|(_, confirmed)| *confirmed = Some(index));
        }
        let applied = self.applier.last_applied().index;
        for (id, (key, _)) in
            self.reads.extract_if(.., |_, (_, index)| index.is_some_and(|it| it <= applied))
        {
            let result = self.applier.machine().get(&key);
            self.lines.push(json!({ "type": "reply", "id": id, "ok": true, "result": result }));
        }
    }

    fn write(&mut self, after: AfterWrite) {
        self.unconfirmed.push_back(after);
        // Writes are confirmed in order, so they need no ID.
        self.lines.push(json!({ "type": "write", "id": 0, "values": { "storage": self.storage } }));
    }

    fn set_timer(&mut self) {
        self.lines.push(json!({ "type": "timer", "name": "tick", "min": TICK_MS }));
    }

    fn report_restore(&mut self) {
        let (index, state) = (self.applier.last_applied().index, self.applier.machine().sum);
        self.lines.push(json!({ "type": "restore", "index": index, "state": state }));
    }

    fn report(&self) -> Value {
        let (node, log) = (self.raft.node(), self.raft.node().log());
        let role = match node.role() {
            RoleKind::Leader => "leader",
            RoleKind::Candidate => "candidate",
            _ => "follower",
        };
        let entries = log.slice(log.base().index.next(), usize::MAX);
        let entries =
            entries.iter().map(|entry| json!({ "term": entry.id.term, "command": command(entry) }));
        let (term, commit) = (node.current_term(), log.commit_index());
        let (snapshot, log) = (log.base(), Vec::from_iter(entries));
        json!({ "type": "done", "term": term, "role": role, "commit": commit, "snapshot": snapshot, "log": log })
    }
}

fn command(entry: &Entry) -> Value {
    match &entry.payload {
        Payload::Command(bytes) => serde_json::from_slice(bytes).unwrap_or_default(),
        Payload::Membership(it) => json!({ "nodes": it.incoming(), "old": it.outgoing() }),
        _ => Value::Null,
    }
}
