//! Compares random and guided search by the number of runs that each needs to find planted bugs.
//!
//! ```text
//!   bugs --random search--> the slowest --both searches, from other seeds--> medians
//! ```
//! A bug may seem slow because of one unlucky search. So the searches that select the slowest bugs
//! use other seeds than those that are compared.

use std::fmt;
use std::time::Duration;

use quorate_core::random::Random;

use super::{SEED_LIMIT, Search};
use crate::base::bug::Bug;
use crate::base::usage::Usage;
use crate::run::Engine;
use crate::search::bugs::median;
use crate::search::shrink::Budget;
use crate::search::sweep::Sweep;

/// The parameters of a comparison.
#[derive(Clone, Copy, Debug)]
pub struct Comparison {
    /// Determines the starting seed of each search.
    pub seed: u64,
    /// The number of searches per bug and strategy.
    pub times: u64,
    /// The maximum number of runs per search.
    pub most: u64,
    /// The number of parallel runs.
    pub threads: usize,
}

/// The cost of finding a bug: the median number of runs, and the total CPU time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Cost {
    /// The runs until the bug was found, or the limit.
    pub runs: u64,
    /// The CPU time.
    pub time: Duration,
}

/// A search strategy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Way {
    /// Each plan is drawn from a seed.
    Random,
    /// A guided search that starts with an empty corpus.
    Guided,
}

impl Comparison {
    /// Returns the bugs that random search takes the most runs to find, slowest first.
    pub fn slowest(&self, among: &[Bug], count: usize, each: &(impl Fn() + Sync)) -> Vec<Bug> {
        if among.len() <= count {
            return among.to_vec();
        }
        let choice = Self { seed: self.seed.wrapping_add(1), ..*self };
        let hunt = |bug: &Bug| (choice.hunt(*bug, Way::Random, each).runs, *bug);
        let mut all: Vec<(u64, Bug)> = among.iter().map(hunt).collect();
        all.sort_by(|one, other| other.cmp(one));
        all.into_iter().take(count).map(|(_, bug)| bug).collect()
    }

    /// Hunts a bug several times.
    pub fn hunt(&self, bug: Bug, strategy: Way, each: &(impl Fn() + Sync)) -> Cost {
        let (mut random, before) = (Random::new(self.seed), Usage::now());
        let starts: Vec<u64> = (0..self.times).map(|_| random.below(SEED_LIMIT)).collect();
        let runs = starts.into_iter().map(|start| match strategy {
            Way::Random => self.draw(bug, start, each),
            Way::Guided => self.search(bug, start, each),
        });
        let runs = median(runs.collect()).unwrap_or_default();
        let time = Usage::now().cpu_time - before.cpu_time;
        Cost { runs, time }
    }

    fn draw(&self, bug: Bug, start: u64, each: &(impl Fn() + Sync)) -> u64 {
        let sweep = Sweep::new(start..start + self.most, Engine::Raw);
        let sweep = Sweep { planted: Some(bug), threads: self.threads, enough: 1, ..sweep };
        let caught = sweep.run(each).failures.into_iter().next();
        caught.map_or(self.most, |failure| failure.seed - start + 1)
    }

    fn search(&self, bug: Bug, start: u64, each: &(impl Fn() + Sync)) -> u64 {
        let mut search = Search::new(start, Some(bug));
        let budget = Budget { runs: self.most, time: Duration::MAX };
        let _ = search.run(budget, self.threads, each);
        search.runs()
    }
}

impl Cost {
    /// Returns the median of each field separately.
    #[must_use]
    pub fn median(all: &[Self]) -> Self {
        let runs = median(all.iter().map(|cost| cost.runs).collect()).unwrap_or_default();
        let time = median(all.iter().map(|cost| cost.time).collect()).unwrap_or_default();
        Self { runs, time }
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>6} {:>6.0} s", self.runs, self.time.as_secs_f64())
    }
}
