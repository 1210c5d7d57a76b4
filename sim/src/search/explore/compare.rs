//! Drawing at random against guided search: how many runs each takes to find planted bugs.
//!
//! ```text
//!   candidates --at random, from some seeds--> the slowest --at random and guided, from others--> medians
//! ```
//! Those on which chance was hard once would seem slow. So the hunts that choose the slowest bugs are not
//! those that are compared.
//!
//! Not here: the bugs (`sim/bugs`).

use std::fmt;
use std::time::Duration;

use quorate_core::random::Random;

use super::{SEEDS, Search};
use crate::base::bug::Bug;
use crate::base::cpu_time::processor_time;
use crate::run::Engine;
use crate::search::bugs::median;
use crate::search::shrink::Budget;
use crate::search::sweep::Sweep;

/// How to compare.
#[derive(Clone, Copy, Debug)]
pub struct Comparison {
    /// Decides from where each hunt begins.
    pub seed: u64,
    /// How often a bug is hunted in each way.
    pub times: u64,
    /// A hunt ends after so many runs.
    pub most: u64,
    /// How many runs at once.
    pub threads: usize,
}

/// What hunts for a bug took: the median of the runs, and processor time of all of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Cost {
    /// Runs until the bug was found, or as many as were allowed.
    pub runs: u64,
    /// Processor time; none where the system does not tell it.
    pub time: Option<Duration>,
}

/// How a bug is hunted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Way {
    /// Each plan is drawn from a seed.
    Random,
    /// By a search that has run nothing before.
    Guided,
}

impl Comparison {
    /// The bugs that take the most runs at random, the slowest first.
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
    pub fn hunt(&self, bug: Bug, way: Way, each: &(impl Fn() + Sync)) -> Cost {
        let (mut random, before) = (Random::new(self.seed), processor_time());
        let starts: Vec<u64> = (0..self.times).map(|_| random.below(SEEDS)).collect();
        let runs = starts.into_iter().map(|start| match way {
            Way::Random => self.draw(bug, start, each),
            Way::Guided => self.search(bug, start, each),
        });
        let runs = median(runs.collect()).unwrap_or_default();
        let time = before.and_then(|before| processor_time()?.checked_sub(before));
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
    /// The medians, each by itself.
    #[must_use]
    pub fn median(all: &[Self]) -> Self {
        let runs = median(all.iter().map(|cost| cost.runs).collect()).unwrap_or_default();
        let time = median(all.iter().filter_map(|cost| cost.time).collect());
        Self { runs, time }
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>6}", self.runs)?;
        match self.time {
            Some(time) => write!(f, " {:>6.0} s", time.as_secs_f64()),
            None => write!(f, " {:>8}", "-"),
        }
    }
}
