//! Generated plans pass on both engines. A failure prints its replay command.

use std::ops::Range;

use quorate_seeds::selected_seeds;
use quorate_sim::base::counters::Counter;
use quorate_sim::report::replay::assert_all_held;
use quorate_sim::run::Engine;
use quorate_sim::run::engine::NO_MADSIM;
use quorate_sim::search::sweep::{Sweep, Tally};

use crate::coverage::Coverage;

/// A sweep stops after this many failures, as `make sweep` does.
const MAX_FAILURES: usize = 10;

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

/// Runs the seeds that `QUORATE_SIM_SEEDS` selects, or else `default`, and checks their invariants.
///
/// Returns the results only for the default seeds, because others need not cover anything.
fn sweep(engine: Engine, default: Range<u64>) -> Option<Tally> {
    assert!(engine.is_built(), "the madsim engine is missing: {NO_MADSIM}");
    let seeds = selected_seeds().unwrap_or(default.clone());
    let mut sweep = Sweep::new(seeds.clone(), engine);
    sweep.enough = MAX_FAILURES;
    let tally = sweep.run(|| {});
    Coverage::from(&tally).report(&format!("seeds {seeds:?} on the {engine} engine"));
    assert_all_held(&tally);
    (seeds == default).then_some(tally)
}

/// The raw engine is a plain event queue.
#[test]
fn seeds_pass_on_the_raw_engine() {
    let Some(tally) = sweep(Engine::Raw, 1..1001) else { return };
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

/// The madsim engine runs the same plans, with actors as tasks in random order.
#[test]
fn seeds_pass_on_the_madsim_engine() {
    let Some(tally) = sweep(Engine::Madsim, 1..201) else { return };
    for counter in [Counter::Elections, Counter::Truncations, Counter::Restarts, Counter::Responses]
    {
        assert!(tally.counters.get(counter) > 0, "no {} in 200 runs", counter.name());
    }
}
