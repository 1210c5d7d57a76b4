//! The nodes with their timers, disks and network. It performs one input at a time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use super::Stop;
use super::budget::Budget;
use super::checkers::Checkers;
use super::clients::Clients;
use super::faults::{Effect, Faults};
use super::host::{self, Host};
use super::network::Network;
use super::queue::{Event, Queue};
use super::step::{self, UnfinishedStep};
use crate::checks::logs::Step;
use crate::keyed_rng::KeyedRng;
use crate::plan::{Aim, FaultKind, Plan};
use crate::process::{Program, StepError};
use crate::protocol::{
    Actions, Input, Message, Millis, NodeId, Outputs, Reply, Report, Role, Send, Timer, Write,
    excerpt,
};
use crate::trace::{Record, Trace};

/// How often a stalled write or timer is tried again.
const STALL_INTERVAL: Millis = 5;

pub(crate) struct Cluster<'a> {
    pub plan: &'a Plan,
    program: &'a Arc<Program>,
    started: Instant,
    rng: KeyedRng,
    pub hosts: Vec<Host>,
    pub queue: Queue,
    pub network: Network,
    pub faults: Faults,
    pub clients: Clients,
    pub checkers: Checkers,
    pub trace: Trace,
    budget: Budget,
    /// The keys of the pairs of writes between which a node has crashed.
    torn: BTreeSet<[BTreeSet<String>; 2]>,
}

impl<'a> Cluster<'a> {
    pub(crate) fn new(plan: &'a Plan, program: &'a Arc<Program>) -> Self {
        Self {
            plan,
            program,
            started: Instant::now(),
            rng: KeyedRng::new(plan.seed),
            hosts: Vec::new(),
            queue: Queue::default(),
            network: Network::new(plan),
            faults: Faults::new(plan),
            clients: Clients::new(plan),
            checkers: Checkers::new(plan.stage),
            trace: Trace::default(),
            budget: Budget::new(plan.pace),
            torn: BTreeSet::new(),
        }
    }

    fn host(&mut self, node: NodeId) -> &mut Host {
        &mut self.hosts[usize::from(node) - 1]
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.hosts.get(usize::from(node) - 1).is_some_and(Host::is_up)
    }

    /// Starts the initial nodes, and any that the operator is adding.
    pub(crate) fn start_new_nodes(&mut self) -> Result<(), Stop> {
        for id in self.hosts.len() as NodeId + 1..=self.clients.machines() {
            self.hosts.push(Host::new(id));
            self.start(id)?;
        }
        self.faults.joining = self.clients.joining();
        Ok(())
    }

    pub(crate) fn handle(&mut self, event: Event) -> Result<(), Stop> {
        match event {
            Event::Start(node) => self.start(node)?,
            Event::Crash { node, down } => {
                self.kill(node);
                self.queue.push(self.trace.now + down, Event::Start(node));
            }
            Event::Timer(node, name) if self.faults.has_at(FaultKind::StallTimers, node) => {
                let later = self.trace.now + STALL_INTERVAL;
                let ticket = self.queue.push(later, Event::Timer(node, name.clone()));
                self.host(node).timers.insert(name, ticket);
            }
            Event::Timer(node, name) => {
                self.host(node).timers.remove(&name);
                *self.host(node).expired_timers.entry(name.clone()).or_default() += 1;
                self.deliver(node, Input::Timer(name));
            }
            Event::Deliver(message) => self.arrive(message),
            Event::Redeliver(message) => self.deliver(message.to, Input::Message(message)),
            Event::Written { node, start } => self.confirm_write(node, start)?,
            Event::Wake => self.faults.poll(&self.hosts, &mut self.trace),
            Event::Poll => {
                for (node, input) in self.network.poll(&self.hosts, &self.faults, self.trace.now) {
                    self.deliver(node, input);
                }
            }
        }
        Ok(())
    }

    /// Carries out what the faults and the clients have decided, and lets one node take a step.
    /// Returns whether any node had an input.
    pub(crate) fn advance(&mut self) -> Result<bool, Stop> {
        std::mem::take(&mut self.faults.effects).into_iter().for_each(|it| self.carry_out(it));
        while let Some((node, request)) = self.clients.outbox.pop_front() {
            self.deliver(node, request);
        }
        self.network.release(&self.faults).into_iter().for_each(|message| self.arrive(message));
        let can_step = |host: &&mut Host| {
            host.blocked.is_none() && !self.faults.has_at(FaultKind::Pause, host.id)
        };
        let mut ready = self.hosts.iter_mut().filter(can_step);
        let Some((node, input)) = ready.find_map(|host| Some((host.id, host.inbox.pop_front()?)))
        else {
            return Ok(false);
        };
        self.step(node, input).map(|()| true)
    }

    fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Crash { node, after, confirms, down } => {
                self.host(node).disk.remaining = Some(confirms);
                self.queue.push(self.trace.now + after, Event::Crash { node, down });
            }
            Effect::Write(node) => self.clients.write_once(node, &mut self.trace),
            Effect::Read(node) => self.clients.read_once(node, &mut self.trace),
            Effect::Replay(node) => {
                self.trace.push(Record::Lab(format!("n{node} gets copies of its last messages")));
                for message in self.network.replay(node, &self.hosts[usize::from(node) - 1].report)
                {
                    self.queue.push(self.trace.now, Event::Redeliver(message));
                }
            }
            Effect::PostponeChange { until } => self.clients.postpone_changes(until),
            Effect::Wake(at) => _ = self.queue.push(at, Event::Wake),
        }
    }

    fn arrive(&mut self, message: Message) {
        let is_up = self.is_up(message.to);
        if let Some(message) = self.network.arrive(message, is_up, &self.faults, self.trace.now) {
            self.deliver(message.to, Input::Message(message));
        }
    }

    fn deliver(&mut self, node: NodeId, input: Input) {
        let is_paused = self.faults.has_at(FaultKind::Pause, node);
        // A message may be for a node that does not exist yet.
        if let Some(host) = self.hosts.get_mut(usize::from(node) - 1) {
            host.receive(input, is_paused);
        }
    }

    pub(crate) fn start(&mut self, id: NodeId) -> Result<(), Stop> {
        if self.is_up(id) || self.host(id).is_retired {
            return Ok(());
        }
        let process = self.program.spawn(self.started).map_err(Stop::Abort)?;
        let Plan { stage, nodes, .. } = *self.plan;
        let rng = self.rng.named("start").of(id);
        let host = self.host(id);
        host.process = Some(process);
        host.starts += 1;
        host.disk.remaining = None;
        host.report.role = Role::Follower; // Its first step may block.
        let (seed, disk) = (rng.of(host.starts).below(1 << 31), host.disk.content());
        self.budget.keep(disk.as_str());
        self.checkers.logs.on_start(id);
        self.network.on_start(id, &self.hosts, self.trace.now);
        self.step(id, Input::Start { stage, id, nodes, seed, disk })
    }

    pub(crate) fn kill(&mut self, node: NodeId) {
        if let Some(lost_writes) = self.hosts[usize::from(node) - 1].kill(&mut self.queue) {
            self.trace.push(Record::Killed { node, lost_writes });
        }
    }

    /// Stops a node for good.
    pub(crate) fn retire(&mut self, node: NodeId, reason: String) {
        self.host(node).is_retired = true;
        self.trace.push(Record::Lab(reason));
        self.kill(node);
    }

    /// Completes the oldest write of the process with the number `start`, unless that has crashed.
    fn confirm_write(&mut self, node: NodeId, start: u64) -> Result<(), Stop> {
        if self.host(node).starts != start {
            return Ok(());
        }
        if [FaultKind::StallDisk, FaultKind::Pause].iter().any(|it| self.faults.has_at(*it, node)) {
            self.queue.push(self.trace.now + STALL_INTERVAL, Event::Written { node, start });
            return Ok(());
        }
        let keys = self.host(node).disk.next_keys();
        let Some(id) = self.host(node).disk.confirm() else { return Ok(()) };
        self.checkers.evidence.on_written(node);
        if let Some(step) = self.host(node).blocked.take() {
            self.trace.push(Record::Resumed(node, id));
            self.perform(node, step)?;
        } else {
            self.step(node, Input::Written(id))?;
        }
        if self.host(node).disk.is_between_writes()
            && let Some(pair) = keys.zip(self.host(node).disk.next_keys()).map(<[_; 2]>::from)
            && !self.torn.contains(&pair)
            && self.faults.trigger(Aim::IsBetweenWrites, node, &self.hosts, &mut self.trace)
        {
            self.torn.insert(pair);
        }
        Ok(())
    }

    fn step(&mut self, node: NodeId, input: Input) -> Result<(), Stop> {
        let is_start = matches!(input, Input::Start { .. });
        let before = if is_start { Report::default() } else { self.host(node).report.clone() };
        let Some(outputs) = self.exchange(node, &input, &before)? else { return Ok(()) };
        self.budget.add_step(&before, &outputs);
        self.budget.check(self.network.messages, self.trace.now)?;
        let had_unconfirmed = self.host(node).disk.has_unconfirmed();
        let follows_write = matches!(input, Input::Written(_));
        let step = UnfinishedStep {
            input,
            before,
            outputs,
            had_unconfirmed,
            follows_write,
            has_committed: false,
        };
        let message = if let Input::Message(message) = &step.input { Some(message) } else { None };
        self.checkers.evidence.on_step(&step.view(node, self.trace.now), message);
        self.perform(node, step)
    }

    /// Returns the node's outputs, or `None` if it has exited and was allowed to.
    fn exchange(
        &mut self,
        node: NodeId,
        input: &Input,
        before: &Report,
    ) -> Result<Option<Outputs>, Stop> {
        let (line, options) = (input.encode(self.trace.now), self.plan.options);
        let (mut outputs, mut printed) =
            (Outputs::new(before.clone(), options.blocking_writes), Vec::new());
        self.trace.push(Record::Input(node, input.clone()));
        let process = self.host(node).process.as_mut().expect("the node is up");
        let result = process.step(&line, &mut outputs, &mut printed);
        self.trace.print(node, &printed);
        outputs.sort();
        let may_exit = options.exit_after_removal && self.clients.quorums.removed.contains(&node);
        match result {
            Ok(()) => Ok(Some(outputs)),
            Err(StepError::Abort(abort)) => Err(Stop::Abort(abort)),
            Err(StepError::Exited(Some(status))) if status.success() && may_exit => {
                self.retire(node, format!("n{node} has exited after its removal"));
                Ok(None)
            }
            Err(error) => Err(step::violation(node, &error, &line).into()),
        }
    }

    /// Lets the next part of a step take effect. The report and the timers belong to the last part.
    fn perform(&mut self, node: NodeId, mut unfinished: UnfinishedStep) -> Result<(), Stop> {
        let Actions { sends, writes, changes, replies } =
            unfinished.outputs.parts.pop_front().expect("a step has a part");
        let is_last = unfinished.outputs.parts.is_empty();
        if is_last {
            let timers = std::mem::take(&mut unfinished.outputs.timers);
            self.host(node).report = unfinished.outputs.report.clone();
            self.host(node).has_led |= unfinished.outputs.report.is_leader();
            timers.into_iter().for_each(|(name, timer)| self.set_timer(node, name, timer));
        }
        let step = unfinished.view(node, self.trace.now);
        let has_new_report = is_last && (step.is_start || step.after.differs_from(step.before));
        if has_new_report {
            self.trace.push(Record::Report(node, step.after.clone()));
        }
        self.trace.push_changes(node, &changes);
        for (position, write) in writes.into_iter().enumerate() {
            self.write(node, write, position > 0 || unfinished.follows_write);
        }

        let (commit, quorums) = (self.checkers.logs.commit_index(), &self.clients.quorums);
        self.checkers.check_changes(&step, &changes, quorums)?;
        if has_new_report {
            self.checkers.check_report(&step, &self.hosts, quorums)?;
        }
        let sends_before_disk = !sends.is_empty() && self.host(node).disk.has_unconfirmed();
        self.send(&step, sends);
        replies.iter().try_for_each(|reply| self.reply(node, reply))?;
        if has_new_report && self.faults.has(FaultKind::OldMessages) {
            self.network.redeliver(node, step.before, step.after, step.now, &mut self.queue);
        }

        unfinished.has_committed |= self.checkers.logs.commit_index() > commit;
        if sends_before_disk {
            self.trigger(Aim::SendsBeforeDisk, node);
        }
        if is_last {
            self.aim_faults(node, &unfinished, replies.is_empty());
        } else {
            unfinished.follows_write = true;
            self.host(node).blocked = Some(unfinished);
        }
        Ok(())
    }

    fn aim_faults(&mut self, node: NodeId, unfinished: &UnfinishedStep, is_silent: bool) {
        let step = unfinished.view(node, self.trace.now);
        let (wins, commits) = (unfinished.has_become(Role::Leader), unfinished.has_committed);
        let accepts_change =
            unfinished.is_membership_change() && step.after.is_leader() && is_silent;
        for (aim, has_happened) in [
            (Aim::Campaigns, unfinished.has_become(Role::Candidate)),
            (Aim::Votes, unfinished.may_have_voted()),
            (Aim::Wins, wins),
            (Aim::Commits, commits),
            (Aim::ActsBeforeDisk, (wins || commits) && unfinished.had_unconfirmed),
            (Aim::Compacts, !step.is_start && step.after.snapshot != step.before.snapshot),
            (Aim::Truncates, self.checkers.logs.is_truncation(&step)),
            (Aim::ChangesMembers, accepts_change),
        ] {
            if has_happened {
                self.trigger(aim, node);
            }
        }
    }

    fn trigger(&mut self, aim: Aim, node: NodeId) {
        self.faults.trigger(aim, node, &self.hosts, &mut self.trace);
    }

    fn send(&mut self, step: &Step<'_>, sends: Vec<Send>) {
        if sends.is_empty() {
            return;
        }
        let (from, sent) = (step.node, step.now);
        let is_all_stored = !self.host(from).disk.has_unconfirmed();
        let stamp = self.checkers.evidence.on_send(step, is_all_stored);
        for (position, Send { to, body, label }) in (0..).zip(sends) {
            let message = Message { from, to, body, label, sent, stamp, connection: 0 };
            let role = self.hosts.get(usize::from(to) - 1).map(|host| host.report.role);
            self.trace.push(Record::Send(message.clone()));
            let role = role.unwrap_or_default();
            self.network.send(message, position, role, &self.faults, &mut self.queue);
        }
    }

    fn reply(&mut self, node: NodeId, reply: &Reply) -> Result<(), Stop> {
        let is_lost = self.faults.has(FaultKind::LostReplies) && self.rng.of(reply.id).happens(50);
        let appends = self.clients.appends;
        self.clients.on_reply(node, reply, is_lost, &self.checkers.logs, &mut self.trace)?;
        if self.clients.appends > appends {
            let term = self.host(node).report.term;
            for outdated in host::running(&self.hosts, |it| it.leads() && it.report.term < term) {
                self.trigger(Aim::IsOutdated, outdated);
            }
        }
        Ok(())
    }

    fn write(&mut self, node: NodeId, write: Write, is_continuation: bool) {
        let (now, values) = (self.trace.now, host::object(&write.values));
        self.trace.push(Record::Write {
            node,
            id: write.id,
            values: excerpt(values.as_str(), 400),
        });
        let latency = if self.faults.has(FaultKind::SlowDisks) { 15..=40 } else { 1..=3 };
        let done = now + self.rng.named("disk").of(node).of(now).within(latency);
        let host = self.host(node);
        host.disk.submit(write, is_continuation);
        // Writes overlap but do not overtake each other, so many small ones cost no more than one.
        host.disk.busy_until = done.max(host.disk.busy_until);
        let (at, start) = (host.disk.busy_until, host.starts);
        self.queue.push(at, Event::Written { node, start });
    }

    /// A timer that is reset keeps its duration until it expires or the term changes. That way, an
    /// election does not depend on the number of heartbeats before it, which shrinking changes.
    fn set_timer(&mut self, node: NodeId, name: String, Timer { min, max }: Timer) {
        let host = &mut self.hosts[usize::from(node) - 1];
        let expired = host.expired_timers.get(&name).copied().unwrap_or(0);
        let rng = self.rng.named(&name).of(node).of(host.report.term).of(expired);
        let (favors_former, part) =
            (self.faults.has(FaultKind::FormerLeadersFirst), (max - min) / 4);
        let range = if self.faults.has(FaultKind::CloseTimers) {
            min..=min + part / 2
        } else if favors_former && host.has_led {
            min..=min + part
        } else if favors_former {
            max - part..=max
        } else {
            min..=max
        };
        let ticket =
            self.queue.push(self.trace.now + rng.within(range), Event::Timer(node, name.clone()));
        // The timer that it replaces may have expired while the node was paused or blocked.
        host.inbox.retain(|input| !matches!(input, Input::Timer(expired) if *expired == name));
        if let Some(replaced) = host.timers.insert(name, ticket) {
            self.queue.cancel(replaced);
        }
    }
}
