//! Startup plans: what operators do to clusters, their flags and their data directories.
//!
//! ```text
//!   seed --> StartupPlan --> operator: steps that may overlap --> cluster of simulated machines
//!                            and what each step must lead to      planner, admission, links, Raft
//! ```
//! The invariants of a [`World`](crate::run::world::World) assume one history. Forcing a new cluster,
//! restoring a backup and partitioning a stale sole voter all fork it, so they are simulated here,
//! with a client that writes through every running process. What must hold:
//!
//! - A stale member beside reachable peers acknowledges no write, exits, and stays rejected.
//! - A second process with the ID of a running member leaves that member able to restart.
//! - A member whose history differs from a quorum's exits. Without a quorum, CORRUPT is raised.
//! - No other member exits or fails to start, wherever its startup was interrupted.
//! - After each step or group of overlapping steps, exactly the expected members serve, and each
//!   has all acknowledged writes.
//! - A lost backend is replaced if the WAL or a peer has its data. Otherwise a restore works.

mod backup;
mod cluster;
mod connections;
mod copies;
mod generator;
#[cfg(not(target_family = "wasm"))]
pub(super) mod live_copies;
mod lost_backend;
mod machine;
mod member;
mod mistakes;
mod operator;
mod plan;
mod settling;
mod stale;
mod text;
mod validation;

pub use plan::StartupPlan;
pub use text::ParseError;

use crate::base::ddmin::ddmin;
use crate::base::panics;
use crate::base::violation::{Invariant, Violation};
use crate::run::Narrator;
use operator::Operator;

impl StartupPlan {
    /// Runs the plan. A reader gets every event as it happens.
    ///
    /// # Errors
    /// An invariant does not hold.
    pub fn run(&self, reader: Option<Narrator>) -> Result<(), Violation> {
        panics::catch_assertion(|| Operator::run(self, reader))?
    }

    /// Removes the steps that are not needed to violate `invariant`.
    #[must_use]
    pub fn shrink(&self, invariant: Invariant) -> Self {
        let with = |steps: &[plan::Step]| Self { steps: steps.to_vec(), ..*self };
        let fails = |plan: Self| {
            validation::validate(&plan).is_ok()
                && plan.run(None).is_err_and(|it| it.invariant == invariant)
        };
        let mut steps = self.steps.clone();
        // An overlap ties two steps together, so unneeded ones are removed first.
        for at in 0..steps.len() {
            let overlap = steps[at].overlap.take();
            if overlap.is_some() && !fails(with(&steps)) {
                steps[at].overlap = overlap;
            }
        }
        with(&ddmin(steps, |steps| fails(with(steps))))
    }
}
