//! A counter replicated on three nodes, which survives the crash of its leader.
//!
//! The disks and the network are in memory. Run it with
//! `cargo run -p quorate-raft --example counter`.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use quorate_raft::{
    Config, Entry, Envelope, Membership, MemoryStorage, NodeId, Output, Payload, ProposeError,
    Raft, Ticks, Write,
};

struct Server {
    raft: Raft,
    /// Stable storage: the only field that survives a crash.
    disk: MemoryStorage,
    /// The state machine.
    counter: u64,
}

impl Server {
    fn start(id: NodeId, seed: u64, disk: MemoryStorage) -> Self {
        Self {
            raft: Raft::new(Config::new(id, seed), disk.initial_state())
                .expect("the defaults are valid"),
            disk,
            counter: 0,
        }
    }

    /// One turn of the driver loop.
    fn tick(&mut self, network: &mut Vec<Envelope>) {
        self.raft.tick(Ticks(1));
        for output in self.raft.flush() {
            match output {
                Output::Persist(write) => self.persist(&write),
                Output::Send(envelope) => network.push(envelope),
                Output::Apply(entries) => entries.into_iter().for_each(|entry| self.apply(entry)),
                other => unreachable!("the log is never compacted: {other:?}"),
            }
        }
    }

    fn persist(&mut self, write: &Write) {
        self.disk.persist(write);
        self.raft.persisted(write.number); // With a real disk, fsync first.
    }

    fn apply(&mut self, entry: Entry) {
        if let Payload::Command(mut command) = entry.payload {
            self.counter += command.get_u64();
        }
        self.raft.applied(entry.id.index);
    }
}

/// The servers that are running.
type Cluster = BTreeMap<NodeId, Server>;

/// Simulates five seconds. Messages to a crashed server are lost.
fn run(cluster: &mut Cluster) {
    let mut network = Vec::new();
    for _ in 0..Ticks::from_millis(5000).0 {
        cluster.values_mut().for_each(|server| server.tick(&mut network));
        for envelope in network.drain(..) {
            if let Some(server) = cluster.get_mut(&envelope.to) {
                server.raft.step(envelope);
            }
        }
    }
}

/// Proposes an increment on the leader and returns the leader's ID.
fn add(cluster: &mut Cluster, amount: u64) -> Result<NodeId, ProposeError> {
    let leader = cluster.iter_mut().find(|(_, server)| server.raft.node().is_leader());
    let (id, server) = leader.ok_or(ProposeError::NotLeader(None))?;
    let entry = server.raft.propose(Bytes::copy_from_slice(&amount.to_be_bytes()))?;
    println!("node {id} leads term {} and proposes +{amount} at index {}", entry.term, entry.index);
    Ok(*id)
}

fn main() -> Result<(), ProposeError> {
    let ids = [1, 2, 3].map(NodeId);
    let empty = MemoryStorage::new(Membership::new(ids));
    let mut cluster = Cluster::from(ids.map(|id| (id, Server::start(id, id.0, empty.clone()))));
    run(&mut cluster);
    let leader = add(&mut cluster, 40)?;
    run(&mut cluster);

    println!("node {leader} crashes");
    let disk = cluster.remove(&leader).expect("the leader is running").disk;
    run(&mut cluster);
    add(&mut cluster, 2)?;
    run(&mut cluster);

    println!("node {leader} restarts");
    cluster.insert(leader, Server::start(leader, 4, disk));
    run(&mut cluster);

    for (id, server) in &cluster {
        println!("node {id}: counter = {}", server.counter);
        assert_eq!(server.counter, 42);
    }
    Ok(())
}
