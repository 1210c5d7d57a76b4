//! Five nodes with synchronous storage, on a network that can isolate some of them.

use quorate_raft::*;

pub(crate) fn ids(numbers: impl IntoIterator<Item = usize>) -> Vec<NodeId> {
    numbers.into_iter().map(|n| NodeId(n as u64)).collect()
}

pub(crate) fn voters(numbers: impl IntoIterator<Item = usize>) -> Membership {
    Membership::new(ids(numbers))
}

/// The concatenation of all commands.
#[derive(Clone, Default)]
pub(crate) struct Text(pub Vec<u8>);

impl StateMachine for Text {
    type Response = ();

    fn apply(&mut self, command: &[u8]) {
        self.0.extend(command);
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn restore(&mut self, snapshot: &[u8]) {
        self.0 = snapshot.to_vec();
    }
}

pub(crate) struct Cluster {
    pub nodes: Vec<Raft>,
    pub disks: Vec<MemoryStorage>,
    pub appliers: Vec<Applier<Text>>,
    pub isolated: Vec<usize>,
    /// Every output so far, with its node.
    pub outputs: Vec<(usize, Output)>,
}

impl Cluster {
    /// Nodes 0 to 2 are the voters, and node 0 leads.
    pub(crate) fn new(configure: impl Fn(&mut Config)) -> Self {
        let disk = MemoryStorage::new(voters(0..3));
        let start = |id: NodeId| {
            let mut config = Config::new(id, id.0);
            configure(&mut config);
            Raft::new(config, disk.initial_state()).expect("the settings are valid")
        };
        let nodes = ids(0..5).into_iter().map(start).collect();
        let mut applier = Applier::new(Text::default(), &disk);
        applier.set_chunk_bytes(40);
        let (appliers, disks) = (vec![applier; 5], vec![disk; 5]);
        let mut cluster =
            Self { nodes, disks, appliers, isolated: Vec::new(), outputs: Vec::new() };
        assert!(cluster.nodes[0].campaign());
        (0..50).for_each(|turn| cluster.flush(turn % 5));
        assert_eq!(cluster.leader(), 0);
        cluster
    }

    pub(crate) fn node(&self, n: usize) -> &Node {
        self.nodes[n].node()
    }

    pub(crate) fn leader(&self) -> usize {
        let leads = |n: &usize| self.node(*n).is_leader() && !self.isolated.contains(n);
        (0..5).find(leads).expect("a leader")
    }

    pub(crate) fn checkpoint(&mut self, n: usize) {
        self.disks[n].save_snapshot(self.appliers[n].snapshot());
        self.nodes[n].checkpointed(self.appliers[n].last_applied().index);
    }

    pub(crate) fn restart(&mut self, n: usize) {
        self.nodes[n] = Raft::new(*self.node(n).config(), self.disks[n].initial_state())
            .expect("the settings are valid");
        self.appliers[n] = Applier::new(Text::default(), &self.disks[n]);
    }

    pub(crate) fn run(&mut self, ticks: u64) {
        for n in (0..ticks).flat_map(|_| 0..5) {
            self.nodes[n].tick(Ticks(1));
            self.flush(n);
        }
    }

    pub(crate) fn flush(&mut self, n: usize) {
        for output in self.nodes[n].flush() {
            self.outputs.push((n, output.clone()));
            self.perform(n, output);
        }
    }

    pub(crate) fn perform(&mut self, n: usize, output: Output) {
        let (raft, applier, disk) = (&mut self.nodes[n], &mut self.appliers[n], &mut self.disks[n]);
        match output {
            Output::Persist(write) => {
                disk.persist(&write);
                raft.persisted(write.number);
            }
            Output::Apply(entries) => entries.iter().for_each(|it| _ = applier.apply(raft, it)),
            Output::Snapshot(task) => {
                let Ok(()) = applier.perform(raft, task, |snapshot| {
                    disk.stage_snapshot(snapshot);
                    Ok::<_, std::convert::Infallible>(())
                });
            }
            Output::Send(envelope) => {
                let to = envelope.to.0 as usize;
                if self.isolated.contains(&n) == self.isolated.contains(&to) {
                    self.nodes[to].step(envelope);
                }
            }
        }
    }
}
