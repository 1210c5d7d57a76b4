//! The nodes, their timers, disks and network, and the checks after each of their steps.

use super::clients::Clients;
use super::faults::{Effect, Faults};
use super::host::{self, Host};
use super::network::Network;
use super::queue::{Event, Queue};
use super::{Stop, Threat};
use crate::checks::logs::{LogChecker, Step};
use crate::checks::{Property, Violation};
use crate::keyed_rng::KeyedRng;
use crate::plan::{Aim, FaultKind, Plan};
use crate::process::{Program, StepError};
use crate::protocol::{
    Change, Input, Message, NodeId, Outputs, Report, Role, Timer, Write, excerpt,
};
use crate::stage::Stage;
use crate::trace::{Record, Trace};

/// Bounds the time and the memory of a run. A correct Raft needs about a hundredth of each.
const MAX_STEPS: u64 = 300_000;
const MAX_BYTES: usize = 256 << 20;

pub(crate) struct Cluster<'a> {
    pub plan: &'a Plan,
    program: &'a Program,
    rng: KeyedRng,
    pub hosts: Vec<Host>,
    pub queue: Queue,
    pub network: Network,
    pub faults: Faults,
    pub clients: Clients,
    pub logs: LogChecker,
    pub trace: Trace,
    /// The rules that the last step has broken, each with a way to do damage if one is known.
    pub broken_rules: Vec<(Violation, Option<Threat>)>,
    steps: u64,
    bytes: usize,
}

impl<'a> Cluster<'a> {
    pub(crate) fn new(plan: &'a Plan, program: &'a Program) -> Self {
        Self {
            plan,
            program,
            rng: KeyedRng::new(plan.seed),
            hosts: Vec::new(),
            queue: Queue::default(),
            network: Network::new(plan.seed),
            faults: Faults::new(plan),
            clients: Clients::new(plan),
            logs: LogChecker::new(plan.stage),
            trace: Trace::default(),
            broken_rules: Vec::new(),
            steps: 0,
            bytes: 0,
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
            self.hosts.push(Host { id, ..Host::default() });
            self.start(id)?;
        }
        self.faults.joining = self.clients.joining();
        Ok(())
    }

    pub(crate) fn handle(&mut self, event: Event) -> Result<(), Stop> {
        match event {
            Event::Start(node) => self.start(node),
            Event::Crash { node, down } => {
                self.kill(node);
                self.queue.push(self.trace.now + down, Event::Start(node));
                Ok(())
            }
            Event::Timer(node, name) => {
                self.host(node).timers.remove(&name);
                *self.host(node).expired_timers.entry(name.clone()).or_default() += 1;
                self.step(node, Input::Timer(name))
            }
            Event::Deliver(message) if self.faults.is_cut(message.from, message.to) => Ok(()),
            Event::Deliver(message) | Event::Redeliver(message) => {
                self.step(message.to, Input::Message(message))
            }
            Event::Written { node, start } if self.host(node).starts != start => Ok(()),
            Event::Written { node, .. } => match self.host(node).disk.confirm() {
                Some(id) => self.step(node, Input::Written(id)),
                None => Ok(()),
            },
            Event::Poll => Ok(()),
        }
    }

    /// Carries out what the faults and the clients have decided.
    pub(crate) fn flush(&mut self) -> Result<(), Stop> {
        loop {
            for effect in std::mem::take(&mut self.faults.effects) {
                match effect {
                    Effect::Request(node) => self.clients.write_once(node, &mut self.trace),
                    Effect::Crash { node, after, confirms, down } => {
                        self.host(node).disk.remaining = Some(confirms);
                        self.queue.push(self.trace.now + after, Event::Crash { node, down });
                    }
                }
            }
            let Some((node, request)) = self.clients.outbox.pop_front() else { return Ok(()) };
            self.step(node, request)?;
        }
    }

    pub(crate) fn start(&mut self, id: NodeId) -> Result<(), Stop> {
        if self.is_up(id) || self.host(id).is_retired {
            return Ok(());
        }
        let (program, Plan { stage, nodes, .. }) = (self.program, self.plan);
        let rng = self.rng.named("start").of(id);
        let host = self.host(id);
        host.process = Some(program.spawn().map_err(Stop::Abort)?);
        host.starts += 1;
        host.disk.remaining = None;
        let (seed, disk) = (rng.of(host.starts).below(1 << 31), host.disk.content());
        self.logs.on_start(id);
        self.step(id, Input::Start { stage: *stage, id, nodes: *nodes, seed, disk })
    }

    pub(crate) fn kill(&mut self, node: NodeId) {
        let host = &mut self.hosts[usize::from(node) - 1];
        if host.process.take().is_some() {
            std::mem::take(&mut host.timers)
                .into_values()
                .for_each(|timer| self.queue.cancel(timer));
            self.trace.push(Record::Killed { node, lost_writes: host.disk.crash() });
        }
    }

