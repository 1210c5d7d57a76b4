//! A rolling migration from a running etcd, with crashes, partitions, lost and delayed messages and
//! membership changes. Conversions fail, and the operator returns members to etcd, leaves copies
//! running at other addresses, starts members on outdated files, and restores only some of them.
//!
//! `checks.rs` has the invariants, and `process.rs` checks each decision. Once the faults stop,
//! every member must decide, unless a restore has left it behind or its peer URLs are outdated.

mod checks;
mod etcd;
mod machine;
mod paxos;
mod process;
mod strays;

use std::collections::BTreeSet;

use quorate_core::migration::{Action, EXCHANGE_INTERVAL, Stage, Status};
use quorate_core::random::Random;
use quorate_core::types::LogId;

use self::checks::Checker;
use self::etcd::{Etcd, Node, id};
use self::machine::{Files, Machine};
use self::paxos::describe;
use self::process::Process;
use crate::narration::NEW_RUN;

const MAX_COPIES: usize = 2;

/// A bug injected into the driver, to show that the checks can fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mistake {
    /// It ignores which side dialed, and so trusts the status in a request.
    CountsRequests,
    /// It participates before any peer has dialed it.
    AssumesDialed,
    /// It does not read the commit and consistent indexes.
    IgnoresCommitted,
}

#[derive(Clone)]
enum Message {
    Request(Option<Status>),
    Response(Option<Status>),
    Handshake,
}

struct World {
    random: Random,
    mistake: Option<Mistake>,
    etcd: Etcd,
    /// An earlier state of each member's files.
    outdated: Vec<Node>,
    /// Whether members may start on outdated files that look intact. That can lose writes.
    rolls_back: bool,
    /// The members, at the addresses in the membership, and then the copies.
    machines: Vec<Machine>,
    /// The links that are down, each in one direction.
    partitions: BTreeSet<(usize, usize)>,
    /// Messages in flight, with their senders and recipients.
    network: Vec<(usize, usize, Message)>,
    is_faulty: bool,
    checker: Checker,
}

/// Runs one migration. Returns the highest round of a ballot.
pub fn world(seed: u64) -> u64 {
    world_with(seed, None)
}

/// Runs one migration, optionally with a bug in the driver.
pub fn world_with(seed: u64, mistake: Option<Mistake>) -> u64 {
    let mut random = Random::new(seed);
    strays::run(&mut random);
    let (voters, learners) = ([1, 3, 3, 3, 5][random.below(5) as usize], random.below(3) as usize);
    let kind = random.below(8);
    let (rolls_back, restores) = (kind == 0, kind == 1);
    // Members that are rolled back to different configurations can form disjoint quorums.
    let changes_members = !rolls_back && !restores;
    let members = if changes_members && random.below(2) == 0 { voters } else { voters + learners };
    narrate!("{NEW_RUN}etcd has {voters} voters and {} learners", members - voters);
    let etcd = Etcd::new(voters, members, voters + learners, changes_members);
    let mut world = World {
        random,
        mistake,
        outdated: etcd.nodes.clone(),
        rolls_back,
        etcd,
        machines: (0..voters + learners).map(Machine::new).collect(),
        partitions: BTreeSet::new(),
        network: Vec::new(),
        is_faulty: true,
        checker: Checker::default(),
    };
    let (before, during) = (world.random.below(80), world.random.below(2000));
    for step in 0..before + during {
        if restores && step == before {
            world.restore();
        }
        world.disturb(step >= before);
        world.checker.check(&world.etcd, &world.machines);
    }
    world.finish();
    world.machines.iter().flat_map(|it| &it.fence).map(|it| it.promised.round).max().unwrap()
}

impl World {
    fn pick(&mut self, count: usize) -> usize {
        self.random.below(count as u64) as usize
    }

    fn members(&self) -> usize {
        self.etcd.nodes.len()
    }

    fn runs_etcd(&self, node: usize) -> bool {
        self.machines[node].runs_etcd() && !self.etcd.is_restored(node)
    }

    fn restore(&mut self) {
        let nodes: Vec<usize> = (0..self.members()).filter(|_| self.pick(2) == 0).collect();
        self.etcd.restore(&nodes);
        self.outdated.clone_from(&self.etcd.nodes);
    }

