//! One run: a plan's faults and requests, and then the checks of progress.
//!
//! ```text
//!   faults --> a majority is connected --> all nodes are, without requests --> with requests --> pass
//!      \\-- a rule is broken --> the lab tries to do damage --> fail with the damage, or the rule
//! ```
//! Every decision depends only on the plan and on the nodes' outputs, so a run repeats exactly.

mod budget;
mod checkers;
mod clients;
mod cluster;
mod connections;
mod faults;
mod host;
mod network;
mod partition;
mod progress;
mod queue;
mod step;

use std::convert::Infallible;
use std::sync::Arc;

use self::checkers::Checkers;
use self::cluster::Cluster;
use self::partition::Partition;
use self::progress::{Goal, PROBE_INTERVAL, PROGRESS_TIMEOUT, Progress};
use self::queue::Event;
use crate::checks::calm::{CalmChecker, check_budget};
use crate::checks::{Property, Violation};
use crate::keyed_rng::KeyedRng;
use crate::plan::{CALM_DURATION, Plan};
use crate::process::{Abort, Program};
use crate::protocol::{Input, Message, Millis, NodeId, names};
use crate::stage::Stage;
use crate::tally::Tally;
use crate::trace::{Record, Trace};

const POLL_INTERVAL: Millis = 10;
/// How long a run continues after a broken rule, at the usual pace.
const DAMAGE_TIMEOUT: Millis = 4000;
/// The longest time for which a removed node keeps running, at the usual pace.
const STOP_INTERVAL: Millis = 1000;

#[derive(Debug)]
pub(crate) struct Outcome {
    pub failure: Option<Finding>,
    pub trace: Trace,
    /// The messages in transit at the end.
    pub in_flight: Vec<Message>,
    pub machines: NodeId,
    /// The messages of a calm run that count toward its budget.
    pub calm_messages: u64,
    pub tally: Tally,
    /// When each election was won.
    pub elections: Vec<Millis>,
}

#[derive(Clone, Debug)]
pub(crate) struct Finding {
    pub violation: Violation,
    pub at: Millis,
    /// The length of the trace at that moment.
    pub records: usize,
    /// The last lines that the nodes have printed before it.
    pub stderr: Vec<(NodeId, String)>,
    /// The rule that was broken before this damage.
    pub cause: Option<Box<Finding>>,
}

impl Finding {
    /// Whether a student would take both for the same failure.
    pub(crate) fn has_symptom_of(&self, other: &Self) -> bool {
        let check = |it: &Self| (it.violation.property, it.violation.check);
        // The end of a traceback names the error, and its numbers differ from run to run.
        let error = |it: &Self| {
            let lines = it.stderr.iter().rev().take(2).flat_map(|(_, line)| line.chars());
            String::from_iter(lines.filter(|character| character.is_alphabetic()))
        };
        check(self) == check(other)
            && self.cause.as_deref().map(check) == other.cause.as_deref().map(check)
            && (self.violation.property != Property::Crash || error(self) == error(other))
    }
}

/// Why a run ends.
enum Stop {
    Passed,
    NoDamage,
    Violation(Violation),
    Abort(Abort),
}

/// A node that lacks a committed entry, and can overwrite it.
#[derive(Debug)]
enum Threat {
    /// It is the first of these, and the others would vote for it.
    Candidate(Vec<NodeId>),
    Leader(NodeId),
}

enum Phase {
    Faults,
    /// All nodes are connected, and the operator waits for a removal that it has requested.
    Removal {
        since: Millis,
    },
    /// Only these nodes are connected, and they must reach the goal.
    Progress {
        since: Millis,
        nodes: Vec<NodeId>,
        goal: Goal,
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

pub(crate) fn run(plan: &Plan, program: &Arc<Program>) -> Result<Outcome, Abort> {
    let (cluster, calm) = (Cluster::new(plan, program), CalmChecker::default());
    let mut run = Run { cluster, phase: Phase::Faults, calm, calm_messages: 0, rule: None };
    let Err(stop) = run.execute();
    let is_damage = |it: &Violation| {
        use Property::*;
        matches!(it.property, ElectionSafety | StateMachineSafety | Linearizability | ExactlyOnce)
    };
    let failure = match stop {
        Stop::Abort(abort) => return Err(abort),
        Stop::Violation(violation) if run.rule.is_none() || is_damage(&violation) => {
            Some(Finding { cause: run.rule.take().map(Box::new), ..run.finding(violation) })
        }
        // Anything else may only follow from the broken rule.
        Stop::Violation(_) | Stop::NoDamage | Stop::Passed => run.rule.take(),
    };
    let Run { cluster, calm_messages, .. } = run;
    let Cluster { mut trace, hosts, queue, network, checkers, .. } = cluster;
    let mut in_flight = Vec::from_iter(queue.into_messages().chain(network.held));
    if let Some(failure) = &failure {
        // The run may have continued, to show the damage.
        for (_, record) in trace.records.drain(failure.records..) {
            if let Record::Input(_, Input::Message(message)) = record {
                in_flight.push(message);
            }
        }
    }
    let (Checkers { tally, elections, .. }, machines) = (checkers, hosts.len() as NodeId);
    Ok(Outcome { failure, trace, in_flight, machines, calm_messages, tally, elections })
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
            while self.cluster.advance()? {
                self.follow_broken_rules()?;
            }
        }
    }

