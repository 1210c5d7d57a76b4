//! The diagnosis against the true cause.

use quorate_sim::base::counters::Counter;
use quorate_sim::base::violation::Invariant;
use quorate_sim::plan::{Actor, FaultKind, Plan};
use quorate_sim::run::{Engine, simulate};

fn plans() -> impl Iterator<Item = Plan> {
    (1001..).map(Plan::draw).filter(|plan| plan.settings.diagnosis_check)
}

#[test]
fn every_lasting_fault_is_named_and_every_hung_disk_releases_its_watchers() {
    diagnose(15);
}

#[test]
#[ignore = "long: run `make test-long`"]
fn every_lasting_fault_is_named_and_every_hung_disk_releases_its_watchers_at_length() {
    diagnose(60);
}

fn diagnose(count: usize) {
    // A member receives nothing, but one peer still receives from it.
    let one_way = plans().filter(|plan| plan.to_string().contains(" with 0 in drops")).take(4);
    for plan in plans().take(count).chain(one_way) {
        let (seed, faults) = (plan.settings.seed, plan.faults.len());
        let is_hang =
            |it: &FaultKind| matches!(it, FaultKind::Stall(_, Actor::Wal | Actor::Applier));
        let hangs = plan.faults.iter().any(|fault| is_hang(&fault.what));
        let outcome = simulate(plan, Engine::Raw, None, None);
        assert_eq!(outcome.verdict, Ok(()), "seed {seed}");
        assert_eq!(outcome.counters.get(Counter::FaultsDiagnosed), faults as u64, "seed {seed}");
        assert!(!hangs || outcome.counters.get(Counter::HungDisks) == 1, "seed {seed}");
    }
}

#[test]
fn a_long_link_is_slow_only_beyond_the_supported_round_trip() {
    for plan in plans().filter(|plan| !plan.latencies.is_empty()).take(3) {
        for (percent, is_slow) in [(23, false), (40, true)] {
            let (mut plan, seed) = (plan.clone(), plan.settings.seed);
            plan.latencies[0].latency = plan.settings.election_timeout * percent / 100;
            let outcome = simulate(plan, Engine::Raw, None, None);
            assert_eq!(outcome.verdict, Ok(()), "seed {seed}");
            assert_eq!(outcome.counters.get(Counter::FaultsDiagnosed), u64::from(is_slow));
        }
    }
}

#[test]
fn a_problem_that_the_plan_does_not_name_fails_the_check() {
    let mut plan = plans().find(|it| it.faults.is_empty() && it.latencies.is_empty()).unwrap();
    plan.settings.latency = plan.settings.election_timeout * 2 / 5;
    let verdict = simulate(plan, Engine::Raw, None, None).verdict;
    assert_eq!(verdict.map_err(|it| it.invariant), Err(Invariant::Diagnosis));
}
