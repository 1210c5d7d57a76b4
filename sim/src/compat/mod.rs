//! The API of release 0.3.0, whose exhaustive enums and public fields cannot grow.
//!
//! Types that did not change are re-exported. The others are mirrored, and their functions convert
//! the arguments, call the one implementation, and convert the result. Seeds generate the plans of
//! that release here, so that every plan fits the released types.
//!
//! `From` converts a released value to a current one. `TryFrom` converts back, and fails if that would
//! drop anything.

#![allow(deprecated, missing_docs, reason = "the current items are documented instead")]

#[macro_use]
mod mirror;

pub mod bugs;
pub mod counters;
pub mod explore;
mod modules;
pub mod network;
pub mod oracle;
pub mod plan;
mod searches;
#[cfg(not(target_family = "wasm"))]
pub mod skipped;
#[cfg(not(target_family = "wasm"))]
pub mod small_worlds;
pub mod verdict;
pub mod world;

use quorate_core::planted::Bug;

use self::mirror::{Mirror as _, released};
pub use self::modules::*;
pub use self::plan::Plan;
pub use self::searches::{replay, shrink, sweep};
pub use self::verdict::{Invariant, Outcome, Violation};
use crate::base::trace::Reader;
pub use crate::run::Engine;
use crate::run::{simulate, simulate_cluster};

pub fn run(plan: Plan, engine: Engine, planted: Option<Bug>, reader: Option<Reader>) -> Outcome {
    released(simulate(plan.up(), engine, planted.up(), reader))
}

pub fn run_cluster(
    plan: Plan,
    engine: Engine,
    planted: Option<Bug>,
    reader: Option<Reader>,
) -> Outcome {
    released(simulate_cluster(plan.up(), engine, planted.up(), reader))
}