    fn disturb(&mut self, is_migrating: bool) {
        let (node, other) = (self.pick(self.machines.len()), self.pick(self.members()));
        let is_member = node < self.members();
        if is_member && !self.etcd.has_joined(node) {
            return;
        }
        let runs_etcd = is_member && self.runs_etcd(node);
        match self.pick(40) {
            0..3 if self.partitions.remove(&(node, other)) => {}
            0 => {
                narrate!("the link from {} to {} fails", id(node), id(other));
                self.partitions.insert((node, other));
            }
            1 if is_member && other == 0 => self.copy(node),
            3..9 if is_migrating && !runs_etcd && self.machines[node].process.is_none() => {
                self.start(node);
            }
            3 if is_migrating && runs_etcd => self.start(node),
            3 if !runs_etcd => self.crash(node),
            4 if is_member && !runs_etcd && other == 0 => self.lift_fence(node),
            _ if runs_etcd => {
                let is_peer = |peer: &usize| {
                    let is_linked = self.reaches(node, *peer) && self.reaches(*peer, node);
                    *peer != node && self.runs_etcd(*peer) && is_linked
                };
                let mut peers: Vec<usize> = (0..self.members()).filter(is_peer).collect();
                peers.retain(|_| self.random.below(4) > 0);
                self.etcd.step(node, &peers, &mut self.random);
            }
            5..10 => (0..self.pick(12)).for_each(|_| self.tick(node)),
            10..32 if !self.network.is_empty() => {
                // Most deliveries are recent ones, and a message may arrive twice.
                let window = [4, self.network.len()][usize::from(self.pick(4) == 0)];
                let at = self.network.len() - 1 - self.pick(window.min(self.network.len()));
                let (from, to, message) = self.network[at].clone();
                self.deliver(from, to, message);
                self.step(to);
            }
            _ => {
                self.step(node);
                self.send(node);
            }
        }
    }

    /// Replaces all members and heals the network. The copies keep running.
    fn finish(&mut self) {
        narrate!("the faults stop");
        self.is_faulty = false;
        self.partitions.clear();
        self.network.clear();
        for _ in 0..200 {
            for node in 0..self.machines.len() {
                let machine = &self.machines[node];
                if machine.process.is_none() && self.etcd.has_joined(machine.member) {
                    self.start(node);
                }
                self.tick(node);
                self.step(node);
                self.send(node);
            }
            while let Some((from, to, message)) = self.network.pop() {
                self.deliver(from, to, message);
            }
            self.checker.check(&self.etcd, &self.machines);
            if self.unfinished().is_empty() {
                return;
            }
        }
        panic!(
            "members {:?} have not finished 40 s after the faults; expected none",
            self.unfinished()
        );
    }

    /// A restored minority waits indefinitely, and an old minority rejects the decision.
    fn unfinished(&self) -> Vec<u64> {
        let members = &self.machines[..self.members()];
        if self.checker.was_rolled_back && members.iter().any(|it| it.has_diverged) {
            return Vec::new();
        }
        let is_unfinished = |it: &&Machine| match self.etcd.is_left_behind(it.member) {
            true => !self.etcd.is_restored(it.member) && !it.has_diverged,
            false => {
                self.etcd.has_joined(it.member) && it.decision().is_none() && !self.is_stranded(it)
            }
        };
        members.iter().filter(is_unfinished).map(|it| id(it.member)).collect()
    }

    /// Whether a log is chosen, but the member has missed the move of every peer that knows it.
    /// It may trust only a peer that it dials, so the operator must replace it.
    fn is_stranded(&self, machine: &Machine) -> bool {
        let Some(files) = &machine.files else { return false };
        let mut listed = files.wal.describe(machine.member).members;
        listed.retain(|peer| self.machines[peer.id as usize - 1].decision().is_some());
        !listed.is_empty() && !listed.iter().any(|peer| self.etcd.is_reachable(peer))
    }

    /// The operator copies a member's directory, and either keeps it or runs it elsewhere.
    fn copy(&mut self, node: usize) {
        let files = self.etcd.nodes[node].clone();
        let may_run = self.machines.len() < self.members() + MAX_COPIES;
        if may_run && self.machines[node].decision().is_none() && self.pick(3) == 0 {
            narrate!("{} is a copy of {}", id(self.machines.len()), id(node));
            let mut copy = Machine { process: None, ..self.machines[node].clone() };
            copy.files.get_or_insert(Files { wal: files.clone(), database: files });
            self.machines.push(copy);
        } else {
            self.outdated[node] = files;
        }
    }

    fn start(&mut self, node: usize) {
        narrate!("{} starts as Quorate", id(node));
        if node < self.members() && !self.machines[node].has_offered() {
            self.etcd.stop(node);
            self.machines[node].files = Some(self.draw_files(node));
        }
        let machine = &mut self.machines[node];
        let committed = match self.mistake {
            Some(Mistake::IgnoresCommitted) => LogId::default(),
            _ => machine.files().database.committed(),
        };
        let status = machine.fence.clone().filter(|_| machine.has_offered());
        let mut process = Process::start(status.unwrap_or_else(|| machine.describe()), committed);
        if matches!(self.mistake, Some(Mistake::AssumesDialed | Mistake::CountsRequests)) {
            process.on_handshake();
        }
        machine.process = Some(process);
    }

