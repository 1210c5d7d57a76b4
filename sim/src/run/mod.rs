//! Runs one plan on an engine.

pub mod engine;
mod outcome;
#[cfg(not(target_family = "wasm"))]
pub mod small_worlds;
pub mod startup;
pub mod world;

pub use self::outcome::Outcome;
pub(crate) use self::outcome::Unused;
use crate::base::bug::Bug;
pub use crate::base::engine::Engine;
use crate::base::panics;
use crate::base::trace::Reader;
#[cfg(target_family = "wasm")]
use crate::base::violation::Violation;
use crate::base::watchdog;
use crate::plan::Plan;
#[cfg(not(target_family = "wasm"))]
use crate::run::small_worlds::try_small_worlds;
use crate::run::world::World;
#[cfg(not(target_family = "wasm"))]
pub use crate::run::world::inspection::Inspection;
#[cfg(not(target_family = "wasm"))]
use crate::run::world::inspection::Inspector;

/// Receives each step of a small world, as a line of text.
pub type Narrator = Box<dyn FnMut(&str) + Send>;

/// Runs a plan to its end. A reader gets every event as it happens.
///
/// # Panics
/// If this build does not have the engine.
#[must_use]
pub fn simulate(
    plan: Plan,
    engine: Engine,
    planted: Option<Bug>,
    reader: Option<Box<dyn Reader>>,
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
    reader: Option<Box<dyn Reader>>,
) -> Outcome {
    run_world(plan.settings.seed, engine, move || World::new(plan, planted, reader))
}

/// Runs a plan up to the step that has the event `number`, or else to its last step. With the
/// `breakpoint` that an earlier inspection has found, a debugger can stop before that step.
///
/// # Panics
/// If this build does not have the engine.
#[cfg(not(target_family = "wasm"))]
#[must_use]
pub fn inspect(
    plan: Plan,
    planted: Option<Bug>,
    reader: Box<dyn Reader>,
    number: u64,
    breakpoint: Option<u64>,
) -> Inspection {
    let (result, inspection) = std::sync::mpsc::channel();
    let inspector = Inspector { event: number, breakpoint, result };
    let _ = run_world(plan.settings.seed, plan.engine(), move || {
        // The members start while the world is created.
        inspector.before_step(0);
        let mut world = World::new(plan, planted, Some(reader));
        world.inspect(inspector);
        world
    });
    inspection.recv().expect("the last step of a run has a verdict")
}

fn run_world(seed: u64, engine: Engine, new: impl FnOnce() -> World + Send + 'static) -> Outcome {
    assert!(engine.is_built(), "{}", engine::NO_MADSIM);
    let body = move || match engine {
        Engine::Raw => engine::raw::run(new()),
        Engine::Madsim => engine::mad::run(new(), seed),
    };
    let result = match engine {
        // Staying on this thread reuses the memory of the previous run.
        Engine::Raw => panics::catch(body),
        // madsim has thread-local state, which must not leak into the next run.
        Engine::Madsim => {
            watchdog::on_new_thread(|| panics::catch(body)).expect("the thread catches its panics")
        }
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
