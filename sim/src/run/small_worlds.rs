//! Small worlds: the randomized tests that a seed runs in addition to its cluster. They are the
//! model worlds, which test one component each, and a startup fault scenario.
//!
//! In a cluster, a rare bug in one component must coincide with a fault and with a client that
//! notices it. A model world (`core/testkit`) drives that component alone, and compares it with a
//! reference model after each step. Each seed runs half of the worlds.
//!
//! A world depends only on the seed. The cluster's plan and events are unrelated to its failure, so
//! a replay shows the world's own steps, and there is no plan to shrink.

use std::sync::mpsc;

use quorate_testkit::narration::{NEW_RUN, with_reader};
use quorate_testkit::worlds::{self, World};

use crate::base::bug::{Bug, bug_variable};
use crate::base::shell::quote;
use crate::base::violation::{Invariant, Violation};
use crate::base::watchdog::Limits;
use crate::base::{audits, panics, watchdog};
use crate::plan::Plan;
use crate::run::startup::{StartupPlan, live_copies};
use crate::run::{Narrator, has_small_worlds};

/// A model world describes its setup in its first steps.
const SCENARIO_STEPS: usize = 3;

/// A simulation that is independent of the cluster.
#[derive(Clone, Copy, Debug)]
pub enum SmallWorld {
    /// A model world.
    Model(World),
    /// The startup plan.
    Startup,
}

/// The first small world that fails for a seed.
#[derive(Clone, Debug)]
pub struct WorldFailure {
    /// The world.
    pub world: SmallWorld,
    /// The verdict of the seed.
    pub violation: Violation,
    /// The steps that led to the failure.
    pub steps: Vec<String>,
    /// What the world observed: the verdict without its guarantee and commands.
    pub actual: String,
    seed: u64,
}

/// Runs the model worlds of a seed, and its startup plan.
pub fn try_small_worlds(seed: u64) -> Result<(), Violation> {
    SmallWorld::of_seed(seed).try_for_each(|world| world.run(seed, None))
}

impl SmallWorld {
    fn models() -> impl Iterator<Item = Self> {
        worlds::ALL.iter().copied().chain([live_copies::WORLD]).map(Self::Model)
    }

    fn of_seed(seed: u64) -> impl Iterator<Item = Self> {
        Self::models().skip((seed % 2) as usize).step_by(2).chain([Self::Startup])
    }

    /// The name in reports and in `run --world`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Model(world) => world.name,
            Self::Startup => "startup plan",
        }
    }

    /// What the world checks, in one line.
    #[must_use]
    pub fn guarantee(self) -> &'static str {
        match self {
            Self::Model(world) => world.guarantee,
            Self::Startup => "current members serve every acknowledged write, and stale ones exit",
        }
    }

    /// Every small world.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::models().chain([Self::Startup])
    }

    /// Runs the world. A reader receives each step as it happens.
    ///
    /// # Errors
    /// A check of the world fails.
    pub fn run(self, seed: u64, reader: Option<Narrator>) -> Result<(), Violation> {
        self.check(seed, reader).map_err(|actual| self.violation(seed, &actual))
    }

    /// Like [`Self::run`], but the error is only what the world observed.
    fn check(self, seed: u64, mut reader: Option<Narrator>) -> Result<(), Violation> {
        audits::enable();
        match self {
            Self::Model(world) => panics::catch_assertion(|| match reader {
                Some(reader) => with_reader(reader, || (world.run)(seed)),
                None => (world.run)(seed),
            }),
            Self::Startup => {
                let plan = StartupPlan::draw(seed);
                if let Some(reader) = &mut reader {
                    plan.to_string().lines().for_each(reader);
                }
                plan.run(reader)
            }
        }
    }

    fn violation(self, seed: u64, observed: &Violation) -> Violation {
        let (actual, backtrace) = (&observed.what, observed.backtrace.clone());
        let shrink = match self {
            Self::Model(_) => String::new(),
            Self::Startup => {
                format!("\n  shrink: make startup SEED={seed}{}", bug_variable(Bug::active()))
            }
        };
        let what = format!("{}: {}\n  violated: {actual}{shrink}", self.name(), self.guarantee());
        Violation { backtrace, ..Violation::new(Invariant::SmallWorlds, what) }
    }
}

impl WorldFailure {
    /// Replays the first failing small world among those that a run of `plan` includes.
    #[must_use]
    pub fn of_plan(plan: &Plan, planted: Option<Bug>) -> Option<Self> {
        let seed = has_small_worlds(plan, planted).then_some(plan.settings.seed)?;
        Bug::activate(planted);
        Self::find(SmallWorld::of_seed(seed), seed)
    }

    /// Replays the first of `worlds` that fails.
    pub fn find(worlds: impl IntoIterator<Item = SmallWorld>, seed: u64) -> Option<Self> {
        let (world, actual) = worlds.into_iter().find_map(|world| {
            let name = world.name();
            let bug = bug_variable(Bug::active());
            let _guard = watchdog::watch(Limits::SEARCH, move |violation| {
                let world = quote(name);
                let stack = violation.backtrace;
                format!(
                    "{name}: {}\n{stack}  replay: make sim SEED={seed} WORLD={world}{bug}",
                    violation.what
                )
            });
            Some((world, world.check(seed, None).err()?))
        })?;
        let (sender, steps) = mpsc::channel();
        let replayed =
            world.check(seed, Some(Box::new(move |step| _ = sender.send(step.to_owned()))));
        assert_eq!(
            replayed.map_err(|it| it.what),
            Err(actual.what.clone()),
            "the world is not deterministic"
        );
        let mut steps: Vec<String> = steps.try_iter().collect();
        // Earlier runs of the world passed, and share no state with the last one.
        steps.drain(..steps.iter().rposition(|step| step.starts_with(NEW_RUN)).unwrap_or(0));
        Some(Self {
            world,
            violation: world.violation(seed, &actual),
            steps,
            actual: actual.what,
            seed,
        })
    }

    /// Returns how many of the first steps describe the scenario.
    pub(crate) fn scenario_steps(&self) -> usize {
        match self.world {
            SmallWorld::Startup => StartupPlan::draw(self.seed).to_string().lines().count(),
            SmallWorld::Model(_) => {
                let first = SCENARIO_STEPS.min(self.steps.len().div_ceil(2));
                first + self.steps[first..].iter().take_while(|it| it.contains(" starts: ")).count()
            }
        }
    }

    /// An HTML page with the verdict, the `command` that reproduces it, and the steps.
    #[must_use]
    pub fn page(&self, command: &str) -> String {
        let [name, command, verdict, steps] =
            [self.world.name(), command, &self.violation.what, &self.steps.join("\n")]
                .map(|text| text.replace('&', "&amp;").replace('<', "&lt;"));
        format!(
            r##"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<title>Failure in a small world: {name}</title>
<style>body {{ font-family: sans-serif }} pre {{ white-space: pre-wrap }} b {{ color: #b00 }}</style>
<h1>Failure in a small world: {name}</h1>
<pre><b>{verdict}</b></pre>
<p>Reproduce it with <code>{command}</code>. <a href="#failure">Go to the last step</a>.</p>
<pre>{steps}
<b id="failure">{verdict}</b></pre>
</html>
"##
        )
    }
}
