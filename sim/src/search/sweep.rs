//! Runs many seeds in parallel and merges the results.
//!
//! ```text
//!   next seed --> thread: draw, run --> tally
//!             --> thread: draw, run --> tally  --merged--> failures, counters, one hash
//! ```
//! The result does not depend on the number of threads, or on which thread ran which seed.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;

use super::origin::Origin;
use super::watch_plan;
use crate::base::bug::{Bug, bug_variable};
use crate::base::counters::Counters;
use crate::base::keyed_rng::mix;
use crate::base::time::Micros;
use crate::base::violation::{Invariant, Violation};
use crate::base::watchdog::{self, Limits};
use crate::plan::generator::Generated;
use crate::plan::{Ignored, Plan};
use crate::run::world::Fields;
use crate::run::{Engine, Outcome, simulate};

/// The configuration for simulating a range of seeds.
#[derive(Clone, Debug)]
pub struct Sweep {
    /// The seeds to run.
    pub seeds: Range<u64>,
    /// The engine that schedules the actors.
    pub engine: Engine,
    /// The planted bug to enable, if the build includes planted bugs.
    pub planted: Option<Bug>,
    /// The number of parallel runs.
    pub threads: usize,
    /// Stop after this many failures. The result includes the lowest failing seeds.
    pub enough: usize,
    /// The checks that the generated plans skip.
    pub ignored: Ignored,
}

/// The combined results of many runs.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// The number of runs.
    pub runs: u64,
    /// The failed runs, sorted by seed.
    pub failures: Vec<Failure>,
    /// The event counters, summed over all runs.
    pub counters: Counters,
    /// The total virtual time.
    pub simulated: Micros,
    /// The API request fields that any run has set.
    pub fields: Fields,
    /// A hash of the hashes of all runs, which does not depend on their order.
    pub hash: u64,
}

/// A run that violated an invariant.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed of the run.
    pub seed: u64,
    /// The engine that ran it.
    pub engine: Engine,
    /// The planted bug that it ran with.
    pub planted: Option<Bug>,
    /// The invariant violation.
    pub violation: Violation,
    pub(crate) ignored: Ignored,
}

impl Failure {
    /// Returns the variables that select the run in `make sim` and `make shrink`. Those try the raw
    /// engine first.
    fn variables(&self) -> String {
        let engine = if self.engine == Engine::Raw { "" } else { " ENGINE=madsim" };
        format!(
            "{}{engine}{}{}",
            self.origin(),
            bug_variable(self.planted),
            self.ignored.variable()
        )
    }

    /// Regenerates the plan that failed.
    #[must_use]
    pub fn plan(&self) -> Plan {
        let mut plan = Generated::new(self.seed, self.planted).plan;
        plan.settings.ignore = self.ignored;
        plan
    }

    /// Returns the seed that identifies the plan.
    #[must_use]
    pub fn origin(&self) -> Origin {
        Origin::Seed(self.seed)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, engine, violation, .. } = self;
        writeln!(f, "seed {seed}, engine {engine}: {violation}")?;
        if violation.invariant == Invariant::Termination {
            violation.backtrace.fmt(f)?;
        }
        write!(f, "  replay: make sim {}", self.variables())?;
        if self.violation.is_shrinkable() {
            write!(f, "\n  shrink: make shrink {}", self.variables())?;
        }
        Ok(())
    }
}

impl Sweep {
    /// Creates a sweep over `seeds` that uses all CPUs.
    #[must_use]
    pub fn new(seeds: Range<u64>, engine: Engine) -> Self {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        Self { seeds, engine, planted: None, threads, enough: usize::MAX, ignored: Ignored::NONE }
    }

    /// Runs the seeds, calling `on_run` after every run.
    pub fn run(&self, on_run: impl Fn() + Sync) -> Tally {
        self.run_each(&|seed| {
            let sweep = self.clone();
            let guard = watchdog::watch(Limits::SEARCH, move |found| {
                sweep.failure(seed, found).to_string()
            });
            let mut plan = Generated::new(seed, self.planted).plan;
            plan.settings.ignore = self.ignored;
            let outcome = simulate(plan, self.engine, self.planted, None);
            drop(guard);
            on_run();
            outcome
        })
    }

    /// Like [`Self::run`], with the plans of `plan_of`. Its failures cannot regenerate them.
    pub fn run_plans(
        &self,
        plan_of: impl Fn(u64) -> Plan + Sync,
        on_run: impl Fn(&Plan, &Outcome) + Sync,
    ) -> Tally {
        self.run_each(&|seed| {
            let plan = plan_of(seed);
            let _guard = watch_plan(&plan, self.planted);
            let outcome = simulate(plan.clone(), self.engine, self.planted, None);
            on_run(&plan, &outcome);
            outcome
        })
    }

    fn run_each(&self, run: &(dyn Fn(u64) -> Outcome + Sync)) -> Tally {
        let next = AtomicU64::new(self.seeds.start);
        let total = Mutex::new(Tally::default());
        thread::scope(|scope| {
            for _ in 0..self.threads.max(1) {
                scope.spawn(|| self.work(&next, &total, run));
            }
        });
        let mut tally = total.into_inner().unwrap_or_else(PoisonError::into_inner);
        tally.failures.sort_by_key(|failure| failure.seed);
        tally
    }

    /// Claims seeds in ascending order, so that no seed below a failing one is skipped.
    fn work(&self, next: &AtomicU64, total: &Mutex<Tally>, run: &dyn Fn(u64) -> Outcome) {
        loop {
            let failed = total.lock().unwrap_or_else(PoisonError::into_inner).failures.len();
            // The counter stops at the end, which may be the largest number.
            let advance = |seed: u64| (seed < self.seeds.end).then(|| seed + 1);
            let Ok(seed) = next.try_update(Ordering::Relaxed, Ordering::Relaxed, advance) else {
                return;
            };
            if failed >= self.enough {
                return;
            }
            let one = self.tally(seed, run(seed));
            total.lock().unwrap_or_else(PoisonError::into_inner).merge(one);
        }
    }

    fn failure(&self, seed: u64, violation: Violation) -> Failure {
        let Self { engine, planted, ignored, .. } = *self;
        Failure { seed, engine, planted, violation, ignored }
    }

    fn tally(&self, seed: u64, outcome: Outcome) -> Tally {
        let failure = outcome.verdict.err().map(|violation| self.failure(seed, violation));
        Tally {
            runs: 1,
            failures: failure.into_iter().collect(),
            counters: outcome.counters,
            simulated: outcome.simulated,
            fields: outcome.fields,
            hash: mix(mix(seed) ^ outcome.hash),
        }
    }
}

impl Tally {
    fn merge(&mut self, other: Self) {
        self.runs += other.runs;
        self.failures.extend(other.failures);
        self.counters.merge(&other.counters);
        self.simulated += other.simulated;
        self.fields.merge(&other.fields);
        self.hash = self.hash.wrapping_add(other.hash);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_offers_to_shrink_only_cluster_failures() {
        for (invariant, offered) in [(Invariant::Liveness, true), (Invariant::SmallWorlds, false)] {
            let violation = Violation::new(invariant, String::new());
            let report = Sweep::new(7..8, Engine::Raw).failure(7, violation).to_string();
            assert!(report.contains("replay: make sim SEED=7"), "{report}");
            assert_eq!(report.contains("make shrink"), offered, "{report}");
        }
    }
}
