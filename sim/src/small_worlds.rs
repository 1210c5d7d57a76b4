//! Parts of the core that are tried alone, next to the cluster of a seed.
//!
//! ```text
//!   seed 7 --+--> cluster, clients, faults                     everything together, once
//!            \--> half of the small worlds, with this seed      a log, a key space, a hub ..
//! ```
//! In a cluster, a rare case of one part must meet a fault and a client that notices it. Alone, a part takes hundreds
//! of steps in a millisecond, with a model beside each.
//!
//! Not here: the worlds (`sim/worlds`), which are tests of the core. Planted bugs are hunted in the cluster.

use std::panic::catch_unwind;

use quorate_testkit::worlds::ALL;

use crate::startup::StartupPlan;
use crate::verdict::{Invariant, Violation, panic_message};

/// Runs the worlds that are this seed's turn, and its startup plan.
pub fn try_small_worlds(seed: u64) -> Result<(), Violation> {
    for (part, world) in ALL.into_iter().skip((seed % 2) as usize).step_by(2) {
        if let Err(panic) = catch_unwind(|| world(seed)) {
            let what = format!("{part}: {}", panic_message(panic.as_ref()));
            return Violation::of(Invariant::SmallWorlds, what);
        }
    }
    StartupPlan::draw(seed).run(None).or_else(|violation| {
        let what = format!("startup plan (replay: make startup SEED={seed}): {violation}");
        Violation::of(Invariant::SmallWorlds, what)
    })
}
