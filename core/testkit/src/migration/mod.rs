//! A rolling migration from a running etcd, with crashes, partitions, lost and delayed messages,
//! membership changes, and an operator who sometimes lifts a fence.
//!
//! All members must choose the same log. It must contain every entry that etcd ever commits, and a
//! majority of its voters must hold its data. Once the faults stop, every member must decide.

mod etcd;

use std::collections::BTreeSet;

use quorate_core::migration::{Agreement, EXCHANGE_INTERVAL, Log, Stage, Status, Step};
use quorate_core::random::Random;
use quorate_core::types::ClusterId;

use self::etcd::{Etcd, id};

/// The machine of one member. Without a fence, it runs etcd.
#[derive(Default)]
struct Machine {
    /// The durable status.
    fence: Option<Status>,
    /// The owners of the logs whose converted data is on its disk.
    files: BTreeSet<u64>,
    process: Option<Agreement>,
}

struct World {
    random: Random,
    etcd: Etcd,
    machines: Vec<Machine>,
    /// The links that are down, each in one direction.
    partitions: BTreeSet<(usize, usize)>,
    /// Statuses in flight, with their recipients.
    network: Vec<(usize, Status)>,
    is_faulty: bool,
    chosen: Option<Log>,
}

/// Runs one migration. Returns the highest round of a ballot.
pub fn world(seed: u64) -> u64 {
    let mut random = Random::new(seed);
    let (voters, learners) = ([1, 3, 3, 3, 5][random.below(5) as usize], random.below(3) as usize);
    narrate!("etcd has {voters} voters and {learners} learners");
    let mut world = World {
        random,
        etcd: Etcd::new(voters, learners),
        machines: (0..voters + learners).map(|_| Machine::default()).collect(),
        partitions: BTreeSet::new(),
        network: Vec::new(),
        is_faulty: true,
        chosen: None,
    };
    let (before, during) = (world.random.below(80), world.random.below(1200));
    for step in 0..before + during {
        world.disturb(step >= before);
        world.check();
    }
    world.finish();
    world.machines.iter().flat_map(|it| &it.fence).map(|it| it.promised.round).max().unwrap()
}

impl World {
    fn pick(&mut self, count: usize) -> usize {
        self.random.below(count as u64) as usize
    }

    fn disturb(&mut self, is_migrating: bool) {
        let (node, other) = (self.pick(self.machines.len()), self.pick(self.machines.len()));
        let runs_etcd = self.machines[node].fence.is_none();
        match self.pick(40) {
            0..3 if self.partitions.remove(&(node, other)) => {}
            0..2 => {
                narrate!("the link from {} to {} fails", id(node), id(other));
                self.partitions.insert((node, other));
            }
            3..9 if is_migrating && !runs_etcd && self.machines[node].process.is_none() => {
                self.start(node);
            }
            3 if is_migrating && runs_etcd => self.start(node),
            3 if !runs_etcd => self.crash(node),
            4 if !runs_etcd && other == 0 => self.lift_fence(node),
            _ if runs_etcd => {
                let is_peer = |peer: &usize| {
                    let is_linked = self.reaches(node, *peer) && self.reaches(*peer, node);
                    *peer != node && self.machines[*peer].fence.is_none() && is_linked
                };
                let mut peers: Vec<usize> = (0..self.machines.len()).filter(is_peer).collect();
                peers.retain(|_| self.random.below(4) > 0);
                self.etcd.step(node, &peers, &mut self.random);
            }
            5..12 => (0..self.pick(12)).for_each(|_| self.tick(node)),
            12..30 if !self.network.is_empty() => {
                // Most deliveries are recent ones, and a status may arrive twice.
                let window = [4, self.network.len()][usize::from(self.pick(4) == 0)];
                let at = self.network.len() - 1 - self.pick(window.min(self.network.len()));
                let (to, status) = self.network[at].clone();
                self.deliver(to, status);
                self.step(to);
            }
            _ => {
                self.step(node);
                self.send(node);
            }
        }
    }