    fn step(&mut self, node: NodeId, input: Input) -> Result<(), Stop> {
        if !self.is_up(node) {
            return Ok(());
        }
        let is_start = matches!(input, Input::Start { .. });
        let before = if is_start { Report::default() } else { self.host(node).report.clone() };
        let is_message = matches!(input, Input::Message(_));
        let outputs = self.exchange(node, input, before.clone())?;
        let Outputs { sends, timers, writes, changes, replies, report: after } = outputs;
        let has_changed = is_start || after != before;
        self.host(node).report = after.clone();
        self.host(node).has_led |= after.is_leader();
        if has_changed {
            self.trace.push(Record::Report(node, after.clone()));
        }
        self.record_changes(node, &changes);
        writes.into_iter().for_each(|write| self.write(node, write));
        timers.into_iter().for_each(|(name, timer)| self.set_timer(node, name, timer));
        let has_sent = !sends.is_empty();
        for (position, (to, body)) in (0..).zip(sends) {
            self.bytes += body.as_str().len();
            let message = Message { from: node, to, body, sent: self.trace.now };
            let role = self.hosts.get(usize::from(to) - 1).map(|host| host.report.role);
            self.trace.push(Record::Send(message.clone()));
            self.network.send(
                message,
                position,
                role.unwrap_or_default(),
                &self.faults,
                &mut self.queue,
            );
        }

        let (step, commit) = (
            Step { node, now: self.trace.now, before: &before, after: &after },
            self.logs.commit_index(),
        );
        self.logs.check_safety(&step, &changes)?;
        if has_changed || !changes.is_empty() {
            self.check_rules(&step);
        }
        for reply in &replies {
            let is_lost =
                self.faults.has(FaultKind::LostReplies) && self.rng.of(reply.id).happens(50);
            self.clients.on_reply(node, reply, is_lost, &self.logs, &mut self.trace)?;
        }
        self.check_limits()?;

        if has_changed && self.faults.has(FaultKind::OldMessages) {
            self.network.redeliver(node, &before, &after, step.now, &mut self.queue);
        }
        let became = |role| after.role == role && (before.role, before.term) != (role, after.term);
        for (aim, has_happened) in [
            (Aim::Campaigns, became(Role::Candidate)),
            // A follower that has just learned of a term has usually voted in it.
            (Aim::Votes, is_message && became(Role::Follower) && after.term > before.term),
            (Aim::Wins, became(Role::Leader)),
            (Aim::Commits, self.logs.commit_index() > commit),
            (Aim::SendsBeforeDisk, has_sent && self.host(node).disk.has_unconfirmed()),
            (Aim::Compacts, !is_start && after.snapshot != before.snapshot),
        ] {
            if has_happened {
                self.faults.trigger(aim, node, &self.hosts, &mut self.trace);
            }
        }
        Ok(())
    }

    fn exchange(&mut self, node: NodeId, input: Input, report: Report) -> Result<Outputs, Stop> {
        let (line, mut outputs, mut printed) =
            (input.encode(self.trace.now), Outputs::new(report), Vec::new());
        self.steps += 1;
        self.trace.push(Record::Input(node, input));
        let process = self.host(node).process.as_mut().expect("the node is up");
        let result = process.step(&line, &mut outputs, &mut printed);
        self.trace.print(node, &printed);
        outputs.sort();
        let (property, what) = match result {
            Ok(()) => return Ok(outputs),
            Err(StepError::Abort(abort)) => return Err(Stop::Abort(abort)),
            Err(StepError::Exited(how)) => (Property::Crash, how),
            Err(StepError::Hung(hang)) => (Property::Hang, hang.to_string()),
            Err(StepError::Flood(pipe)) => {
                (Property::Hang, format!("wrote more than 4 MiB to {pipe} in one step"))
            }
            Err(StepError::Invalid { line, reason }) => {
                (Property::Protocol, format!("wrote an invalid line: {reason}\nThe line:  {line}"))
            }
        };
        let what = format!("n{node} {what}\nIts input: {}", excerpt(&line, 2000));
        Err(Stop::Violation(Violation { property, what, index: None }))
    }

    fn check_rules(&mut self, step: &Step<'_>) {
        self.broken_rules.extend(self.logs.check_rules(step).err().map(|rule| (rule, None)));
        if step.after.is_leader()
            && let Err(rule) = self.logs.check_leader(step.node, step.after)
        {
            self.broken_rules.push((rule, Some(Threat::Leader(step.node))));
        }
        // The lab does not know which voters each node has in its log.
        if self.plan.stage < Stage::Membership
            && let Some((voters, Err(rule))) = self.logs.find_threat(&host::reports(&self.hosts))
        {
            self.broken_rules.push((rule, Some(Threat::Candidate(voters))));
        }
    }

    fn check_limits(&self) -> Result<(), Violation> {
        let (now, messages) = (self.trace.now, self.network.messages);
        if self.steps.max(messages) > MAX_STEPS {
            let what = format!(
                "the nodes have sent {messages} messages and taken {} steps in {now} ms",
                self.steps
            );
            Property::MessageBudget.fails(what)
        } else if self.bytes > MAX_BYTES {
            Property::MessageBudget
                .fails(format!("the nodes have sent or stored 256 MiB in {now} ms"))
        } else {
            Ok(())
        }
    }

    fn record_changes(&mut self, node: NodeId, changes: &[Change]) {
        for change in changes {
            self.trace.push(match change {
                Change::Apply { index, command } => {
                    let command = excerpt(command.as_str(), 100);
                    Record::Applied(node, format!("applies entry {index}: {command}"))
                }
                Change::Restore { index: 0, .. } => continue,
                Change::Restore { index, .. } => {
                    Record::Node(node, format!("installs the state after entry {index}"))
                }
            });
        }
    }

    fn write(&mut self, node: NodeId, write: Write) {
        let (now, values) = (self.trace.now, host::object(&write.values));
        self.bytes += values.as_str().len();
        self.trace.push(Record::Write {
            node,
            id: write.id,
            values: excerpt(values.as_str(), 400),
        });
        let latency = if self.faults.has(FaultKind::SlowDisks) { 15..=40 } else { 1..=3 };
        let done = now + self.rng.named("disk").of(node).of(now).within(latency);
        let host = self.host(node);
        host.disk.submit(write);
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
        if let Some(replaced) = host.timers.insert(name, ticket) {
            self.queue.cancel(replaced);
        }
    }
}
