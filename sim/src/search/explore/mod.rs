//! Guided search: busy plans that put rare things together are run first. Plans that reached something rare
//! are kept, and varied once new ones reach nothing new.
//!
//! ```text
//!   some busy plans ----> the one with the rarest parts --+
//!                                                         +--> run --> what it reached --+
//!   a kept plan --vary-----------------------------------+      |                       |
//!        ^                                                       +--> a finding          |
//!        +------------- for each thing that was reached, a plan is kept ----------------+
//! ```
//! Planted bugs show what helps. Most of those that seeds find late need two or three rare things in one run; and a
//! plan that finds a bug often finds it again when only chance is drawn anew.
//!
//! Invariants:
//! - X1. The same seed and as many runs give the same search, on however many threads.
//!
//! Not here: which seed comes next (`choice.rs`), what counts as reached (`features.rs`), which plans are kept
//! (`corpus.rs`), how they are varied (`vary.rs`), how it compares with seeds in their order (`compare.rs`).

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
use crate::base::fate::fold;
use crate::base::violation::Violation;
use crate::plan::generator::{Density, Generator};
use crate::plan::text::Format;
use crate::plan::types::Plan;
use crate::search::origin::Origin;
use crate::search::parallel::in_order;
use crate::search::shrink::Budget;
use choice::Choice;
use corpus::Corpus;
use features::reach;

/// One in so many plans is a kept one that is varied, unless the last batch has reached something new.
const VARIED: u64 = 4;
/// From so many seeds the next one is chosen.
const SEEDS_EACH: u64 = 10;
/// So many plans are made before anything is learned from them, so that several can run at once (X1).
const BATCH: u64 = 8;
/// The seeds of plans are below this one, so that they are easy to read.
const SEEDS: u64 = 1 << 32;

/// A guided search, whose corpus stores plans as `P`.
pub struct Search<P = Plan> {
    generator: Generator,
    store: fn(Plan) -> P,
    random: Random,
    planted: Option<Bug>,
    choice: Choice,
    corpus: Corpus<P>,
    runs: u64,
    /// Whether the last batch has reached nothing new.
    is_stuck: bool,
}

/// Where plans that fail are written, unless said otherwise.
pub const FOLDER: &str = "target/explore";

/// A plan that breaks an invariant.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Finding {
    /// The plan.
    pub plan: Plan,
    /// What did not hold.
    pub violation: Violation,
}

impl Finding {
    /// The file that [`Self::save`] writes.
    #[must_use]
    pub fn file(&self, folder: &Path, format: Format) -> PathBuf {
        folder.join(format!("{:016x}.plan", fold(self.plan.text(format).as_bytes())))
    }

    /// Writes the plan into a folder. Returns lines that tell what did not hold, and how to go on.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn save(&self, folder: &Path, planted: Option<Bug>, format: Format) -> io::Result<String> {
        let file = self.file(folder, format);
        fs::create_dir_all(folder)?;
        fs::write(&file, self.plan.text(format))?;
        let (origin, bug) = (Origin::File(file.clone()), bug_variable(planted));
        let (file, violation) = (file.display(), &self.violation);
        let mut report = format!(
            "plan {file}, engine raw: {violation}\n  replay: make sim {origin} ENGINE=raw{bug}"
        );
        if violation.is_shrinkable() {
            report += &format!("\n  shrink: make shrink {origin}{bug}");
        }
        Ok(report)
    }
}

impl Search {
    /// A search that has not run anything yet, with a planted bug if there is one.
    #[must_use]
    pub fn new(seed: u64, planted: Option<Bug>) -> Self {
        Self::with(seed, planted, Generator::Current, |plan| plan)
    }
}

impl<P: Clone + Into<Plan>> Search<P> {
    pub(crate) fn with(
        seed: u64,
        planted: Option<Bug>,
        generator: Generator,
        store: fn(Plan) -> P,
    ) -> Self {
        let random = Random::new(seed);
        let (choice, corpus) = (Choice::default(), Corpus::default());
        Self { generator, store, random, planted, choice, corpus, runs: 0, is_stuck: false }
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
                self.is_stuck &= self.corpus.add((self.store)(plan), &reached) == 0;
            }
        }
        None
    }

    /// The plan that is to be run next.
    pub fn next_plan(&mut self) -> Plan {
        let Self { generator, random, planted, choice, corpus, is_stuck, .. } = self;
        if *is_stuck
            && random.below(VARIED) == 0
            && let Some(plan) = corpus.pick(random)
        {
            return vary::vary(plan.clone().into(), *generator, random.below(SEEDS), random);
        }
        let seeds = (0..SEEDS_EACH).map(|_| random.below(SEEDS));
        let chosen =
            choice.pick(seeds.map(|seed| generator.with_density(seed, Density::Busy, *planted)));
        chosen.expect("there are seeds to choose from")
    }

    /// How many plans were run.
    #[must_use]
    pub const fn runs(&self) -> u64 {
        self.runs
    }

    /// The plans that are kept, and what they have reached.
    #[must_use]
    pub const fn corpus(&self) -> &Corpus<P> {
        &self.corpus
    }
}
