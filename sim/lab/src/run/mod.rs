//! One run: a plan's faults and requests, and then the checks of progress.
//!
//! ```text
//!   faults --> a majority is connected --> all nodes are connected --> pass
//!      \\-- a rule is broken --> the lab tries to do damage --> fail with the damage, or the rule
//! ```
//! Every decision depends only on the plan and on the nodes' outputs, so a run repeats exactly.

mod clients;
mod cluster;
mod faults;
mod host;
mod network;
mod queue;

use std::convert::Infallible;

use self::cluster::Cluster;
use self::faults::Partition;
use self::host::names;
use self::queue::Event;
use crate::checks::calm::{CalmChecker, check_budget};
use crate::checks::{Property, Violation};
use crate::keyed_rng::KeyedRng;
use crate::plan::{CALM_DURATION, Plan};
use crate::process::{Abort, Program};
use crate::protocol::{Input, Message};
use crate::protocol::{LOG_LIMIT, Millis, NodeId};
use crate::stage::Stage;
use crate::trace::{Record, Trace};

const POLL_INTERVAL: Millis = 10;
/// The time between the new requests that the checks of progress send.
const PROBE_INTERVAL: Millis = 50;
const PROGRESS_TIMEOUT: Millis = 10_000;
/// How long a run continues after a broken rule.
const DAMAGE_TIMEOUT: Millis = 4000;
/// The longest time for which a removed node keeps running.
const STOP_INTERVAL: Millis = 1000;

#[derive(Debug)]
pub(crate) struct Outcome {
    pub failure: Option<Finding>,
    /// The rule that was broken before the damage in `failure`.
    pub cause: Option<Finding>,
    pub trace: Trace,
    /// The messages in transit at the end.
    pub in_flight: Vec<Message>,
    pub machines: NodeId,
    /// The messages of a calm run that count toward its budget.
    pub calm_messages: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Finding {
    pub violation: Violation,
    pub at: Millis,
    /// The length of the trace at that moment.
    pub records: usize,
}

/// Why a run ends.
enum Stop {
    Passed,
    NoDamage,
    Violation(Violation),
    Abort(Abort),
}

/// A node that lacks a committed entry, and can overwrite it.
enum Threat {
    /// It is the first of these, and the others would vote for it.
    Candidate(Vec<NodeId>),
    Leader(NodeId),
}

enum Phase {
    Faults,
    Majority {
        since: Millis,
        nodes: Vec<NodeId>,
    },
    /// Each node must apply what was committed at the start.
    Everyone {
        since: Millis,
        commit: u64,
    },
    Damage {
        writer: NodeId,
    },
}

struct Run<'a> {
    cluster: Cluster<'a>,
    phase: Phase,
    calm: CalmChecker,
    calm_messages: u64,
    rule: Option<Finding>,
}

impl From<Violation> for Stop {
    fn from(violation: Violation) -> Self {
        Self::Violation(violation)
    }
}

pub(crate) fn run(plan: &Plan, program: &Program) -> Result<Outcome, Abort> {
    let (cluster, calm) = (Cluster::new(plan, program), CalmChecker::default());
    let mut run = Run { cluster, phase: Phase::Faults, calm, calm_messages: 0, rule: None };
    let Err(stop) = run.execute();
    let is_damage = |it: &Violation| {
        use Property::*;
        matches!(it.property, ElectionSafety | StateMachineSafety | Linearizability | ExactlyOnce)
    };
    let (failure, cause) = match stop {
        Stop::Abort(abort) => return Err(abort),
        Stop::Violation(violation) if run.rule.is_none() || is_damage(&violation) => {
            (Some(run.finding(violation)), run.rule.take())
        }
        // Anything else may only follow from the broken rule.
        Stop::Violation(_) | Stop::NoDamage | Stop::Passed => (run.rule.take(), None),
    };
    let Run { cluster: Cluster { mut trace, hosts, queue, .. }, calm_messages, .. } = run;
    let mut in_flight = Vec::from_iter(queue.into_messages());
    if let Some(failure) = &failure {
        // The run may have continued, to show the damage.
        for (_, record) in trace.records.drain(failure.records..) {
            if let Record::Input(_, Input::Message(message)) = record {
                in_flight.push(message);
            }
        }
    }
    Ok(Outcome { failure, cause, trace, in_flight, machines: hosts.len() as NodeId, calm_messages })
}

