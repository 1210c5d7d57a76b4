//! Runs one plan on an engine.
//!
//! Not here: many runs (`sweep.rs`), what happens in one (`world/`).

use std::cell::Cell;
use std::fmt;
use std::panic::{self, AssertUnwindSafe};
use std::str::FromStr;
use std::sync::Once;
use std::thread;

use quorate_core::planted::Bug;

use crate::engine;
use crate::plan::Plan;
#[cfg(not(target_family = "wasm"))]
use crate::small_worlds::try_small_worlds;
use crate::trace::Reader;
use crate::verdict::{Outcome, panic_message};
use crate::watchdog;
use crate::world::World;

/// Who decides when an actor runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Engine {
    /// A queue of events, in order. The faster one.
    Raw,
    /// The madsim runtime: a task per actor, on virtual time.
    Madsim,
}

impl Engine {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Raw, Self::Madsim];

    /// The name in commands.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Madsim => "madsim",
        }
    }

    /// Whether this build has it.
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
        found.ok_or_else(|| format!("no engine is called {name}: raw, madsim"))
    }
}

/// Runs a plan to its end. A reader gets every event as it happens.
///
/// # Panics
/// If this build does not have the engine.
#[must_use]
pub fn run(plan: Plan, engine: Engine, planted: Option<Bug>, reader: Option<Reader>) -> Outcome {
    let seed = plan.settings.seed;
    assert!(engine.is_built(), "{}", engine::NO_MADSIM);
    let body = move || {
        let has_small_worlds = plan.settings.small_worlds > 0 && planted.is_none();
        let world = World::new(plan, planted, reader);
        let mut outcome = match engine {
            Engine::Raw => engine::raw::run(world),
            Engine::Madsim => engine::mad::run(world, seed),
        };
        if has_small_worlds && outcome.verdict.is_ok() {
            outcome.verdict = try_small_worlds(seed);
        }
        outcome
    };
    let ended = match engine {
        // Memory that the last run has freed is the fastest there is.
        Engine::Raw => quietly(body),
        // It keeps state in its thread, which must not go from one run into the next.
        Engine::Madsim => thread::spawn(watchdog::elsewhere(|| quietly(body))).join().flatten(),
    };
    ended.unwrap_or_else(|panic| {
        // A panic of a member is a verdict, so this one is a bug in the simulator.
        let what = panic_message(panic.as_ref());
        panic!("the simulator failed at seed {seed}, engine {engine}: {what}")
    })
}

/// The playground shows clusters only.
#[cfg(target_family = "wasm")]
fn try_small_worlds(_: u64) -> Result<(), crate::Violation> {
    Ok(())
}

thread_local! {
    /// Whether this thread is in a run.
    static RUNS: Cell<bool> = const { Cell::new(false) };
}

/// Does not print the panics of a run: a failed assertion there is a verdict.
fn quietly(run: impl FnOnce() -> Outcome) -> thread::Result<Outcome> {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !RUNS.get() {
                before(info);
            }
        }));
    });
    RUNS.set(true);
    let ended = panic::catch_unwind(AssertUnwindSafe(run));
    RUNS.set(false);
    ended
}