    fn finding(&mut self, violation: Violation) -> Finding {
        let trace = &mut self.cluster.trace;
        trace.push(Record::Violation(violation.property));
        let (at, records) = (trace.now, trace.records.len());
        Finding { violation, at, records, stderr: trace.last_printed(), cause: None }
    }

    fn follow_broken_rules(&mut self) -> Result<(), Stop> {
        for (rule, threat) in std::mem::take(&mut self.cluster.checkers.broken_rules) {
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
        let Cluster { faults, trace, queue, clients, network, .. } = &mut self.cluster;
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
                network.held.clear();
                voters.into_iter().try_for_each(|node| self.cluster.start(node))
            }
        }
    }

    fn poll(&mut self, now: Millis) -> Result<(), Stop> {
        let cluster = &mut self.cluster;
        let damage_timeout = cluster.plan.pace.scale(DAMAGE_TIMEOUT);
        if self.rule.as_ref().is_some_and(|rule| now > rule.at + damage_timeout) {
            return Err(Stop::NoDamage);
        }
        let mut reachable = host::running(&cluster.hosts, |_| true);
        match &self.phase {
            Phase::Progress { nodes, .. } => reachable.retain(|node| nodes.contains(node)),
            Phase::Damage { writer } => reachable.retain(|node| node == writer),
            Phase::Faults | Phase::Removal { .. } => {}
        }
        let is_quiet = matches!(self.phase, Phase::Progress { goal: Goal::CatchUpQuietly, .. });
        if !is_quiet {
            cluster.clients.poll(&cluster.hosts, &reachable, &mut cluster.trace);
        }
        cluster.start_new_nodes()?;
        cluster.faults.poll(&cluster.hosts, &mut cluster.trace);
        match self.phase {
            Phase::Faults => return self.poll_faults(now),
            Phase::Removal { since } => {
                if cluster.clients.leaving().is_none() || now >= since + PROGRESS_TIMEOUT {
                    self.finish_removal(now);
                    return Ok(());
                }
            }
            Phase::Progress { since, goal, .. } => {
                match (Progress { cluster, nodes: &reachable, since }).check(goal) {
                    Ok(()) => return self.on_progress(goal, now),
                    Err(violation) if now >= since + PROGRESS_TIMEOUT => {
                        return Err(violation.into());
                    }
                    Err(_) => {}
                }
            }
            Phase::Damage { .. } => {}
        }
        let Cluster { hosts, clients, trace, .. } = &mut self.cluster;
        let reachable = hosts.iter().filter(|host| reachable.contains(&host.id));
        if !is_quiet
            && now.is_multiple_of(PROBE_INTERVAL)
            && let Some(leader) = host::latest_leader(reachable)
        {
            clients.write_once(leader, trace);
        }
        Ok(())
    }

    fn poll_faults(&mut self, now: Millis) -> Result<(), Stop> {
        let Cluster { plan, hosts, faults, clients, network, checkers, .. } = &self.cluster;
        if plan.is_calm && now <= CALM_DURATION {
            self.calm_messages = network.messages;
            check_budget(plan, now, network.messages)?;
            if plan.stage == Stage::Snapshots {
                let mut disks = hosts.iter().map(|host| (host.id, host.disk.bytes()));
                disks.try_for_each(|(node, bytes)| {
                    self.calm.check_disk(node, checkers.logs.commit_index(), bytes)
                })?;
            }
            return Ok(self.calm.check_leader(now, &host::reports(hosts))?);
        } else if faults.is_finished() && !clients.has_planned_requests() {
            return self.end_faults(now);
        } else if now.is_multiple_of(plan.pace.scale(STOP_INTERVAL)) {
            self.stop_removed_nodes();
        }
        Ok(())
    }

    fn in_service(&self) -> Vec<NodeId> {
        host::reports(&self.cluster.hosts).into_iter().map(|(node, _)| node).collect()
    }

    fn stop_removed_nodes(&mut self) {
        for node in self.in_service() {
            if self.cluster.clients.is_removed(node) {
                self.cluster.retire(node, format!("the operator stops n{node} for good"));
            }
        }
    }

    /// Restarts the nodes. In half of the seeds, a minority stays cut off at first.
    fn end_faults(&mut self, now: Millis) -> Result<(), Stop> {
        self.stop_removed_nodes();
        let (mut nodes, cluster) = (self.in_service(), &mut self.cluster);
        cluster.clients.stop_plan();
        cluster.faults.replace(None, &mut cluster.trace);
        cluster.queue.retain(|event| !matches!(event, Event::Crash { .. }));
        for node in &nodes {
            // A crash that was imminent may have stalled the disk.
            if cluster.hosts[usize::from(*node) - 1].disk.remaining.is_some() {
                cluster.kill(*node);
            }
            cluster.start(*node)?;
        }
        if cluster.clients.leaving().is_some() {
            let text = "all nodes are now connected, and the operator waits for its removal";
            cluster.trace.push(Record::Lab(text.to_owned()));
            self.phase = Phase::Removal { since: now };
        } else if let Some(minority) = choose_minority(cluster, &nodes) {
            nodes.retain(|node| !minority.contains(node));
            let text = format!("{} are now connected, and must make progress", names(&nodes));
            cluster.trace.push(Record::Lab(text));
            cluster.faults.replace(Some(Partition::Around(minority)), &mut cluster.trace);
            self.phase = Phase::Progress { since: now, nodes, goal: Goal::Serve };
        } else {
            self.connect_everyone(now);
        }
        Ok(())
    }

    /// A Raft that changes its configuration on apply needs the node until its removal succeeds.
    /// Another may fail to confirm the removal only because that node deposes every leader (§6).
    fn finish_removal(&mut self, now: Millis) {
        self.stop_removed_nodes();
        if let Some(node) =
            self.cluster.clients.leaving().filter(|it| self.in_service().contains(it))
        {
            self.cluster
                .retire(node, format!("the operator stops n{node}, which may depose each leader"));
        }
        self.connect_everyone(now);
    }

    fn connect_everyone(&mut self, now: Millis) {
        let Cluster { faults, trace, .. } = &mut self.cluster;
        faults.replace(None, trace);
        let text = "all nodes are now connected, and must catch up without new requests";
        trace.push(Record::Lab(text.to_owned()));
        let (nodes, goal) = (self.in_service(), Goal::CatchUpQuietly);
        self.phase = Phase::Progress { since: now, nodes, goal };
    }

    fn on_progress(&mut self, goal: Goal, now: Millis) -> Result<(), Stop> {
        match goal {
            Goal::Serve => self.connect_everyone(now),
            Goal::CatchUpQuietly if self.cluster.plan.stage > Stage::Elections => {
                let Cluster { trace, clients, checkers, .. } = &mut self.cluster;
                trace.push(Record::Lab("requests resume, and must succeed".to_owned()));
                clients.read_everything();
                let goal = Goal::CatchUp(checkers.logs.commit_index());
                self.phase = Phase::Progress { since: now, nodes: self.in_service(), goal };
            }
            Goal::CatchUpQuietly | Goal::CatchUp(_) => return Err(Stop::Passed),
        }
        Ok(())
    }
}

/// Returns the nodes that the first check of progress must do without, if there is such a check.
fn choose_minority(cluster: &Cluster<'_>, nodes: &[NodeId]) -> Option<Vec<NodeId>> {
    let (plan, rng) = (cluster.plan, KeyedRng::new(cluster.plan.seed).named("majority"));
    // With outdated configurations, a correct Raft may need more than a majority of the latest one.
    if plan.is_calm || plan.stage == Stage::Membership {
        return None;
    }
    match host::latest_leader(&cluster.hosts) {
        Some(leader) if plan.loses_leader => Some(vec![leader]),
        Some(_) | None if rng.happens(50) => None,
        Some(_) | None => Some(rng.sample(nodes.to_vec(), (nodes.len() - 1) / 2)),
    }
}
