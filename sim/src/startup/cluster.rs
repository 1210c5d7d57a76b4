//! The machines and the network between them, one tick at a time.
//!
//! A member dials only the peers that it lists, at the times that the core's `Link` chooses.
//! Messages travel only between processes that have completed a handshake.

use std::{fmt, mem};

use bytes::Bytes;
use quorate_core::link::{self, ConnectionId, PROTOCOLS};
use quorate_core::member::Input;
use quorate_core::startup::{
    self, AdmissionState, Evidence, HandshakeError, JoinReply, RunningCluster,
};
use quorate_core::types::{NodeId, Ticks};
use quorate_core::wal::Identity;

use super::machine::{Machine, Process, Role};
use super::member::Member;
use super::plan::{MACHINES, StartupPlan};
use crate::clock::{Micros, TICK};
use crate::data_directory::DataDirectory;
use crate::trace::{Reader, Trace};
use crate::verdict::{Invariant, Violation};

pub(super) type Check = Result<(), Violation>;

pub(super) struct Cluster {
    pub machines: Vec<Machine>,
    /// The keys whose puts current members have acknowledged.
    pub acknowledged: Vec<Bytes>,
    now: Micros,
    pub old_handshake: bool,
    trace: Trace,
}

impl Cluster {
    pub fn new(plan: &StartupPlan, reader: Option<Reader>) -> Self {
        Self {
            machines: (0..MACHINES).map(|index| Machine::new(index, plan.seed)).collect(),
            acknowledged: Vec::new(),
            now: 0,
            old_handshake: plan.old_handshake,
            trace: Trace::new(reader),
        }
    }

    pub fn log(&mut self, line: fmt::Arguments<'_>) {
        self.trace.event(self.now, line);
    }

    pub fn pass(&mut self, ticks: u64) -> Check {
        for _ in 0..ticks {
            self.now += TICK;
            for at in 0..MACHINES {
                self.continue_startup(at);
                self.ask_to_join(at);
                self.dial_peers(at);
                self.run_member(at);
                self.check(at)?;
            }
        }
        Ok(())
    }

    /// Whether the process at `from` has dialed the one at `to`, and the connection still works.
    pub fn has_dialed(&self, from: usize, to: usize) -> bool {
        let both = self.machines[from].member().zip(self.reachable(from, to));
        both.is_some_and(|(from, to)| {
            let connection = from.peers.get(&to.identity.member).and_then(|peer| peer.connection);
            connection.is_some_and(|(_, boot)| boot == to.boot)
        })
    }

    fn reachable(&self, from: usize, to: usize) -> Option<&Member> {
        let is_open =
            from != to && !self.machines[from].partitioned && !self.machines[to].partitioned;
        self.machines[to].member().filter(|_| is_open)
    }

    fn pair(&mut self, from: usize, to: usize) -> Option<(&mut Member, &mut Member)> {
        self.reachable(from, to)?;
        let [from, to] = self.machines.get_disjoint_mut([from, to]).ok()?;
        from.member_mut().zip(to.member_mut())
    }

    fn continue_startup(&mut self, at: usize) {
        if !matches!(self.machines[at].process, Process::Starting(_)) {
            return;
        }
        let peers = self.machines[at].flags.initial.iter().filter_map(|to| self.reachable(at, *to));
        let reports: Vec<RunningCluster> =
            peers.filter_map(|it| RunningCluster::of(it.identity.cluster, &it.store)).collect();
        self.machines[at].continue_startup(&reports, &mut |line| {
            self.trace.event(self.now, format_args!("n{} {line}", at + 1));
        });
    }

    fn ask_to_join(&mut self, at: usize) {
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
        let to = self.machines[at].member()?.peers.get(&peer)?.machine;
        let (ours, theirs) = self.pair(at, to)?;
        if theirs.identity != (Identity { member: peer, ..ours.identity }) {
            return None;
        }
        let (from, term) = (ours.admission.introduce(), theirs.consensus.view().term);
        let reply = theirs.admission.on_join_request(&from, &theirs.store, term);
        let is_valid = matches!(reply, JoinReply::Refused(_))
            || ours.admission.on_join_response(&theirs.admission.introduce()).is_ok();
        self.persist(to);
        is_valid.then_some(reply)
    }

