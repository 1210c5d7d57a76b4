//! Searches over many runs: for a failure, for its smallest plan, and for each planted bug.

pub mod bugs;
#[cfg(not(target_family = "wasm"))]
pub mod experiment;
pub mod explore;
#[cfg(not(target_family = "wasm"))]
pub mod model_check;
pub mod origin;
pub mod parallel;
pub mod replay;
pub mod shrink;
pub mod sweep;

use std::path::Path;

use self::explore::{FOLDER, Finding};
use crate::base::bug::Bug;
use crate::base::watchdog::{Guard, Limits, watch};
use crate::plan::Plan;

/// Watches the run of a plan that no seed generates. If it hangs, the plan is saved to a file.
fn watch_plan(plan: &Plan, planted: Option<Bug>) -> Guard {
    let plan = plan.clone();
    watch(Limits::SEARCH, move |violation| {
        let found = Finding { plan: plan.clone(), violation };
        let saved = found.save(Path::new(FOLDER), planted);
        saved.unwrap_or_else(|error| format!("{plan}\n{}\n{FOLDER}: {error}", found.violation))
    })
}
