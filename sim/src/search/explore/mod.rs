//! Guided search. It prefers busy plans that combine rare features. Plans that reach rare coverage
//! are kept in a corpus, and are mutated once fresh plans stop reaching anything new.
//!
//! ```text
//!   several busy plans --> the one with the rarest parts --+
//!                                                          +--> run --> coverage --+
//!   a corpus plan --mutate---------------------------------+     |                 |
//!        ^                                                       +--> a finding    |
//!        +---------------- one plan is kept per coverage feature ------------------+
//! ```
//! The design follows from the planted bugs. Most of those that random seeds find late need two or
//! three rare features in one run, and a plan that finds a bug often finds it again with another
//! seed.
//!
//! The same seed and number of runs give the same search, with any number of threads.

pub mod choice;
pub mod compare;
pub mod corpus;
pub mod features;
pub mod vary;

use std::path::{Path, PathBuf};
use std::time::Instant;
use std::{fs, io};

use quorate_core::random::Random;

use crate::base::bug::{Bug, bug_variable};
use crate::base::keyed_rng::fold;
use crate::base::violation::Violation;
use crate::plan::Plan;
use crate::plan::generator::{Density, Generated};
use crate::search::origin::Origin;
use crate::search::parallel::in_order;
use crate::search::shrink::Budget;
use choice::Choice;
use corpus::Corpus;
use features::reach;

/// After a batch that reached nothing new, one in this many plans is a mutation from the corpus.
const MUTATE_ONE_IN: u64 = 4;
/// The number of candidate seeds for each fresh plan.
const CANDIDATES: u64 = 10;
/// The number of plans that are generated before any result is used. A fixed size allows parallel
/// runs and keeps the search deterministic.
const BATCH: u64 = 8;
/// The upper bound on plan seeds, which keeps them readable.
const SEED_LIMIT: u64 = 1 << 32;

/// A guided search.
pub struct Search {
    random: Random,
    planted: Option<Bug>,
    choice: Choice,
    corpus: Corpus,
    runs: u64,
    /// Whether the last batch has reached nothing new.
    is_stuck: bool,
}

/// The default directory for failing plans.
pub const FOLDER: &str = "target/explore";

/// A plan that breaks an invariant.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The plan.
    pub plan: Plan,
    /// The violation that it causes.
    pub violation: Violation,
}

impl Finding {
    /// The file that [`Self::save`] writes.
    #[must_use]
    pub fn file(&self, folder: &Path) -> PathBuf {
        folder.join(format!("{:016x}.plan", fold(self.plan.to_string().as_bytes())))
    }

    /// Writes the plan into a folder. Returns a report with the violation and the commands to
    /// replay and shrink it.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn save(&self, folder: &Path, planted: Option<Bug>) -> io::Result<String> {
        let file = self.file(folder);
        fs::create_dir_all(folder)?;
        fs::write(&file, self.plan.to_string())?;
        let (origin, bug) = (Origin::File(file.clone()), bug_variable(planted));
        let (file, violation) = (file.display(), &self.violation);
        let mut report = format!(
            "plan {file}: {violation}\n{}  replay: make sim {origin}{bug}",
            violation.backtrace
        );
        if violation.is_shrinkable() {
            report += &format!("\n  shrink: make shrink {origin}{bug}");
        }
        Ok(report)
    }
}

impl Search {
    /// Creates a search, optionally with a planted bug.
    #[must_use]
    pub fn new(seed: u64, planted: Option<Bug>) -> Self {
        let random = Random::new(seed);
        let (choice, corpus) = (Choice::default(), Corpus::default());
        Self { random, planted, choice, corpus, runs: 0, is_stuck: false }
    }

    /// Runs plans until one fails, or the budget is spent. `each` is called after every run.
    pub fn run(
        &mut self,
        budget: Budget,
        threads: usize,
        each: &(impl Fn() + Sync),
    ) -> Option<Finding> {
        let (start, end) = (Instant::now(), self.runs.saturating_add(budget.runs));
        while self.runs < end && start.elapsed() < budget.time {
            let plans: Vec<Plan> =
                (0..BATCH.min(end - self.runs)).map(|_| self.next_plan()).collect();
            let planted = self.planted;
            let work = |plan: &Plan| {
                let reached = reach(plan.clone(), planted);
                each();
                reached
            };
            let mut results = Vec::new();
            in_order(&plans, threads, work, |result| results.push(result));
            self.is_stuck = true;
            for (plan, (outcome, reached)) in plans.into_iter().zip(results) {
                self.runs += 1;
                if let Err(violation) = outcome.verdict {
                    return Some(Finding { plan, violation });
                }
                self.is_stuck &= self.corpus.add(plan, &reached) == 0;
            }
        }
        None
    }

    /// Chooses the next plan to run.
    pub fn next_plan(&mut self) -> Plan {
        let Self { random, planted, choice, corpus, is_stuck, .. } = self;
        if *is_stuck
            && random.below(MUTATE_ONE_IN) == 0
            && let Some(plan) = corpus.pick(random)
        {
            return vary::vary(plan.clone(), random.below(SEED_LIMIT), random);
        }
        let seeds = (0..CANDIDATES).map(|_| random.below(SEED_LIMIT));
        let chosen = choice
            .pick(seeds.map(|seed| Generated::with_density(seed, Density::Busy, *planted).plan));
        chosen.expect("there are seeds to choose from")
    }

    /// How many plans were run.
    #[must_use]
    pub const fn runs(&self) -> u64 {
        self.runs
    }

    /// Returns the retained plans and their coverage.
    #[must_use]
    pub const fn corpus(&self) -> &Corpus {
        &self.corpus
    }
}
