//! Shrinking removes everything from a plan that its failure does not need. The core violates no
//! invariant, so these tests use a rare event as the failure; `make bugs` shrinks real ones.

use std::ops::ControlFlow;
use std::time::Duration;

use quorate_sim::base::bug::Bug;
use quorate_sim::base::counters::Counter;
use quorate_sim::plan::Plan;
use quorate_sim::run::{Engine, simulate, simulate_cluster};
use quorate_sim::search::replay::replay;
use quorate_sim::search::shrink::{
    Budget, Runner, Shrunk, Size, Supervision, Trial, shrink, shrink_while,
};

/// The time limit is generous, so that only the run count matters.
const BUDGET: Budget = Budget { runs: 3_000, time: Duration::from_secs(600) };

struct InProcess;

impl Runner for InProcess {
    fn run(&mut self, plan: &Plan, planted: Option<Bug>, _: Supervision) -> Trial {
        simulate_cluster(plan.clone(), plan.engine(), planted, None).into()
    }
}

fn continues(_: u64, _: &Plan) -> ControlFlow<()> {
    ControlFlow::Continue(())
}

fn shrink_failure(plan: Plan, budget: Budget) -> Option<Shrunk> {
    let original = InProcess.run(&plan, None, Supervision::FIRST);
    shrink(plan, None, &original, budget, &mut InProcess, &mut continues)
}

fn reaches(counter: Counter) -> impl Fn(&Plan) -> Option<Trial> {
    move |plan| {
        let outcome = simulate(plan.clone(), Engine::Raw, None, None);
        (outcome.verdict.is_ok() && outcome.counters.get(counter) > 0).then(|| outcome.into())
    }
}

/// Shrinks a plan that reaches the counter. Asserts that few faults and operations remain, with
/// their original numbers.
#[track_caller]
fn shrunk(counter: Counter) -> Plan {
    let mut reproduces = reaches(counter);
    let before = smallest(&reproduces);
    let shrunk = shrink_while(before.clone(), BUDGET, &mut reproduces, &mut continues);
    let Shrunk { plan, complete, .. } = shrunk.expect("the plan reaches the counter").0;
    let size = Size::from(&plan);
    assert!(complete, "{}: {size}", counter.name());
    assert!((1..=3).contains(&size.faults) && size.ops <= 20, "{}: {size}", counter.name());
    assert!(reproduces(&plan).is_some(), "{}", counter.name());
    for fault in &plan.faults {
        assert!(before.faults.iter().any(|other| other.id == fault.id), "{fault}");
    }
    for op in &plan.ops {
        assert!(before.ops.iter().any(|other| other.number == op.number), "{op}");
    }
    assert_eq!(before.settings.seed, plan.settings.seed);
    plan
}

/// Among large plans, returns the matching one with the fewest operations. Plans with lock clients
/// or v2 requests are excluded, because those run regardless of the remaining operations.
fn smallest(reproduces: &impl Fn(&Plan) -> Option<Trial>) -> Plan {
    let mut plans: Vec<Plan> = (1..200).map(Plan::draw).collect();
    plans.retain(|plan| plan.settings.lock_clients == 0 && !plan.settings.v2_requests);
    plans.retain(|plan| plan.faults.len() > 6 && plan.ops.len() > 60);
    plans.sort_by_key(|plan| plan.ops.len());
    plans.into_iter().find(|plan| reproduces(plan).is_some()).expect("the sweep sees every counter")
}

#[test]
fn a_rare_event_needs_few_faults_and_operations() {
    shrunk(Counter::Truncations);
    shrunk(Counter::BackendRollbacks);
}

#[test]
fn shrinking_is_deterministic() {
    assert_eq!(shrunk(Counter::Truncations), shrunk(Counter::Truncations));
}

#[test]
fn shrinking_stops_at_its_budget_and_reports_that_it_is_incomplete() {
    let reproduces = |plan: &Plan| Some(simulate(plan.clone(), Engine::Raw, None, None).into());
    let few_runs = Budget { runs: 2, ..BUDGET };
    let no_time = Budget { time: Duration::ZERO, ..BUDGET };
    for (budget, runs) in [(few_runs, 2), (no_time, 0)] {
        let shrunk =
            shrink_while(Plan::draw(1), budget, &mut { reproduces }, &mut continues).unwrap().0;
        assert_eq!((shrunk.runs, shrunk.complete), (runs, false));
    }
}

#[test]
fn a_plan_that_holds_is_not_shrunk() {
    assert!(shrink_failure(Plan::draw(1), BUDGET).is_none());
}

/// Removing a member must also remove the plan's references to it.
#[test]
fn every_candidate_is_a_plan_that_can_be_run() {
    let last_is_undialled = |plan: &Plan| {
        plan.settings.members > 1 && plan.settings.undialable_member == plan.settings.members
    };
    let plan = (1..2000).map(Plan::draw).find(last_is_undialled).expect("seeds draw such plans");
    let mut reproduces = |candidate: &Plan| {
        let read = candidate.to_string().parse::<Plan>();
        assert_eq!(read.as_ref(), Ok(candidate));
        Some(simulate(candidate.clone(), Engine::Raw, None, None).into())
    };
    let shrunk = shrink_while(plan, BUDGET, &mut reproduces, &mut continues)
        .expect("every candidate matches")
        .0;
    assert_eq!(shrunk.plan.settings.members, 1);
}

#[test]
fn only_the_settings_that_matter_remain() {
    let text = "quorate plan 4\nmembers 1\nclients 1\nduration 3s\nbackups on\nsmall-request-queues on\n\
                range-step-keys 7\nnetwork messages\nfast-failover off\nvalue-cache-bytes 9";
    let mut reproduces = reaches(Counter::Backups);
    let shrunk = shrink_while(text.parse().unwrap(), BUDGET, &mut reproduces, &mut continues);
    let text = shrunk.unwrap().0.plan.to_string();
    let keywords: Vec<_> = text.lines().skip(1).filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(keywords, ["members", "duration", "clients", "backups", "recovery-check"]);
}

/// The missing fence stands in for a real bug, which the shrinker cannot switch off.
#[test]
fn a_shrunk_plan_passes_once_its_bug_is_fixed() {
    let plan = include_str!("../../../traces/seen/a_lock_without_fencing.plan").parse().unwrap();
    let budget = Budget { runs: 30, ..BUDGET };
    let mut plan = shrink_failure(plan, budget).unwrap().plan;
    assert_eq!(plan.expect.at_least, [(Counter::Elections, 1)]);
    plan.settings.unfenced_writes = false;
    assert_eq!(replay(&plan), Ok(()));
}

#[test]
fn a_shrunk_run_has_neither_a_recovery_nor_much_background_work() {
    let text = "quorate plan 4\nduration 20s\nfault at 3s for 1s crash leader";
    let mut reproduces = |plan: &Plan| {
        let outcome = simulate(plan.clone(), Engine::Raw, None, None);
        (outcome.counters.get(Counter::Elections) >= 2).then(|| outcome.into())
    };
    let shrunk = shrink_while(text.parse().unwrap(), BUDGET, &mut reproduces, &mut continues);
    let Shrunk { plan, lengths: (before, after), .. } = shrunk.unwrap().0;
    assert!(after * 5 < before, "{before} events became {after}:\n{plan}");
}
