//! Enables planted bugs one at a time, and counts the seeds needed to find each.
//!
//! A simulator that finds no bugs proves nothing. So each planted bug must be found within a number
//! of seeds, by an invariant that it is expected to violate, and the same plan must pass without
//! it. The failing plan is then shrunk, to measure how much a person would have to read.
//!
//! A search that starts from a recorded seed shows that the bug is found, but not how quickly.

mod seeds;

use std::fmt;
use std::ops::Range;

use crate::base::bug::Bug;
use crate::run::simulate_cluster;
use crate::search::shrink::{self, Budget, Each, Runner, Shrunk, Supervision};
use crate::search::sweep::{Failure, Sweep};

pub use seeds::{Seeds, with_recorded_seed};

/// Whether this build has planted bugs.
#[must_use]
pub const fn has_planted_bugs() -> bool {
    cfg!(planted)
}

/// The error message for a build without planted bugs.
pub const NOT_PLANTED: &str =
    "this build contains no planted bugs: use `make bugs`, or add BUG=name to the make command";

/// The search for one bug.
#[derive(Clone, Debug)]
pub struct Hunt {
    /// The planted bug.
    pub bug: Bug,
    /// The recorded seed that was tried first.
    pub recorded: Option<u64>,
    /// The first run that found it.
    pub caught: Option<Failure>,
    /// Whether the plan of that run also fails without the bug, and so shows nothing about it.
    pub fails_without_bug: bool,
    /// How many seeds it took, or how many were run without finding it.
    pub seeds: u64,
    /// The shrunk plan of that run.
    pub shrunk: Option<Shrunk>,
}

/// The header of the results table. In the seeds column, `#7` is not a count, but a recorded seed
/// that still finds the bug.
pub const TABLE_HEADER: &str =
    "bug                                            seeds faults    ops seconds  invariant";

/// Searches for one bug: first with its recorded seed, if any, and then with all seeds of the
/// sweep. `on_run` is called after every run.
///
/// # Panics
/// If this build has no planted bugs.
pub fn hunt(bug: Bug, recorded: Option<u64>, sweep: &Sweep, on_run: &(impl Fn() + Sync)) -> Hunt {
    assert!(has_planted_bugs(), "{NOT_PLANTED}");
    let search = |seeds: Range<u64>| {
        let first = seeds.start;
        let until_failure = Sweep { seeds, planted: Some(bug), enough: 1, ..sweep.clone() };
        let tally = until_failure.run(on_run);
        let caught = tally.failures.into_iter().next();
        let seeds = caught.as_ref().map_or(tally.runs, |failure| failure.seed - first + 1);
        let fails_without_bug = caught.as_ref().is_some_and(|failure| {
            simulate_cluster(failure.plan(), sweep.engine, None, None).verdict.is_err()
        });
        Hunt { bug, recorded, caught, fails_without_bug, seeds, shrunk: None }
    };
    if let Some(again) =
        recorded.map(|seed| search(seed..seed + 1)).filter(Hunt::found_by_expected_invariant)
    {
        return again;
    }
    let mut hunt = search(sweep.seeds.clone());
    while let Some(unexpected) = hunt
        .caught
        .as_ref()
        .filter(|_| !hunt.found_by_expected_invariant() && !hunt.fails_without_bug)
    {
        let next = search(unexpected.seed + 1..sweep.seeds.end);
        if next.caught.is_none() {
            break;
        }
        hunt = Hunt { seeds: hunt.seeds + next.seeds, ..next };
    }
    hunt
}

impl Hunt {
    /// Whether the bug was found by an invariant that it is expected to violate.
    #[must_use]
    pub fn found_by_expected_invariant(&self) -> bool {
        let is_expected = |failure: &Failure| self.bug.may_break(failure.violation.invariant);
        self.caught.as_ref().is_some_and(is_expected) && !self.fails_without_bug
    }

    /// Whether the recorded seed was enough.
    #[must_use]
    pub fn found_by_recorded_seed(&self) -> bool {
        let seed = self.caught.as_ref().map(|failure| failure.seed);
        self.found_by_expected_invariant() && self.recorded == seed
    }

    /// Shrinks the plan that has found the bug.
    pub fn shrink(&mut self, budget: Budget, runner: &mut dyn Runner, each: Each<'_>) {
        let Some(failure) = &self.caught else { return };
        let (mut plan, planted) = (failure.plan(), Some(self.bug));
        plan.settings.engine = Some(failure.engine);
        let original = runner.run(&plan, planted, Supervision::FIRST);
        self.shrunk = shrink::shrink(plan, planted, &original, budget, runner, each);
    }
}

/// The medians over all shrunk plans: faults, operations, and seconds that shrinking took.
#[must_use]
pub fn medians(hunts: &[Hunt]) -> Option<(usize, usize, f64)> {
    let shrunk = || hunts.iter().filter_map(|hunt| hunt.shrunk.as_ref());
    let faults = median(shrunk().map(|shrunk| shrunk.plan.faults.len()).collect())?;
    let ops = median(shrunk().map(|shrunk| shrunk.plan.ops.len()).collect())?;
    let took = median(shrunk().map(|shrunk| shrunk.took).collect())?;
    Some((faults, ops, took.as_secs_f64()))
}

/// Returns the median, or the greater of the two middle values.
pub(crate) fn median<T: Ord + Copy>(mut all: Vec<T>) -> Option<T> {
    all.sort_unstable();
    all.get(all.len() / 2).copied()
}

impl fmt::Display for Hunt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = match &self.caught {
            None => "MISSED",
            Some(_) if self.fails_without_bug => "FAILS",
            Some(_) if self.found_by_expected_invariant() => "caught",
            // Found, but only by an unexpected invariant.
            Some(_) => "ASTRAY",
        };
        let seeds = match self.recorded.filter(|_| self.found_by_recorded_seed()) {
            Some(seed) => format!("#{seed}"),
            None => self.seeds.to_string(),
        };
        write!(f, "{:<38}{word:<8}{seeds:>7} ", self.bug.name())?;
        match &self.shrunk {
            None => write!(f, "{:>6} {:>6} {:>7}", "-", "-", "-")?,
            Some(Shrunk { plan, took, .. }) => {
                let (faults, ops, seconds) =
                    (plan.faults.len(), plan.ops.len(), took.as_secs_f64());
                write!(f, "{faults:>6} {ops:>6} {seconds:>7.1}")?;
            }
        }
        match &self.caught {
            None => f.write_str("  -")?,
            Some(failure) => write!(f, "  {}", failure.violation.invariant)?,
        }
        match self.recorded.filter(|_| !self.found_by_recorded_seed()) {
            None => Ok(()),
            Some(seed) => write!(f, " (recorded seed {seed} no longer finds it)"),
        }
    }
}