impl Run<'_> {
    fn execute(&mut self) -> Result<Infallible, Stop> {
        self.cluster.start_new_nodes()?;
        self.cluster.queue.push(0, Event::Poll);
        loop {
            let (now, event) = self.cluster.queue.pop().expect("each poll schedules the next");
            self.cluster.trace.now = now;
            if matches!(event, Event::Poll) {
                self.cluster.queue.push(now + POLL_INTERVAL, Event::Poll);
                self.poll(now)?;
            }
            self.cluster.handle(event)?;
            self.follow_broken_rules()?;
            self.cluster.flush()?;
            self.follow_broken_rules()?;
        }
    }

    fn finding(&mut self, violation: Violation) -> Finding {
        let trace = &mut self.cluster.trace;
        trace.push(Record::Violation(violation.property));
        Finding { violation, at: trace.now, records: trace.records.len() }
    }

    fn follow_broken_rules(&mut self) -> Result<(), Stop> {
        for (rule, threat) in std::mem::take(&mut self.cluster.broken_rules) {
            if self.rule.is_none() {
                self.rule = Some(self.finding(rule));
            }
            if let Some(threat) = threat.filter(|_| !matches!(self.phase, Phase::Damage { .. })) {
                self.exploit(threat)?;
            }
        }
        Ok(())
    }

    /// Lets a node that lacks a committed entry lead, and gives it entries to commit in its place.
    fn exploit(&mut self, threat: Threat) -> Result<(), Stop> {
        let Cluster { faults, trace, queue, clients, .. } = &mut self.cluster;
        clients.stop_plan();
        match threat {
            Threat::Leader(writer) => {
                self.phase = Phase::Damage { writer };
                faults.freeze();
                Ok(())
            }
            Threat::Candidate(voters) => {
                self.phase = Phase::Damage { writer: voters[0] };
                trace.push(Record::Lab(format!(
                    "to show the damage, the lab lets n{} win",
                    voters[0]
                )));
                faults.replace(Some(Partition::Star(voters.clone())), trace);
                queue.retain(|event| !matches!(event, Event::Deliver(_) | Event::Redeliver(_)));
                voters.into_iter().try_for_each(|node| self.cluster.start(node))
            }
        }
    }

    fn poll(&mut self, now: Millis) -> Result<(), Stop> {
        if self.rule.as_ref().is_some_and(|rule| now > rule.at + DAMAGE_TIMEOUT) {
            return Err(Stop::NoDamage);
        }
        let cluster = &mut self.cluster;
        let mut reachable = host::running(&cluster.hosts, |_| true);
        match &self.phase {
            Phase::Majority { nodes, .. } => reachable.retain(|node| nodes.contains(node)),
            Phase::Damage { writer } => reachable.retain(|node| node == writer),
            Phase::Faults | Phase::Everyone { .. } => {}
        }
        cluster.clients.poll(&cluster.hosts, &reachable, &mut cluster.trace);
        cluster.start_new_nodes()?;
        cluster.faults.poll(&cluster.hosts, &mut cluster.trace);
        match self.phase {
            Phase::Faults => return self.poll_faults(now),
            Phase::Majority { since, .. } => match self.missing_progress(&reachable, since, 0) {
                None => return self.connect_everyone(now),
                Some(missing) => self.check_timeout(&reachable, since, missing)?,
            },
            Phase::Everyone { since, commit } => {
                match self.missing_progress(&reachable, since, commit) {
                    None => return Err(Stop::Passed),
                    Some(missing) => self.check_timeout(&reachable, since, missing)?,
                }
            }
            Phase::Damage { .. } => {}
        }
        let Cluster { hosts, clients, trace, .. } = &mut self.cluster;
        let leaders = hosts.iter().filter(|host| host.leads() && reachable.contains(&host.id));
        if let Some(leader) = leaders
            .max_by_key(|host| host.report.term)
            .filter(|_| now.is_multiple_of(PROBE_INTERVAL))
        {
            clients.write_once(leader.id, trace);
        }
        Ok(())
    }

    fn poll_faults(&mut self, now: Millis) -> Result<(), Stop> {
        let Cluster { plan, hosts, faults, clients, network, logs, .. } = &self.cluster;
        if plan.is_calm && now <= CALM_DURATION {
            self.calm_messages = network.messages;
            check_budget(plan, now, network.messages)?;
            if plan.stage == Stage::Snapshots {
                let mut disks = hosts.iter().map(|host| (host.id, host.disk.bytes()));
                disks.try_for_each(|(node, bytes)| {
                    self.calm.check_disk(node, logs.commit_index(), bytes)
                })?;
            }
            return Ok(self.calm.check_leader(now, &host::reports(hosts))?);
        } else if faults.is_finished() && !clients.has_planned_requests() {
            return self.connect_majority(now);
        } else if now.is_multiple_of(STOP_INTERVAL) {
            self.stop_removed_nodes(false);
        }
        Ok(())
    }

    fn stop_removed_nodes(&mut self, include_pending: bool) {
        let cluster = &mut self.cluster;
        for position in 0..cluster.hosts.len() {
            let host = &mut cluster.hosts[position];
            let node = host.id;
            if !host.is_retired && cluster.clients.is_removed(node, include_pending) {
                host.is_retired = true;
                cluster.trace.push(Record::Lab(format!("the operator stops n{node} for good")));
                cluster.kill(node);
            }
        }
    }

    /// Ends the faults. In half of the seeds, a minority stays cut off.
    fn connect_majority(&mut self, now: Millis) -> Result<(), Stop> {
        // Nodes whose removal is unconfirmed stop too, because they could depose every leader (§6).
        self.stop_removed_nodes(true);
        let cluster = &mut self.cluster;
        cluster.clients.stop_plan();
        cluster.queue.retain(|event| !matches!(event, Event::Crash { .. }));
        let mut nodes =
            Vec::from_iter(host::reports(&cluster.hosts).into_iter().map(|(node, _)| node));
        for node in &nodes {
            // A crash that was imminent may have stalled the disk.
            if cluster.hosts[usize::from(*node) - 1].disk.remaining.is_some() {
                cluster.kill(*node);
            }
            cluster.start(*node)?;
        }
        let (rng, plan) = (KeyedRng::new(cluster.plan.seed).named("majority"), cluster.plan);
        if plan.is_calm || plan.stage == Stage::Membership || rng.happens(50) {
            return self.connect_everyone(now);
        }
        let minority = rng.sample(nodes.clone(), (nodes.len() - 1) / 2);
        nodes.retain(|node| !minority.contains(node));
        cluster.trace.push(Record::Lab(format!(
            "{} are now connected, and must make progress",
            names(&nodes)
        )));
        cluster.faults.replace(Some(Partition::Around(minority)), &mut cluster.trace);
        self.phase = Phase::Majority { since: now, nodes };
        Ok(())
    }

    fn connect_everyone(&mut self, now: Millis) -> Result<(), Stop> {
        let Cluster { faults, trace, clients, logs, .. } = &mut self.cluster;
        faults.replace(None, trace);
        trace.push(Record::Lab("all nodes are now connected, and must make progress".to_owned()));
        clients.read_everything();
        self.phase = Phase::Everyone { since: now, commit: logs.commit_index() };
        Ok(())
    }

    /// Returns what `nodes` have yet to do, and the property that requires it.
    fn missing_progress(
        &self,
        nodes: &[NodeId],
        since: Millis,
        commit: u64,
    ) -> Option<(Property, String)> {
        let Cluster { plan, hosts, clients, logs, .. } = &self.cluster;
        let mut hosts = hosts.iter().filter(|host| nodes.contains(&host.id));
        let Some(leader) =
            hosts.clone().filter(|host| host.leads()).max_by_key(|host| host.report.term)
        else {
            return Some((Property::Progress, "there is no leader".to_owned()));
        };
        let (term, leader) = (leader.report.term, leader.id);
        let what = if let Some(other) = hosts.clone().find(|it| it.report.term != term) {
            format!(
                "n{} is in term {}, while n{leader} leads term {term}",
                other.id, other.report.term
            )
        } else if plan.stage == Stage::Elections {
            return None;
        } else if clients.last_success < Some(since) {
            let rate = 1000 / PROBE_INTERVAL;
            format!("none of the new requests, {rate} per second, has succeeded")
        } else if let Some(request) = clients.unfinished() {
            format!("request {request} has not succeeded, although its client keeps retrying")
        } else if let Some(node) = nodes.iter().find(|node| logs.applied(**node) < commit) {
            format!(
                "n{node} has applied only {} of the {commit} entries that were committed before",
                logs.applied(*node)
            )
        } else {
            let retained = |host: &host::Host| {
                logs.applied(host.id).saturating_sub(host.report.snapshot.index)
            };
            let is_checked = plan.stage >= Stage::Snapshots && commit > 0;
            let host = hosts.find(|host| is_checked && retained(host) > LOG_LIMIT)?;
            let what = format!(
                "n{} keeps {} applied entries in its log; the limit is {LOG_LIMIT}",
                host.id,
                retained(host)
            );
            return Some((Property::BoundedStorage, what));
        };
        Some((Property::Progress, what))
    }

    fn check_timeout(
        &self,
        nodes: &[NodeId],
        since: Millis,
        (property, missing): (Property, String),
    ) -> Result<(), Violation> {
        if self.cluster.trace.now < since + PROGRESS_TIMEOUT {
            return Ok(());
        }
        let seconds = PROGRESS_TIMEOUT / 1000;
        property.fails(format!(
            "{} have been connected without loss for {seconds} s, but {missing}",
            names(nodes)
        ))
    }
}
