//! Drives `quorate-raft`, with its default settings.

use quorate_raft::{Config, Envelope, Membership, MemoryStorage, NodeId, Output, Payload, Raft};

use crate::{Cluster, Machine, NODES};

pub struct Nodes {
    nodes: Vec<Node>,
    network: Vec<Envelope>,
    outputs: Vec<Output>,
}

struct Node {
    raft: Raft,
    disk: MemoryStorage,
    machine: Machine,
    has_input: bool,
}

impl Node {
    fn drive(&mut self, outputs: &mut Vec<Output>, network: &mut Vec<Envelope>) {
        while std::mem::take(&mut self.has_input) {
            self.raft.flush_with(|output| outputs.push(output));
            for output in outputs.drain(..) {
                self.perform(output, network);
            }
        }
    }

    fn perform(&mut self, output: Output, network: &mut Vec<Envelope>) {
        match output {
            Output::Persist(write) => {
                self.disk.persist(&write);
                self.raft.persisted(write.number);
                self.has_input = true;
            }
            Output::Send(envelope) => network.push(envelope),
            Output::Apply(entries) => {
                let last = entries.last().expect("an output has entries").id.index;
                for entry in entries {
                    if let Payload::Command(command) = entry.payload {
                        self.machine.apply(&command);
                    }
                }
                self.raft.applied(last);
                if self.machine.begins_compaction(last.0) {
                    self.raft.checkpointed(last);
                }
                self.has_input |= self.raft.is_waiting_for_apply();
            }
            Output::Snapshot(task) => unreachable!("no node lags: {task:?}"),
        }
    }
}

impl Cluster for Nodes {
    fn start() -> Self {
        let node = |id| {
            let disk = MemoryStorage::new(Membership::new((1..=NODES).map(NodeId)));
            let raft = Raft::new(Config::new(NodeId(id), id), disk.initial_state());
            let raft = raft.expect("the defaults are valid");
            Node { raft, disk, machine: Machine::default(), has_input: true }
        };
        let nodes = (1..=NODES).map(node).collect();
        let mut cluster = Self { nodes, network: Vec::new(), outputs: Vec::new() };
        cluster.nodes[0].raft.campaign();
        cluster.settle();
        cluster
    }

    fn propose(&mut self, command: Vec<u8>) {
        self.nodes[0].raft.propose(command.into()).expect("the first node leads");
        self.nodes[0].has_input = true;
    }

    fn settle(&mut self) {
        loop {
            for node in &mut self.nodes {
                node.drive(&mut self.outputs, &mut self.network);
            }
            if self.network.is_empty() {
                return;
            }
            for envelope in self.network.drain(..) {
                let node = &mut self.nodes[envelope.to.0 as usize - 1];
                node.raft.step(envelope);
                node.has_input = true;
            }
        }
    }

    fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.nodes.iter().map(|node| &node.machine)
    }
}
