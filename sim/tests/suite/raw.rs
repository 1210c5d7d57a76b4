//! A thousand runs on the raw engine, a plain event queue. A failure prints its replay command.

use std::collections::BTreeSet;

use quorate_sim::base::counters::Counter;
use quorate_sim::plan::types::FaultKind;
use quorate_sim::plan::types::Plan;
use quorate_sim::report::summary::assert_all_held;
use quorate_sim::run::{Engine, simulate};
use quorate_sim::search::sweep::Sweep;

/// An invariant checks the cause of each, which proves little unless they are frequent.
const DEGRADATIONS: [Counter; 11] = [
    Counter::ArchiveGaps,
    Counter::ArchiveOverflows,
    Counter::BasesAbandoned,
    Counter::ResponsesDelayed,
    Counter::ResponsesCanceled,
    Counter::ResponsesUnpinned,
    Counter::EventsAcrossCompactions,
    Counter::AppendsPaused,
    Counter::SlowDiskTransfers,
    Counter::FullDiskTransfers,
    Counter::StallTransfers,
];

#[test]
fn a_thousand_seeds_pass_and_cover_every_counter_and_field() {
    let tally = Sweep::new(1..1001, Engine::Raw).run(|| {});
    assert_all_held(&tally);
    let missing = tally.counters.missing();
    let names: Vec<&str> = missing.iter().map(|counter| counter.name()).collect();
    assert!(names.is_empty(), "never happened in {} runs: {}", tally.runs, names.join(", "));
    for counter in DEGRADATIONS {
        let runs = tally.counters.runs_with(counter);
        assert!(runs >= 20, "{}: in {runs} runs", counter.name());
    }
    let overlaps = tally.counters.overlaps();
    assert_eq!(overlaps.missing(), [], "{overlaps}");
    let unset: Vec<String> = tally.fields.unset().collect();
    assert!(unset.is_empty(), "no plan has set {}", unset.join(", "));
}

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
