//! Shrinks a failing plan by removing everything that the failure does not need.
//!
//! ```text
//!   +--> members --> faults --> clients, operations --> time --> settings --> words --+
//!   |    each candidate is run: if the same invariant still fails, it is the plan     |
//!   |    from here on                                                                 |
//!   +---------------- again, until a round has changed nothing -----------------------+
//! ```
//! This works because random decisions are independent of each other (`base/keyed_rng.rs`). Removing one
//! fault or operation does not change the decisions about the others, so the failure usually
//! remains. When an operation is removed, the later ones of its client keep their times.
//!
//! Invariants:
//! - The result violates the same invariant as the original. For an assertion it must be the same
//!   assertion, because almost any nonsense trips one.
//! - With a planted bug, the result passes without that bug.
//! - The same plan and number of runs give the same result, unless the time limit is reached.

mod expectation;
mod parts;
mod settings;
mod time;
mod words;

use std::collections::BTreeSet;
use std::fmt;
use std::time::{Duration, Instant};

use crate::base::bug::Bug;
use crate::base::keyed_rng::fold;
use crate::base::time::{Micros, SECOND};
use crate::base::violation::{Invariant, Violation};
use crate::plan::Plan;
use crate::plan::validation::problems;
use crate::run::Outcome;
use crate::run::{Engine, simulate_cluster};
use crate::search::watch_plan;

/// The limits on shrinking.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// The maximum number of candidates to run.
    pub runs: u64,
    /// The maximum wall-clock time.
    pub time: Duration,
}

impl Default for Budget {
    fn default() -> Self {
        Self { runs: 20_000, time: Duration::from_secs(10) }
    }
}

/// The size of a plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Size {
    /// Faults.
    pub faults: usize,
    /// Operations of clients.
    pub ops: usize,
    /// Members of the cluster.
    pub members: u64,
    /// Clients.
    pub clients: u64,
    /// How long the faults last.
    pub duration: Micros,
}

impl From<&Plan> for Size {
    fn from(plan: &Plan) -> Self {
        let settings = &plan.settings;
        Self {
            faults: plan.faults.len(),
            ops: plan.ops.len(),
            members: settings.members,
            clients: settings.clients,
            duration: settings.duration,
        }
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { faults, ops, members, clients, duration } = *self;
        let parts = [
            (faults as u64, "fault"),
            (ops as u64, "operation"),
            (members, "member"),
            (clients, "client"),
        ];
        for (count, what) in parts {
            write!(f, "{count} {what}{}, ", if count == 1 { "" } else { "s" })?;
        }
        write!(f, "{} s", duration as f64 / SECOND as f64)
    }
}

/// The result of shrinking.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The plan, including what a replay must reach.
    pub plan: Plan,
    /// Its violation, or `None` if it was shrunk for a property other than a failure.
    pub violation: Option<Violation>,
    /// The size of the original plan.
    pub before: Size,
    /// How many candidates were run.
    pub runs: u64,
    /// How long it took, in real time.
    pub took: Duration,
    /// Whether no further reduction was found before the budget ran out.
    pub complete: bool,
}

/// A progress callback, called for each candidate with the number of runs and the size of the
/// current plan.
pub type Each<'a> = &'a mut dyn FnMut(u64, Size);

/// Shrinks a plan whose cluster fails on the raw engine. Returns `None` if the cluster passes.
///
/// The small worlds are not run: their failures do not depend on the plan.
pub fn shrink(plan: Plan, planted: Option<Bug>, budget: Budget, each: Each<'_>) -> Option<Shrunk> {
    let raw = |plan: &Plan, planted| {
        let _guard = watch_plan(plan, planted);
        simulate_cluster(plan.clone(), Engine::Raw, planted, None)
    };
    let violation = raw(&plan, planted).verdict.err()?;
    let mut fails = |candidate: &Plan| {
        let outcome = raw(candidate, planted);
        let same = outcome.verdict.as_ref().is_err_and(|found| is_same(&violation, found));
        // A plan that also fails without the bug shows nothing about it.
        let is_accepted = same && (planted.is_none() || raw(candidate, None).verdict.is_ok());
        is_accepted.then_some(outcome)
    };
    let (mut shrunk, outcome) = shrink_while(plan, budget, &mut fails, each)?;
    shrunk.plan.expect = expectation::after_fix(&shrunk.plan, planted, &outcome);
    shrunk.violation = outcome.verdict.err();
    Some(shrunk)
}

