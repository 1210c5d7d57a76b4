//! Drives raft-rs as its manual does, with the settings that its users choose for throughput.

use raft::prelude::{Config, Entry, Message, MessageType, RawNode};
use raft::storage::MemStorage;

use crate::{Cluster, Machine, NODES};

pub struct Nodes {
    nodes: Vec<Node>,
    network: Vec<Message>,
    /// Proposed together, because `RawNode::propose` builds messages for each entry.
    batch: Vec<Entry>,
}

struct Node {
    raft: RawNode<MemStorage>,
    machine: Machine,
}

impl Node {
    fn handle_ready(&mut self, network: &mut Vec<Message>) {
        let mut ready = self.raft.ready();
        network.append(&mut ready.take_messages());
        self.apply(ready.take_committed_entries());
        if !ready.entries().is_empty() {
            self.raft.store().wl().append(ready.entries()).expect("the entries are consecutive");
        }
        if let Some(state) = ready.hs() {
            self.raft.store().wl().set_hardstate(state.clone());
        }
        network.append(&mut ready.take_persisted_messages());
        let mut light = self.raft.advance(ready);
        network.append(&mut light.take_messages());
        self.apply(light.take_committed_entries());
        self.raft.advance_apply();
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        let Some(last) = entries.last().map(|entry| entry.index) else { return };
        for entry in entries {
            self.machine.apply(&entry.data);
        }
        if self.machine.begins_compaction(last) {
            self.raft.store().wl().compact(last).expect("the entries are stored");
        }
    }
}

impl Cluster for Nodes {
    fn start() -> Self {
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let node = |id| {
            let config = Config {
                id,
                max_size_per_msg: 1 << 20,
                max_inflight_msgs: 256,
                batch_append: true,
                pre_vote: true,
                check_quorum: true,
                ..Config::default()
            };
            let storage = MemStorage::new_with_conf_state((1..=NODES, []));
            let raft = RawNode::new(&config, storage, &logger).expect("the settings are valid");
            Node { raft, machine: Machine::default() }
        };
        let nodes = (1..=NODES).map(node).collect();
        let mut cluster = Self { nodes, network: Vec::new(), batch: Vec::new() };
        cluster.nodes[0].raft.campaign().expect("it is a voter");
        cluster.settle();
        cluster
    }

    fn propose(&mut self, command: Vec<u8>) {
        self.batch.push(Entry { data: command.into(), ..Entry::default() });
    }

    fn settle(&mut self) {
        if !self.batch.is_empty() {
            let mut proposal = Message { from: 1, ..Message::default() };
            proposal.set_msg_type(MessageType::MsgPropose);
            proposal.set_entries(std::mem::take(&mut self.batch).into());
            self.nodes[0].raft.step(proposal).expect("the first node leads");
        }
        loop {
            for node in &mut self.nodes {
                while node.raft.has_ready() {
                    node.handle_ready(&mut self.network);
                }
            }
            if self.network.is_empty() {
                return;
            }
            for message in self.network.drain(..) {
                let node = &mut self.nodes[message.to as usize - 1];
                node.raft.step(message).expect("the sender is a voter");
            }
        }
    }

    fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.nodes.iter().map(|node| &node.machine)
    }
}
