//! The machines and the network between them, one tick at a time.
//!
//! Messages travel only between processes that have completed a handshake (`connections.rs`).

use std::collections::BTreeMap;
use std::{fmt, mem};

use bytes::Bytes;
use quorate_core::link::ConnectionId;
use quorate_core::member::{DirectoryState, Input};
use quorate_core::startup::{
    self, AdmissionState, JoinReply, PeerReport, RunningCluster, Separation,
};
use quorate_core::types::{NodeId, Ticks};
use quorate_core::wal::Identity;

use super::connections;
use super::machine::{Machine, Process, Role};
use super::member::Member;
use super::plan::{MACHINES, StartupPlan};
use crate::base::time::SECOND;
use crate::base::time::{Micros, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::env::data_directory::DataDirectory;
use crate::run::Narrator;

/// When the kernel closes a silent connection. That is later than the 3 s after which heartbeats
/// and probes time out, so that both timeouts are exercised.
const MAX_SILENCE: Micros = 400 * TICK;

pub(super) type Check = Result<(), Violation>;

pub(super) struct Cluster {
    /// The machines that have peer URLs, followed by one for a running copy of each.
    pub machines: Vec<Machine>,
    /// The keys whose puts current members have acknowledged.
    pub acknowledged: Vec<Bytes>,
    /// The processes that lost power without closing their connections, and when.
    pub silent: BTreeMap<u64, Micros>,
    /// The machine whose peer URL leads to its copy.
    pub redirected: Option<usize>,
    /// Two machines between which new connections hang.
    pub stalled: Option<[usize; 2]>,
    /// The number of connections so far.
    pub accepted: u64,
    pub now: Micros,
    reader: Option<Narrator>,
}

impl Cluster {
    pub(crate) fn new(plan: &StartupPlan, reader: Option<Narrator>) -> Self {
        Self {
            machines: (0..2 * MACHINES).map(|index| Machine::new(index, plan.seed)).collect(),
            acknowledged: Vec::new(),
            silent: BTreeMap::new(),
            redirected: None,
            stalled: None,
            accepted: 0,
            now: 0,
            reader,
        }
    }

    pub(crate) fn log(&mut self, line: fmt::Arguments<'_>) {
        narrate(&mut self.reader, self.now, line);
    }

    pub(crate) fn pass(&mut self, ticks: u64) -> Check {
        for _ in 0..ticks {
            self.now += TICK;
            self.silent.retain(|_, since| self.now < *since + MAX_SILENCE);
            for at in 0..self.machines.len() {
                self.continue_startup(at);
                self.check_separation(at);
                self.follow_voters(at);
                self.send_join_requests(at);
                connections::tick(self, at);
                self.run_member(at);
                self.check(at)?;
            }
        }
        Ok(())
    }

    /// Whether the process at `from` has dialed the one at `to`, and the connection still works.
    pub(crate) fn has_dialed(&self, from: usize, to: usize) -> bool {
        let both = self.machines[from].member().zip(self.reachable(from, to));
        both.is_some_and(|(from, to)| {
            let mut open = from.connections.iter();
            open.any(|((_, id), it)| matches!(id, ConnectionId::Dialled(_)) && it.boot == to.boot)
        })
    }

    /// Cuts the power of a member and restarts it. Its peers see no connection close.
    pub(crate) fn power_cut(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        self.silent.extend(machine.member().map(|member| (member.boot, self.now)));
        machine.lose_power();
        machine.start(Role::Member);
    }

    pub(crate) fn reachable(&self, from: usize, to: usize) -> Option<&Member> {
        self.machines[to].member().filter(|_| self.has_route(from, to))
    }

    fn has_route(&self, from: usize, to: usize) -> bool {
        from != to && !self.machines[from].partitioned && !self.machines[to].partitioned
    }

    /// The machine that the process on `at` dials to reach `peer`, unless that dial hangs.
    pub(crate) fn address_of(&self, at: usize, peer: NodeId) -> Option<usize> {
        let to = self.machines[at].member()?.peers.get(&peer)?.machine;
        (self.stalled != Some([at, to]) && self.stalled != Some([to, at])).then_some(to)
    }

    pub(crate) fn pair(&mut self, from: usize, to: usize) -> Option<(&mut Member, &mut Member)> {
        self.reachable(from, to)?;
        let [from, to] = self.machines.get_disjoint_mut([from, to]).ok()?;
        from.member_mut().zip(to.member_mut())
    }

    /// The report that the process at `from` gets at the peer URL of machine `to`.
    fn report(&self, from: usize, to: usize) -> Option<PeerReport> {
        if matches!(self.machines[to].process, Process::Starting(_)) && self.has_route(from, to) {
            return self.machines[to].own_report.clone();
        }
        let peer = self.reachable(from, to)?;
        PeerReport::of(&peer.admission, &peer.consensus.view())
    }

    fn continue_startup(&mut self, at: usize) {
        if !matches!(self.machines[at].process, Process::Starting(_)) {
            return;
        }
        let peers = self.machines[at].flags.initial.iter().filter_map(|to| self.reachable(at, *to));
        let reports: Vec<RunningCluster> =
            peers.filter_map(|it| RunningCluster::of(it.identity.cluster, &it.store)).collect();
        let running = (0..MACHINES).filter_map(|to| Some((to, self.report(at, to)?))).collect();
        self.machines[at].continue_startup(&reports, &running, &mut |line| {
            narrate(&mut self.reader, self.now, format_args!("n{} {line}", at + 1));
        });
    }

    /// A member that is alone asks the other peers in its `--initial-cluster`.
    fn check_separation(&mut self, at: usize) {
        let machine = &self.machines[at];
        let Some(member) = machine.member() else { return };
        let Some(check) = member.separation else { return };
        let listed = machine.flags.initial.iter().filter(|to| **to != machine.index);
        let mut reports = listed.filter_map(|to| self.report(at, *to));
        let separate =
            reports.find(|it| check.evaluate(it, &member.store) == Some(Separation::Exit));
        let Some((report, member)) = separate.zip(self.machines[at].member_mut()) else { return };
        member.admission.on_separation(report.identity);
        self.persist(at);
        self.machines[at].process = Process::Exited("it lists a separate cluster");
        self.log(format_args!("n{} exits: it lists a separate cluster", at + 1));
    }

    /// As in the server, an added member requests the voters once a second until it has joined.
    fn follow_voters(&mut self, at: usize) -> Option<()> {
        let member = self.machines[at].member().filter(|it| it.polls_voters())?;
        let peers = member.peers.values().filter_map(|peer| self.reachable(at, peer.machine));
        let mut reports = peers.filter_map(|it| RunningCluster::of(it.identity.cluster, &it.store));
        let voters = reports.find(|it| it.id == member.identity.cluster)?.voters;
        self.machines[at].member_mut()?.admission.step(startup::Input::Voters(voters));
        Some(())
    }

    fn send_join_requests(&mut self, at: usize) {
        let Some(member) = self.machines[at].member_mut() else { return };
        for peer in member.admission.step(startup::Input::Tick(Ticks(1))) {
            let input = match self.join_request(at, peer) {
                Some(reply) => startup::Input::Answered(peer, reply),
                None => startup::Input::Unreached(peer),
            };
            self.machines[at].member_mut().map(|member| member.admission.step(input));
        }
        self.persist(at);
    }

    fn join_request(&mut self, at: usize, peer: NodeId) -> Option<JoinReply> {
        let to = self.address_of(at, peer)?;
        let (ours, theirs) = self.pair(at, to)?;
        if theirs.identity != (Identity { member: peer, ..ours.identity }) {
            return None;
        }
        let (from, term) = (ours.admission.introduce(), theirs.consensus.view().term);
        theirs.admission.screen_join_request(&from, &theirs.store, &mut theirs.processes).ok()?;
        let reply = theirs.admission.on_join_request(&from, &theirs.store, term);
        let is_valid = matches!(reply, JoinReply::Refused(_))
            || ours.admission.on_join_response(&theirs.admission.introduce()).is_ok();
        self.persist(to);
        is_valid.then_some(reply)
    }

    /// Writes the identity file, and stops a process that was rejected.
    pub(crate) fn persist(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        let Process::Running(member) = &mut machine.process else { return };
        member.admission.take_writes().iter().for_each(|op| machine.data.identity.execute(op));
        let AdmissionState::Rejected(rejection) = member.admission.state() else { return };
        if member.admission.is_disposable() {
            machine.data = DataDirectory::default();
        }
        machine.process = Process::Rejected(rejection);
        self.log(format_args!("n{} is rejected: {}", at + 1, rejection.reason.name()));
    }

    fn run_member(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        let Process::Running(member) = &mut machine.process else { return };
        member.tick(&mut machine.data);
        if member.directory == DirectoryState::Lost {
            machine.process = Process::Exited("its directory is lost");
            return self.log(format_args!("n{} exits: its directory is lost", at + 1));
        }
        let (own, state_messages) = (member.identity.member, mem::take(&mut member.state_outbox));
        for envelope in mem::take(&mut member.outbox) {
            let to = connections::route(self, at, envelope.to);
            if let Some(member) = to.and_then(|to| self.machines[to].member_mut()) {
                member.inbox.push(Input::Receive(envelope));
            }
        }
        for (peer, message) in state_messages {
            let to = connections::route(self, at, peer);
            if let Some(member) = to.and_then(|to| self.machines[to].member_mut()) {
                member.state_check.receive(own, message);
            }
        }
        self.persist(at);
    }

    fn check(&mut self, at: usize) -> Check {
        let (machine, n) = (&mut self.machines[at], at + 1);
        let keys =
            machine.member_mut().map(|it| mem::take(&mut it.acknowledged)).unwrap_or_default();
        match (machine.role, &machine.process) {
            // Both errors advise a restart with an empty directory.
            (Role::Member, Process::Rejected(_) | Process::Failed(_)) if machine.got_former_id => {
                (machine.data, machine.got_former_id) = (DataDirectory::default(), false);
                machine.start(Role::Member);
                self.log(format_args!("n{n} got a removed member's ID, and restarts empty"));
                Ok(())
            }
            (
                Role::Member,
                process @ (Process::Rejected(_) | Process::Failed(_) | Process::Exited(_)),
            ) => {
                let what = format!(
                    "a member with its current data directory must start: n{n} {process}; \
                     expected it to serve"
                );
                Violation::of(Invariant::MemberMustStart, what)
            }
            (Role::Member, _) => {
                self.acknowledged.extend(keys);
                Ok(())
            }
            (Role::Stale, _) if !keys.is_empty() => {
                let what = format!(
                    "split brain: a stale member must not serve, but n{n} acknowledged {} of its \
                     puts; expected none",
                    keys.len()
                );
                Violation::of(Invariant::ElectionSafety, what)
            }
            (Role::Stale | Role::Outsider, _) => Ok(()),
        }
    }
}

fn narrate(reader: &mut Option<Narrator>, now: Micros, line: fmt::Arguments<'_>) {
    if let Some(reader) = reader {
        reader(&format!("{:>4}.{:06} {line}", now / SECOND, now % SECOND));
    }
}