    /// Replaces all members and heals the network.
    fn finish(&mut self) {
        narrate!("the faults stop");
        self.is_faulty = false;
        self.partitions.clear();
        let nodes = 0..self.machines.len();
        for _ in 0..200 {
            self.network.clear();
            for node in nodes.clone() {
                if self.machines[node].process.is_none() {
                    self.start(node);
                }
                self.tick(node);
                self.step(node);
                self.send(node);
            }
            std::mem::take(&mut self.network).into_iter().for_each(|(to, it)| self.deliver(to, it));
            self.check();
            if self.machines.iter().flat_map(|it| &it.fence).all(|it| it.decision().is_some()) {
                return;
            }
        }
        panic!("the migration does not finish");
    }

    fn start(&mut self, node: usize) {
        narrate!("{} starts as Quorate", id(node));
        self.etcd.stop(node);
        let machine = &mut self.machines[node];
        let fenced = || Status::fenced(ClusterId(7), self.etcd.describe(node));
        machine.process = Some(Agreement::new(machine.fence.get_or_insert_with(fenced).clone()));
        machine.files.insert(id(node));
    }

    fn crash(&mut self, node: usize) {
        narrate!("{} crashes", id(node));
        self.machines[node].process = None;
    }

    fn lift_fence(&mut self, node: usize) {
        if self.machines[node].fence.as_ref().is_some_and(|it| it.stage() == Stage::Fenced) {
            narrate!("{} returns to etcd", id(node));
            self.machines[node] = Machine::default();
        }
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        !self.partitions.contains(&(from, to))
    }

    fn tick(&mut self, node: usize) {
        self.machines[node].process.iter_mut().for_each(|it| it.tick(EXCHANGE_INTERVAL));
    }

    fn send(&mut self, node: usize) {
        let Some(process) = &self.machines[node].process else { return };
        for peer in process.peers().into_keys().map(|peer| peer.0 as usize - 1) {
            if self.reaches(node, peer) {
                self.network.push((peer, process.status().clone()));
            }
        }
    }

    fn deliver(&mut self, to: usize, status: Status) {
        if let Some(process) = &mut self.machines[to].process {
            process.receive(status);
        }
    }

    fn step(&mut self, node: usize) {
        let Some(step) = self.machines[node].process.as_ref().map(Agreement::step) else { return };
        match step {
            Step::Persist(status) => {
                let Status { promised, accepted, choice, .. } = &*status;
                let (stage, choice) = (status.stage(), choice.as_ref().map(|log| log.owner));
                narrate!("{}: {stage:?}, {promised:?}, accepted {choice:?} {accepted:?}", id(node));
                let machine = &mut self.machines[node];
                machine.fence = Some(*status.clone());
                machine.process.as_mut().unwrap().persisted(*status);
                // A decision that no peer hears is what later ballots must rediscover.
                if stage == Stage::Decided && self.is_faulty && self.pick(4) > 0 {
                    self.crash(node);
                    self.partitions.extend((0..self.machines.len()).map(|peer| (node, peer)));
                }
                self.send(node);
            }
            Step::Fetch(log, holders) => {
                assert!(!holders.is_empty(), "no member to download from");
                let holder = holders[self.pick(holders.len())].0 as usize - 1;
                assert!(self.machines[holder].files.contains(&log.owner), "the data is gone");
                if self.machines[holder].process.is_some() && self.reaches(node, holder) {
                    narrate!("{} downloads the data of {}", id(node), log.owner);
                    self.machines[node].files.insert(log.owner);
                    self.machines[node].process.as_mut().unwrap().fetched(&log);
                }
            }
            Step::Wait | Step::Decided(_) => {}
        }
    }

    fn check(&mut self) {
        for log in self.machines.iter().flat_map(|it| &it.fence).filter_map(Status::decision) {
            assert_eq!(self.chosen.get_or_insert_with(|| log.clone()), log, "two logs are chosen");
        }
        let Some(chosen) = &self.chosen else { return };
        let owner = chosen.owner as usize - 1;
        assert_eq!(self.etcd.describe(owner), *chosen, "etcd ran on the chosen log again");
        let log = &self.etcd.nodes[owner].log;
        assert!(log.starts_with(&self.etcd.committed), "a committed entry is lost");
        let voters = &chosen.configurations.last().unwrap().ids;
        let holds =
            |voter: &&u64| self.machines[**voter as usize - 1].files.contains(&chosen.owner);
        assert!(2 * voters.iter().filter(holds).count() > voters.len(), "no quorum holds the data");
    }
}
