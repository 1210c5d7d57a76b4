//! A word counter that stores its log and snapshots in files, replaces a node, and restarts.
//!
//! The files are in a temporary directory, and the network is a list of serialized messages. Run it
//! with `cargo run -p quorate-raft --features serde --example files`.

mod disk;

use std::collections::BTreeMap;
use std::path::Path;

use quorate_raft::{
    Applier, Config, Envelope, Membership, NodeId, Output, Raft, StateMachine, Ticks,
};

use crate::disk::Disk;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const BOOTSTRAP: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const ENTRIES_PER_SNAPSHOT: u64 = 5;

#[derive(Default)]
struct Words(BTreeMap<String, u64>);

impl StateMachine for Words {
    type Response = ();

    fn apply(&mut self, command: &[u8]) {
        *self.0.entry(String::from_utf8_lossy(command).into()).or_default() += 1;
    }

    fn snapshot(&self) -> Vec<u8> {
        serde_json::to_vec(&self.0).expect("the keys are strings")
    }

    fn restore(&mut self, snapshot: &[u8]) {
        self.0 = serde_json::from_slice(snapshot).expect("`snapshot` wrote it");
    }
}

struct Server {
    raft: Raft,
    applier: Applier<Words>,
    disk: Disk,
}

impl Server {
    fn start(directory: &Path, id: NodeId, seed: u64) -> Result<Self> {
        let disk = Disk::open(directory.join(format!("{id}.jsonl")), Membership::new(BOOTSTRAP))?;
        let mut config = Config::new(id, seed);
        config.limits.compaction_batch = 1; // Compact even this short log.
        let raft = Raft::new(config, disk.storage().initial_state())?;
        Ok(Self { raft, applier: Applier::new(Words::default(), disk.storage()), disk })
    }

    /// One turn of the driver loop. After an I/O error, the node must stop.
    fn tick(&mut self, network: &mut Vec<Vec<u8>>) -> Result {
        let Self { raft, applier, disk } = self;
        raft.tick(Ticks(1));
        for output in raft.flush() {
            match output {
                Output::Persist(write) => {
                    disk.persist(&write)?;
                    raft.persisted(write.number);
                }
                Output::Send(envelope) => network.push(serde_json::to_vec(&envelope)?),
                Output::Apply(entries) => {
                    for entry in &entries {
                        applier.apply(raft, entry);
                    }
                }
                Output::Snapshot(task) => applier.perform(raft, task, |snapshot| {
                    println!("snapshot {} arrives from the leader", snapshot.last);
                    disk.update(|storage| storage.stage_snapshot(snapshot))
                })?,
            }
        }
        let applied = applier.last_applied().index;
        let saved = disk.storage().snapshot().map_or(0, |snapshot| snapshot.last.index.0);
        if applied.0 >= saved + ENTRIES_PER_SNAPSHOT {
            disk.update(|storage| storage.save_snapshot(applier.snapshot()))?;
            raft.checkpointed(applied);
        }
        Ok(())
    }
}

/// The servers that are running.
type Cluster = BTreeMap<NodeId, Server>;

/// Simulates five seconds and returns the leader.
fn run(cluster: &mut Cluster) -> Result<&mut Raft> {
    let mut network = Vec::new();
    for _ in 0..Ticks::from_millis(5000).0 {
        cluster.values_mut().try_for_each(|server| server.tick(&mut network))?;
        for bytes in network.drain(..) {
            let envelope: Envelope = serde_json::from_slice(&bytes)?;
            if let Some(server) = cluster.get_mut(&envelope.to) {
                server.raft.step(envelope);
            }
        }
    }
    let mut nodes = cluster.values_mut().map(|server| &mut server.raft);
    Ok(nodes.find(|raft| raft.node().is_leader()).ok_or("there is no leader")?)
}

fn main() -> Result {
    let directory = tempfile::tempdir()?;
    let mut seed = 0; // A real server draws a random number at every start.
    let mut start = |id| {
        seed += 1;
        Server::start(directory.path(), id, seed)
    };
    let mut cluster = Cluster::new();
    for id in BOOTSTRAP {
        cluster.insert(id, start(id)?);
    }
    let leader = run(&mut cluster)?;
    for word in "to be or not to be".split(' ') {
        leader.propose(word.into())?;
    }

    let new = NodeId(4);
    println!("node {new} joins as a learner");
    cluster.insert(new, start(new)?);
    run(&mut cluster)?.change_membership(Membership::new(BOOTSTRAP).with_learners([new]))?;
    let leader = run(&mut cluster)?;
    assert!(leader.node().has_caught_up(new));

    let old = leader.node().id();
    println!("node {new} replaces the leader, node {old}");
    let voters = BOOTSTRAP.map(|id| if id == old { new } else { id });
    leader.change_membership(Membership::new(voters))?;
    run(&mut cluster)?;

    println!("all nodes stop");
    cluster.clear();
    for id in voters {
        let server = start(id)?;
        let storage = server.disk.storage();
        let snapshot = storage.snapshot().ok_or("there is no snapshot")?.last;
        let entries = storage.entries().len();
        println!("node {id} restarts from snapshot {snapshot} and {entries} entries");
        cluster.insert(id, server);
    }
    run(&mut cluster)?.propose("be".into())?;
    run(&mut cluster)?;
    for (id, Server { applier, .. }) in &cluster {
        println!("node {id}: {:?}", applier.machine().0);
        assert_eq!(applier.machine().0["be"], 3);
        assert_eq!(applier.membership(), &Membership::new(voters));
    }
    Ok(())
}