/// Shrinks a plan, and returns the result with its outcome. `keeps` runs a candidate, and returns
/// its outcome if the candidate may replace the plan. Returns `None` if `keeps` rejects the
/// original plan.
pub fn shrink_while(
    plan: Plan,
    budget: Budget,
    keeps: &mut dyn FnMut(&Plan) -> Option<Outcome>,
    each: Each<'_>,
) -> Option<(Shrunk, Outcome)> {
    let start = Instant::now();
    let before = Size::from(&plan);
    let outcome = keeps(&plan)?;
    let tried = BTreeSet::new();
    let mut shrinker =
        Shrinker { plan, outcome, keeps, tried, runs: 0, accepted: 0, budget, start, each };
    // Even if the rounds do not finish, some time remains for the settings.
    shrinker.budget.time = budget.time / 4 * 3;
    shrinker.use_small_segments();
    shrinker.rounds();
    let complete = !shrinker.is_spent();
    shrinker.budget = budget;
    shrinker.simplify_settings();
    shrinker.use_default_segments();
    let Shrinker { plan, outcome, runs, .. } = shrinker;
    let shrunk = Shrunk { plan, violation: None, before, runs, took: start.elapsed(), complete };
    Some((shrunk, outcome))
}

/// The smallest plan so far, and what was spent to find it.
struct Shrinker<'a> {
    plan: Plan,
    /// The outcome of `plan`.
    outcome: Outcome,
    keeps: &'a mut dyn FnMut(&Plan) -> Option<Outcome>,
    /// Candidates that were run, by the hash of their text.
    tried: BTreeSet<u64>,
    runs: u64,
    accepted: u64,
    budget: Budget,
    start: Instant,
    each: Each<'a>,
}

impl Shrinker<'_> {
    fn rounds(&mut self) {
        // The steps that shorten runs the most come first, which speeds up the others.
        let steps: [fn(&mut Self); 11] = [
            Self::drop_unsent,
            Self::drop_members,
            Self::drop_faults,
            Self::drop_latencies,
            Self::drop_clients,
            Self::drop_lock_clients,
            Self::drop_ops,
            Self::renumber_clients,
            Self::shorten,
            Self::simplify_settings,
            Self::simplify_words,
        ];
        loop {
            let accepted = self.accepted;
            for step in steps {
                // For a long plan, even generating the candidates can take minutes.
                if self.is_spent() {
                    return;
                }
                step(self);
            }
            if self.accepted == accepted {
                return;
            }
        }
    }

    /// Runs a new, valid candidate, and adopts it if it still fails. Returns whether it was
    /// adopted.
    fn attempt(&mut self, mut candidate: Plan) -> bool {
        if self.is_spent() {
            return false;
        }
        candidate.prune();
        if candidate == self.plan {
            return false;
        }
        let fresh = self.tried.insert(fold(candidate.to_string().as_bytes()));
        if !fresh || !self.is_valid(&candidate) {
            return false;
        }
        self.runs += 1;
        (self.each)(self.runs, Size::from(&self.plan));
        let Some(outcome) = (self.keeps)(&candidate) else { return false };
        self.accepted += 1;
        (self.plan, self.outcome) = (candidate, outcome);
        true
    }

    /// A plan that a program has built may have invalid lines, but shrinking adds none.
    fn is_valid(&self, candidate: &Plan) -> bool {
        let lines = |plan| problems(plan).into_iter().map(move |problem| problem.line.text(plan));
        lines(candidate).all(|line| lines(&self.plan).any(|known| known == line))
    }

    fn is_spent(&self) -> bool {
        self.runs >= self.budget.runs || self.start.elapsed() >= self.budget.time
    }
}

/// Whether two violations are of the same invariant and, for assertions, of the same assertion.
fn is_same(one: &Violation, other: &Violation) -> bool {
    let letters = |text: &str| text.chars().filter(|c| c.is_alphabetic()).collect::<String>();
    one.invariant == other.invariant
        && (one.invariant != Invariant::Assertion || letters(&one.what) == letters(&other.what))
}
