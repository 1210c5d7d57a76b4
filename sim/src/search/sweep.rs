//! Runs many seeds on several threads, and adds up the results.
//!
//! ```text
//!   next seed --> thread: draw, run --> tally
//!             --> thread: draw, run --> tally  --merged--> failures, counters, one hash
//! ```
//! The result does not depend on how many threads there are, nor on which of them ran which seed.
//!
//! Not here: how results are printed (`main.rs`).

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;

use super::origin::Origin;
use crate::base::bug::{Bug, bug_variable};
use crate::base::counters::Counters;
use crate::base::fate::mix;
use crate::base::time::Micros;
use crate::base::violation::Violation;
use crate::base::watchdog;
use crate::plan::generator::Generator;
use crate::plan::types::Plan;
use crate::run::world::Fields;
use crate::run::{Engine, simulate};

/// What to run.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Sweep {
    /// The seeds.
    pub seeds: Range<u64>,
    /// Who decides when an actor runs.
    pub engine: Engine,
    /// A planted bug, in a build that has them.
    pub planted: Option<Bug>,
    /// Which plans the seeds generate.
    pub generator: Generator,
    /// How many runs at once.
    pub threads: usize,
    /// End when so many seeds have failed, with the lowest of them.
    pub enough: usize,
}

/// The results of many runs, added up.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Tally {
    /// How many there were.
    pub runs: u64,
    /// Those that failed, by seed.
    pub failures: Vec<Failure>,
    /// What happened in all of them.
    pub counters: Counters,
    /// How long they were in virtual time.
    pub simulated: Micros,
    /// The fields of the API's requests that they have set.
    pub fields: Fields,
    /// A hash of the hashes of all runs, which does not depend on their order.
    pub hash: u64,
}

/// A run in which an invariant did not hold.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Failure {
    /// Its seed.
    pub seed: u64,
    /// Its engine.
    pub engine: Engine,
    /// The planted bug that it ran with.
    pub planted: Option<Bug>,
    /// The generator of its plan.
    pub generator: Generator,
    /// What did not hold.
    pub violation: Violation,
}

impl Failure {
    /// Two lines: what did not hold, and the command that shows it again.
    #[must_use]
    pub fn with_replay(&self) -> String {
        let Self { seed, engine, violation, .. } = self;
        let replay = format!("{} ENGINE={engine}{}", self.origin(), bug_variable(self.planted));
        format!("seed {seed}, engine {engine}: {violation}\n  replay: make sim {replay}")
    }

    /// The plan that failed.
    #[must_use]
    pub fn plan(&self) -> Plan {
        self.generator.plan(self.seed, self.planted)
    }

    /// Where that plan comes from.
    #[must_use]
    pub fn origin(&self) -> Origin {
        Origin::Seed(self.seed, self.generator)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.with_replay())?;
        if self.violation.is_shrinkable() {
            write!(f, "\n  shrink: make shrink {}{}", self.origin(), bug_variable(self.planted))?;
        }
        Ok(())
    }
}

impl Sweep {
    /// A sweep over all seeds, on all processors.
    #[must_use]
    pub fn new(seeds: Range<u64>, engine: Engine) -> Self {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        Self {
            seeds,
            engine,
            planted: None,
            generator: Generator::Current,
            threads,
            enough: usize::MAX,
        }
    }

    /// Runs them. `each` is called after every run.
    pub fn run(&self, each: impl Fn() + Sync) -> Tally {
        let next = AtomicU64::new(self.seeds.start);
        let total = Mutex::new(Tally::default());
        thread::scope(|scope| {
            for _ in 0..self.threads.max(1) {
                scope.spawn(|| self.work(&next, &total, &each));
            }
        });
        let mut tally = total.into_inner().unwrap_or_else(PoisonError::into_inner);
        tally.failures.sort_by_key(|failure| failure.seed);
        tally
    }

    /// Takes seeds in order, so that all below a failed one have run at the end.
    fn work(&self, next: &AtomicU64, total: &Mutex<Tally>, each: &(impl Fn() + Sync)) {
        loop {
            let failed = total.lock().unwrap_or_else(PoisonError::into_inner).failures.len();
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= self.seeds.end || failed >= self.enough {
                return;
            }
            let one = self.run_one(seed);
            total.lock().unwrap_or_else(PoisonError::into_inner).merge(one);
            each();
        }
    }

    fn run_one(&self, seed: u64) -> Tally {
        let Self { engine, planted, generator, .. } = *self;
        let failed = move |violation| Failure { seed, engine, planted, generator, violation };
        let _guard = watchdog::watch(move |violation| failed(violation).with_replay());
        let outcome = simulate(generator.plan(seed, planted), engine, planted, None);
        let failure = outcome.verdict.err().map(failed);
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
