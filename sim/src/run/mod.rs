//! Runs one plan on an engine.

pub mod engine;
mod outcome;
#[cfg(not(target_family = "wasm"))]
pub mod small_worlds;
pub mod startup;
pub mod world;

use std::fmt;
use std::str::FromStr;
use std::thread;

pub use self::outcome::Outcome;
pub(crate) use self::outcome::Unused;
use crate::base::bug::Bug;
use crate::base::panics;
use crate::base::trace::Reader;
use crate::base::violation::{Invariant, Violation};
use crate::base::watchdog;
use crate::plan::Plan;
#[cfg(not(target_family = "wasm"))]
use crate::run::small_worlds::try_small_worlds;
use crate::run::world::World;

/// The scheduler that decides when each event runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Engine {
    /// A plain ordered event queue. This is the faster engine.
    Raw,
    /// The madsim runtime: a task per actor, on virtual time.
    Madsim,
}

impl Engine {
    /// All engines.
    pub const ALL: [Self; 2] = [Self::Raw, Self::Madsim];

    /// Returns its name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Madsim => "madsim",
        }
    }

    /// Whether this build includes the engine.
    #[must_use]
    pub const fn is_built(self) -> bool {
        match self {
            Self::Raw => true,
            Self::Madsim => cfg!(madsim),
        }
    }
}

impl fmt::Display for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Engine {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|engine| engine.name() == name);
        found.ok_or_else(|| format!("unknown engine {name}; expected raw or madsim"))
    }
}

/// Runs a plan to its end. A reader gets every event as it happens.
///
/// # Panics
/// If this build does not have the engine.
#[must_use]
pub fn simulate(
    plan: Plan,
    engine: Engine,
    planted: Option<Bug>,
    reader: Option<Reader>,
) -> Outcome {
    let (seed, has_small_worlds) = (plan.settings.seed, has_small_worlds(&plan, planted));
    let mut outcome = simulate_cluster(plan, engine, planted, reader);
    if has_small_worlds && outcome.verdict.is_ok() {
        Bug::activate(planted);
        outcome.verdict = try_small_worlds(seed);
    }
    outcome
}

/// Whether a run includes the model worlds. Most planted bugs must be found without them, and
/// they cannot ignore a check.
pub(crate) fn has_small_worlds(plan: &Plan, planted: Option<Bug>) -> bool {
    plan.settings.small_worlds
        && plan.settings.ignore.is_empty()
        && planted.is_none_or(Bug::needs_worlds)
}

/// Like [`simulate`], but without the model worlds and the startup plan.
///
/// # Panics
/// If this build does not have the engine.
#[must_use]
pub fn simulate_cluster(
    plan: Plan,
    engine: Engine,
    planted: Option<Bug>,
    reader: Option<Reader>,
) -> Outcome {
    let seed = plan.settings.seed;
    assert!(engine.is_built(), "{}", engine::NO_MADSIM);
    let body = move || {
        let world = World::new(plan, planted, reader);
        let mut outcome = match engine {
            Engine::Raw => engine::raw::run(world),
            Engine::Madsim => engine::mad::run(world, seed),
        };
        // Added after the trace is complete, so that its hash does not depend on line numbers.
        if let Err(Violation { invariant: Invariant::Assertion, what, .. }) = &mut outcome.verdict {
            *what = panics::with_location(what);
        }
        outcome
    };
    let result = match engine {
        // Staying on this thread reuses the memory of the previous run.
        Engine::Raw => panics::catch(body),
        // madsim has thread-local state, which must not leak into the next run.
        Engine::Madsim => thread::spawn(watchdog::share_step_counter(|| panics::catch(body)))
            .join()
            .expect("the thread catches its panics"),
    };
    // A panic of a member is a verdict, so this one is a bug in the simulator.
    result.unwrap_or_else(|panic| {
        panic!("the simulator failed at seed {seed}, engine {engine}: {panic}")
    })
}

/// The playground shows clusters only.
#[cfg(target_family = "wasm")]
fn try_small_worlds(_: u64) -> Result<(), Violation> {
    Ok(())
}
