//! Measures an ordinary run of a plan, by observing the cluster between its events.
//!
//! The measured period ends at the plan's `duration`. The run then continues through recovery, so
//! every invariant is checked as in `make sim`.

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_checks::history::Operation;

use super::text::take;
use super::{Request, Run};
use crate::base::counters::Counter;
use crate::base::ids::{id, index_of};
use crate::base::time::{Micros, Span};
use crate::base::{panics, spec};
use crate::cluster::{Cluster, links};
use crate::plan::domain::{Domain as _, TIME};
use crate::plan::text::parser::Source;
use crate::plan::text::{HEADER, Parsed};
use crate::plan::{Actor, Ignored, upgrade};
use crate::run::Engine;
use crate::run::engine::raw::Steps;
use crate::run::world::World;
use crate::search::watch_plan;

/// A valid plan without a seed.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    /// The plan stays text, because `workload` expands differently for each seed.
    lines: String,
    period: Range<Micros>,
    pub ignored: Ignored,
    /// What the upgrade of a saved experiment has changed.
    pub warnings: Vec<String>,
}

impl Setup {
    pub(crate) fn read(header: &str, mut lines: Vec<Source<'_>>) -> Result<Self, String> {
        let start = take(&mut lines, "measure-from", |time| TIME.parse(time))?.unwrap_or(0);
        let ignored = take(&mut lines, "ignore", str::parse)?.unwrap_or_default();
        let upgraded = upgrade::experiment_variant(header, &lines);
        let parsed =
            Parsed::from_statements(&upgraded.statements).map_err(|error| error.to_string())?;
        if let Some(first) = parsed.problems.into_iter().next() {
            return Err(first);
        }
        if parsed.plan.engine() != Engine::Raw {
            return Err("an experiment runs on the raw engine; remove the `engine` line".to_owned());
        }
        let period = start..parsed.plan.settings.duration;
        if period.is_empty() {
            let (start, end) = (Span(start), Span(period.end));
            return Err(format!("measure-from ({start}) must be less than duration ({end})"));
        }
        Ok(Self {
            lines: upgraded.statements.iter().flat_map(|it| [&it.text, "\n"]).collect(),
            period,
            ignored,
            warnings: upgraded.warnings,
        })
    }

    pub(crate) fn plan_text(&self, seed: u64) -> String {
        let ignore = if self.ignored.is_empty() {
            String::new()
        } else {
            format!("ignore {}\n", self.ignored)
        };
        format!("{HEADER}\nseed {seed}\n{ignore}{}", self.lines)
    }

    pub(crate) fn measure(&self, seed: u64) -> Run {
        // A panic of a member is a verdict, so this one is a bug in the simulator.
        panics::catch(|| self.simulate(seed)).unwrap_or_else(|panic| {
            panic!("the simulator failed: {panic}\n{}", self.plan_text(seed))
        })
    }

    fn simulate(&self, seed: u64) -> Run {
        let plan = Parsed::lenient(&self.plan_text(seed)).expect("the plan was validated").plan;
        let _guard = watch_plan(&plan, None);
        let clients = plan.ops.iter().map(|op| (u64::from(op.number), op.client)).collect();
        let mut steps = Steps::new(World::new(plan, None, None));
        let observed = observe(&mut steps, self.period.clone());
        while steps.step() {}
        let outcome = steps.close();
        let operations = outcome.history.iter().flat_map(|history| history.operations());
        Run {
            seed,
            requests: operations.filter_map(|it| self.request(it, &clients)).collect(),
            violation: outcome.verdict.err(),
            without_effect: outcome.unused.faults,
            ..observed
        }
    }

    /// Converts an operation of the plan that was sent during the period.
    fn request(&self, operation: &Operation, clients: &BTreeMap<u64, u8>) -> Option<Request> {
        let (client, sent) = (*clients.get(&operation.number.0)?, operation.invoked.0);
        let succeeded = operation.response().and(operation.returned());
        self.period.contains(&sent).then(|| Request {
            client,
            kind: operation.request.kind(),
            is_write: operation.request.may_write(),
            is_rejected: operation.response().is_none() && operation.returned().is_some(),
            sent,
            latency: succeeded.filter(|at| at.0 < self.period.end).map(|at| at.0 - sent),
        })
    }
}

/// Advances a run to the end of `period`, and measures its members.
fn observe(steps: &mut Steps, period: Range<Micros>) -> Run {
    while steps.due().is_some_and(|due| due < period.start) {
        steps.step();
    }
    let (term, messages) = totals(steps.world().cluster());
    let (mut run, mut now) = (Run::default(), period.start);
    while let Some(due) = steps.due() {
        let next = due.clamp(now, period.end);
        run.leader = working_leader(steps.world().cluster()).map(|member| id(member).0);
        if run.leader.is_none() {
            run.leaderless += next - now;
        }
        now = next;
        if now == period.end {
            break;
        }
        steps.step();
    }
    let (last_term, all_messages) = totals(steps.world().cluster());
    Run { terms: last_term.saturating_sub(term), messages: all_messages - messages, ..run }
}

/// Returns the highest term, and the number of messages so far.
fn totals(cluster: &Cluster) -> (u64, u64) {
    let terms = (0..cluster.hosts.len()).map(|member| cluster.raft_model.log(member).hard.term.0);
    (terms.fold(0, u64::max), cluster.out.counters.get(Counter::Sent))
}

/// Returns the leader that a quorum follows and can exchange messages with. The role alone says
/// little: without CheckQuorum, a partitioned leader keeps it forever.
fn working_leader(cluster: &Cluster) -> Option<usize> {
    let following = |member: usize| {
        let host = cluster.hosts.get(member).filter(|host| !host.is_stalled(Actor::Consensus))?;
        host.view().map(|view| (view.term, view.leader))
    };
    let leader = cluster.leader()?;
    let own = following(leader)?;
    let reaches = |from, to| {
        !cluster.network.is_cut(from, to)
            && !cluster.network.loses_everything(from)
            && links::has_live_route(cluster, from, to)
    };
    let follows = |voter| {
        voter == leader
            || (following(voter) == Some(own) && reaches(leader, voter) && reaches(voter, leader))
    };
    let voters = cluster.raft_model.configuration_of(leader);
    spec::is_quorum(voters, |voter| follows(index_of(voter))).then_some(leader)
}