    fn draw_files(&mut self, node: usize) -> Files {
        let (current, old) = (self.etcd.nodes[node].clone(), self.outdated[node].clone());
        if !self.is_faulty || self.pick(4) > 0 {
            Files { wal: current.clone(), database: current }
        } else if !old.log.starts_with(current.committed_entries()) && self.pick(3) > 0 {
            narrate!("its WAL is older than its database");
            Files { wal: old, database: current }
        } else if self.rolls_back {
            narrate!("its whole directory is outdated");
            self.checker.was_rolled_back = true;
            Files { wal: old.clone(), database: old }
        } else {
            Files { wal: current.clone(), database: current }
        }
    }

    fn crash(&mut self, node: usize) {
        narrate!("{} stops", id(node));
        self.machines[node].process = None;
    }

    fn lift_fence(&mut self, node: usize) {
        if !self.machines[node].has_offered() {
            narrate!("{} returns to etcd", id(node));
            self.machines[node] = Machine::new(node);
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
        let action = self.machines[node].decision().map(|_| process.step());
        let (message, peers) = match &action {
            Some(Action::Install(status)) => {
                (Message::Handshake, status.choice.iter().flat_map(|log| &log.members).collect())
            }
            _ => (Message::Request(process.status()), process.contacts()),
        };
        let own = id(self.machines[node].member);
        let peers = peers.into_iter().filter(|it| it.id != own && self.etcd.is_reachable(it));
        for peer in peers.map(|peer| peer.id as usize - 1).collect::<BTreeSet<_>>() {
            if self.reaches(node, peer) {
                self.network.push((node, peer, message.clone()));
            }
        }
    }

    fn deliver(&mut self, from: usize, to: usize, message: Message) {
        match (&mut self.machines[to].process, message) {
            (Some(process), Message::Request(theirs)) => {
                let theirs = theirs.unwrap_or_default();
                let dials = process.on_request(&theirs);
                if self.mistake == Some(Mistake::CountsRequests) {
                    process.on_response(theirs.log.owner, Some(theirs));
                }
                let response = Message::Response(process.status());
                if dials {
                    self.send(to);
                }
                self.network.push((to, from, response));
            }
            (None, Message::Request(_)) => self.network.push((to, from, Message::Response(None))),
            (Some(process), Message::Response(theirs)) => {
                process.on_response(id(from), theirs);
            }
            (Some(process), Message::Handshake) => process.on_handshake(),
            (None, Message::Response(_) | Message::Handshake) => {}
        }
    }

    fn step(&mut self, node: usize) {
        let Some(process) = &self.machines[node].process else { return };
        match process.step() {
            // Once a log is chosen, no member may depend on its conversion.
            Action::Convert
                if self.checker.has_chosen() || (self.is_faulty && self.pick(6) == 0) =>
            {
                narrate!("{} cannot convert its data", id(node));
                self.machines[node].process().blocked();
            }
            Action::Convert => {
                narrate!("{} converts its data", id(node));
                self.machines[node].convert();
            }
            Action::Persist(status) => self.persist(node, *status),
            Action::Fetch(log, holders) => {
                assert!(!holders.is_empty(), "a download has no source; expected one");
                let holder = holders[self.pick(holders.len())].0 as usize - 1;
                let holds = self.machines[holder].converted.contains(&log.owner);
                assert!(
                    holds || self.mistake.is_some(),
                    "member {} lacks the data of member {}; expected it to hold what it reports",
                    id(holder),
                    log.owner
                );
                if holds && self.machines[holder].process.is_some() && self.reaches(node, holder) {
                    narrate!("{} downloads the data of {}", id(node), log.owner);
                    self.machines[node].converted.insert(log.owner);
                    self.machines[node].process().fetched(&log);
                }
            }
            Action::GiveUp => self.crash(node),
            Action::Diverged(log) => {
                narrate!("{} rejects the log of {}", id(node), log.owner);
                self.machines[node].has_diverged = true;
                self.crash(node);
            }
            Action::Wait | Action::Install(_) => {}
        }
    }

    fn persist(&mut self, node: usize, status: Status) {
        narrate!("{}: {}", id(node), describe(&Action::Persist(Box::new(status.clone()))));
        let stage = status.stage();
        self.machines[node].fence = Some(status.clone());
        self.machines[node].process().persisted(status);
        // A decision that no peer hears is what later ballots must rediscover.
        if stage == Stage::Decided && self.is_faulty && self.pick(4) > 0 {
            self.crash(node);
            self.partitions.extend((0..self.members()).map(|peer| (peer, node)));
        }
        self.send(node);
    }
}
