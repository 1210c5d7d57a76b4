//! Generated plans reach the scenarios that they target.

use std::collections::BTreeSet;

use quorate_sim::base::counters::Counter;
use quorate_sim::plan::{FaultKind, Plan};
use quorate_sim::run::{Engine, simulate};

type PlanFilter = fn(&Plan) -> bool;

/// A nonzero counter proves little: a scenario could still be missed in nearly all runs that target
/// it.
#[test]
fn plans_reach_their_target_scenarios() {
    let copies = |plan: &Plan| {
        let copy = plan.faults.iter().any(|fault| matches!(fault.what, FaultKind::OldCopy(_)));
        copy && plan.settings.spare_machines == 0
    };
    let targets: [(Counter, PlanFilter, usize); 3] = [
        (Counter::Authentications, |plan| plan.settings.auth, 10),
        (Counter::OldCopiesRestored, copies, 5),
        (Counter::ChunksCorrupted, |plan| plan.settings.corrupt_chunk_every > 0, 5),
    ];
    for (counter, filter, min) in targets {
        let plans = (1..).map(Plan::draw).filter(filter).take(20);
        let outcomes = plans.map(|plan| simulate(plan, Engine::Raw, None, None));
        let reached = outcomes.filter(|outcome| outcome.counters.get(counter) > 0).count();
        assert!(reached >= min, "{}: in {reached} of 20 such runs", counter.name());
    }
}

#[test]
fn plans_with_the_latest_features_change_a_key_twice_in_a_revision() {
    let plans = (1..).map(Plan::draw).filter(|plan| plan.settings.repeated_txn_keys).take(20);
    let repeats = |plan: &Plan| {
        let history = simulate(plan.clone(), Engine::Raw, None, None).history.unwrap();
        history.revealed().iter().any(|revision| {
            let keys: BTreeSet<_> = revision.events.iter().map(|event| &event.kv.key).collect();
            keys.len() < revision.events.len()
        })
    };
    let reached = plans.filter(repeats).count();
    assert!(reached >= 8, "in {reached} of 20 such runs");
}
