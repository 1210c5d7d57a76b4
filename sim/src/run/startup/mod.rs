//! Startup plans: what operators do to clusters, their flags and their data directories.
//!
//! ```text
//!   seed --> StartupPlan --> operator: one step after another --> cluster of simulated machines
//!                            and what each step must lead to      planner, admission, links, Raft
//! ```
//! The invariants of a [`World`](crate::run::world::World) assume one history. Forcing a new cluster,
//! restoring a backup and partitioning a stale sole voter all fork it, so they are simulated here,
//! with a client that writes through every running process. What must hold:
//!
//! - A stale member beside reachable peers acknowledges no write, exits, and stays rejected.
//! - A second process with the ID of a running member leaves that member able to restart.
//! - No other member exits or fails to start, wherever its startup was interrupted.
//! - After each step, exactly the expected members serve, and each has all acknowledged writes.

mod backup;
mod cluster;
mod connections;
mod copies;
mod machine;
mod member;
mod operator;
mod plan;
mod stale;

pub use plan::{ParseError, StartupPlan};

use crate::base::ddmin::ddmin;
use crate::base::panics;
use crate::base::trace::Reader;
use crate::base::violation::{Invariant, Violation};
use operator::Operator;

impl StartupPlan {
    /// Runs the plan. A reader gets every event as it happens.
    ///
    /// # Errors
    /// An invariant does not hold.
    pub fn run(&self, reader: Option<Reader>) -> Result<(), Violation> {
        panics::catch(|| Operator::run(self, reader))
            .unwrap_or_else(|panic| Violation::of(Invariant::Assertion, panic))
    }

    /// Removes the steps that are not needed to violate `invariant`.
    #[must_use]
    pub fn shrink(&self, invariant: Invariant) -> Self {
        let with = |steps: &[plan::Step]| Self { steps: steps.to_vec(), ..*self };
        let fails = |plan: Self| plan.run(None).is_err_and(|it| it.invariant == invariant);
        with(&ddmin(self.steps.clone(), |steps| fails(with(steps))))
    }
}