    fn dial_peers(&mut self, at: usize) {
        let joined = self.machines[at].member().filter(|it| it.admission.roster().has_joined());
        let Some(member) = joined else { return };
        let peers: Vec<_> =
            member.peers.iter().map(|(id, it)| (*id, it.machine, it.connection)).collect();
        for (peer, to, connection) in peers {
            if let Some((attempt, boot)) = connection
                && self.reachable(at, to).is_none_or(|theirs| theirs.boot != boot)
            {
                let broken = link::Input::Broken(ConnectionId::Dialled(attempt), String::new());
                self.step_link(at, peer, broken, None);
                continue;
            }
            for output in self.step_link(at, peer, link::Input::Tick(Ticks(1)), connection) {
                let link::Output::Dial { attempt, .. } = output else { continue };
                let boot = self.handshake(at, peer, to);
                // The first protocol needs no heartbeats. The cluster simulation covers those.
                let input = match boot {
                    Some(_) => link::Input::Dialled(attempt, *PROTOCOLS.start()),
                    None => link::Input::Failed(attempt, String::new()),
                };
                self.step_link(at, peer, input, boot.map(|boot| (attempt, boot)));
            }
        }
    }

    fn step_link(
        &mut self,
        at: usize,
        peer: NodeId,
        input: link::Input,
        connection: Option<(u64, u64)>,
    ) -> Vec<link::Output> {
        let mut out = Vec::new();
        if let Some(peer) = self.machines[at].member_mut().and_then(|it| it.peers.get_mut(&peer)) {
            peer.connection = connection;
            peer.link.step(input, &mut out);
        }
        out
    }

    /// Returns the process that accepted the connection.
    fn handshake(&mut self, at: usize, peer: NodeId, to: usize) -> Option<u64> {
        let is_old = self.old_handshake;
        let hello = |member: &Member, peer| {
            let mut hello = member.admission.hello(peer, &member.store);
            if is_old {
                hello.evidence = Evidence::default();
            }
            hello
        };
        let (ours, theirs) = self.pair(at, to)?;
        let (request, boot) = (hello(ours, peer), theirs.boot);
        let mut outcome = theirs.admission.on_hello(&request, &theirs.store);
        if let (true, Err(HandshakeError::PeerStale(reason))) = (is_old, outcome) {
            ours.admission.on_refusal(peer, reason);
        } else if request.to == theirs.identity {
            let response = hello(theirs, ours.identity.member);
            outcome = ours.admission.on_hello(&response, &ours.store).and(outcome);
        }
        self.log(format_args!("n{} dials n{}: {outcome:?}", at + 1, to + 1));
        self.persist(to);
        self.persist(at);
        outcome.ok().map(|()| boot)
    }

    /// Writes the identity file, and ends a process that was rejected.
    fn persist(&mut self, at: usize) {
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
        for envelope in mem::take(&mut member.outbox) {
            let is_recipient = |to: &usize| {
                self.machines[*to].member().is_some_and(|it| it.identity.member == envelope.to)
                    && (self.has_dialed(at, *to) || self.has_dialed(*to, at))
            };
            let to = (0..MACHINES).find(is_recipient);
            if let Some(member) = to.and_then(|to| self.machines[to].member_mut()) {
                member.inbox.push(Input::Receive(envelope));
            }
        }
    }

    fn check(&mut self, at: usize) -> Check {
        let (machine, n) = (&mut self.machines[at], at + 1);
        let keys =
            machine.member_mut().map(|it| mem::take(&mut it.acknowledged)).unwrap_or_default();
        match (machine.role, &machine.process) {
            (Role::Member, Process::Rejected(rejection)) => {
                let what = format!("n{n} has the latest data but exits: {rejection:?}");
                Violation::of(Invariant::MemberMustStart, what)
            }
            (Role::Member, Process::Failed(error)) => {
                Violation::of(Invariant::MemberMustStart, format!("n{n} does not start: {error}"))
            }
            (Role::Member, _) => {
                self.acknowledged.extend(keys);
                Ok(())
            }
            (Role::Stale, _) if !keys.is_empty() => {
                let what = format!("split brain: n{n} is stale, and acknowledges a write");
                Violation::of(Invariant::ElectionSafety, what)
            }
            (Role::Stale | Role::Outsider, _) => Ok(()),
        }
    }
}
