//! Shrinks a failing plan by removing everything that the failure does not need.
//!
//! ```text
//!   +--> members --> faults --> clients, operations --> time --> settings --> words --+
//!   |    each candidate is run: if the same invariant still fails, it is the plan     |
//!   |    from here on                                                                 |
//!   +---------------- again, until a round has changed nothing -----------------------+
//!   then: background work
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

mod background;
mod expectation;
mod parts;
mod settings;
mod time;
mod trial;
mod words;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use crate::base::bug::Bug;
use crate::base::keyed_rng::fold;
use crate::base::time::{Micros, SECOND};
use crate::base::violation::{Invariant, Violation};
use crate::base::watchdog::Limits;
use crate::plan::Plan;
use crate::plan::validation::problems;

pub use self::trial::{Runner, Supervision, Trial};

/// A candidate may take this many times as long as the original plan.
const TIME_FACTOR: u32 = 10;
/// And at least this long, in CPU time.
const MIN_TIME: Duration = Duration::from_secs(1);
/// While a loop is shrunk, each candidate that is adopted uses this much CPU time.
const LOOP_TIME: Duration = Duration::from_millis(if cfg!(optimized) { 200 } else { 2000 });
/// A smaller plan is not worth a run that has twice as many events, and this many more.
const LENGTH_SLACK: u64 = 1000;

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
    /// The number of events in the original plan's run, and in this one's.
    pub lengths: (u64, u64),
    /// How many candidates were run.
    pub runs: u64,
    /// How long it took, in real time.
    pub took: Duration,
    /// Whether no further reduction was found before the budget ran out.
    pub complete: bool,
}

/// Called after each candidate, with the number of runs and the best plan so far. It can stop the
/// search.
pub type Each<'a> = &'a mut dyn FnMut(u64, &Plan) -> ControlFlow<()>;

/// Shrinks a plan whose cluster has failed in the run `original`. Returns `None` if that run has
/// passed, or if the plan also fails without the planted bug.
///
/// The small worlds are not run: their failures do not depend on the plan.
pub fn shrink(
    plan: Plan,
    planted: Option<Bug>,
    original: &Trial,
    budget: Budget,
    runner: &mut dyn Runner,
    each: Each<'_>,
) -> Option<Shrunk> {
    let violation = original.violation.as_ref()?;
    let time = MIN_TIME.max(original.cpu_time * TIME_FACTOR);
    let limits = Limits { step: time, run: Some(time), blocked: Some(time * 60) };
    let plain = Supervision { limits, keeps_events: false };
    let supervision = if violation.invariant == Invariant::Termination {
        Supervision { limits: Limits { step: LOOP_TIME, ..limits }, keeps_events: true }
    } else {
        plain
    };
    let mut fails = |candidate: &Plan| {
        let trial = runner.run(candidate, planted, supervision);
        let is_same = trial.violation.as_ref().is_some_and(|found| is_same(violation, found));
        // A plan that also fails without the bug shows nothing about it.
        let is_accepted = is_same
            && (planted.is_none() || runner.run(candidate, None, plain).violation.is_none());
        is_accepted.then_some(trial)
    };
    let (mut shrunk, trial) = shrink_while(plan, budget, &mut fails, each)?;
    let run = |plan: &Plan| runner.run(plan, None, plain);
    shrunk.plan.expect = expectation::after_fix(&shrunk.plan, planted, &trial, run);
    shrunk.violation = trial.violation;
    Some(shrunk)
}

/// Shrinks a plan, and returns the result with its run. `keeps` runs a candidate, and returns its
/// run if the candidate may replace the plan. Returns `None` if `keeps` rejects the original plan.
pub fn shrink_while(
    plan: Plan,
    budget: Budget,
    keeps: &mut dyn FnMut(&Plan) -> Option<Trial>,
    each: Each<'_>,
) -> Option<(Shrunk, Trial)> {
    let start = Instant::now();
    let before = Size::from(&plan);
    let trial = keeps(&plan)?;
    let (length, tried) = (trial.length, BTreeSet::new());
    let mut shrinker = Shrinker {
        plan,
        trial,
        original_length: length,
        keeps,
        tried,
        runs: 0,
        accepted: 0,
        budget,
        is_stopped: false,
        start,
        each,
    };
    // Even if the rounds do not finish, some time remains for the settings.
    shrinker.budget.time = budget.time / 4 * 3;
    shrinker.use_small_segments();
    shrinker.rounds();
    let complete = !shrinker.is_spent();
    shrinker.budget = budget;
    shrinker.simplify_settings();
    shrinker.remove_background();
    shrinker.use_default_segments();
    let Shrinker { plan, trial, runs, .. } = shrinker;
    let (lengths, took) = ((length, trial.length), start.elapsed());
    Some((Shrunk { plan, violation: None, before, lengths, runs, took, complete }, trial))
}

/// The smallest plan so far, and what was spent to find it.
struct Shrinker<'a> {
    plan: Plan,
    /// The run of `plan`.
    trial: Trial,
    /// The number of events in the first run.
    original_length: u64,
    keeps: &'a mut dyn FnMut(&Plan) -> Option<Trial>,
    /// Candidates that were run, by the hash of their text.
    tried: BTreeSet<u64>,
    runs: u64,
    accepted: u64,
    budget: Budget,
    is_stopped: bool,
    start: Instant,
    each: Each<'a>,
}

impl Shrinker<'_> {
    fn rounds(&mut self) {
        // The steps that shorten runs the most come first, which speeds up the others.
        let steps: [fn(&mut Self); 12] = [
            Self::skip_recovery,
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
    fn attempt(&mut self, candidate: Plan) -> bool {
        let length = self.trial.length.min(self.original_length);
        self.attempt_within(candidate, 2 * length + LENGTH_SLACK)
    }

    /// The same, for a candidate whose run may have at most `max_length` events.
    fn attempt_within(&mut self, mut candidate: Plan, max_length: u64) -> bool {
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
        let trial = (self.keeps)(&candidate).filter(|trial| trial.length <= max_length);
        let is_adopted = trial.is_some();
        if let Some(trial) = trial {
            self.accepted += 1;
            self.plan = candidate;
            self.trial = trial;
        }
        self.is_stopped = (self.each)(self.runs, &self.plan).is_break();
        is_adopted
    }

    /// A plan that a program has built may have invalid lines, but shrinking adds none.
    fn is_valid(&self, candidate: &Plan) -> bool {
        let lines = |plan| problems(plan).into_iter().map(move |problem| problem.line.text(plan));
        lines(candidate).all(|line| lines(&self.plan).any(|known| known == line))
    }

    fn is_spent(&self) -> bool {
        self.is_stopped || self.runs >= self.budget.runs || self.start.elapsed() >= self.budget.time
    }
}

/// Whether two violations are of the same invariant and, for assertions and loops, at the same place.
fn is_same(one: &Violation, other: &Violation) -> bool {
    let letters = |text: &str| text.chars().filter(|c| c.is_alphabetic()).collect::<String>();
    one.invariant == other.invariant
        && (!matches!(one.invariant, Invariant::Assertion | Invariant::Termination)
            || letters(&one.what) == letters(&other.what))
}
