//! Runs with lock clients, which few seeds generate, and the demonstration of a lock without
//! fencing.

use quorate_sim::base::counters::{Counter, Counters};
use quorate_sim::base::violation::Invariant;
use quorate_sim::plan::Plan;
use quorate_sim::run::{Engine, simulate};

const PLAN: &str = include_str!("../../../traces/seen/a_lock_without_fencing.plan");

#[test]
fn a_paused_holder_writes_unless_it_is_fenced() {
    let plan: Plan = PLAN.parse().expect("a plan");
    let outcome = simulate(plan.clone(), Engine::Raw, None, None);
    let violation = outcome.verdict.as_ref().expect_err("a lost lock was written under");
    assert_eq!(violation.invariant, Invariant::Fenced, "{violation}");
    let shown = outcome.explanation(&plan).expect("the clients saw it").to_string();
    assert!(shown.contains("a former lock holder's write succeeded"), "{shown}");
    assert!(shown.contains("(A) lock client 0") && shown.contains("(B) lock client 1"), "{shown}");

    let mut fenced = plan;
    fenced.settings.unfenced_writes = false;
    assert_eq!(simulate(fenced, Engine::Raw, None, None).verdict, Ok(()));
}

#[test]
fn locks_have_one_holder_under_faults() {
    run_with_lock_clients(30);
}

#[test]
#[ignore = "long: run `make test-long`"]
fn locks_have_one_holder_under_faults_at_length() {
    run_with_lock_clients(150);
}

fn run_with_lock_clients(seeds: u64) {
    let mut counters = Counters::default();
    for seed in 1..=seeds {
        let plan = Plan::draw(seed);
        // The scenario "slow links" already has all the load that its links can carry.
        let is_saturated = plan.settings.bandwidth > 0 && !plan.settings.has_peer_streams();
        let plan = if is_saturated { plan } else { plan.with_lock_clients() };
        let outcome = simulate(plan, Engine::Raw, None, None);
        assert_eq!(outcome.verdict, Ok(()), "seed {seed} with lock clients");
        counters.merge(&outcome.counters);
    }
    for counter in Counter::OF_LOCKS {
        let count = counters.get(counter);
        assert!(count > 20 * seeds / 150, "{}: {count}", counter.name());
    }
}
