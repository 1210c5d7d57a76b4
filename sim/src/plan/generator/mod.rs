//! Generates a plan from a seed, by the scenarios in [`table`].
//!
//! ```text
//!   seed --+--> one focused scenario, which is the whole plan
//!          +--> a profile, and then each mixed scenario with its share
//! ```
//! Crashes at random times do not find a missing fsync, and a leader that is never deposed serves
//! no stale read. So many faults are triggered by a step of the protocol, and many scenarios target
//! known weaknesses of real systems. Omitting whole kinds of faults finds more bugs than including
//! a little of each (swarm testing).
//!
//! No plan has these scenarios:
//! - Old copies without peer evidence; a running copy of a stopped or partitioned member. Not
//!   reliably detected.
//! - Emptying a quorum of several initial members, or any before all have voted. Indistinguishable
//!   from bootstrap.
//! - Data loss or membership changes during bootstrap. Progress is not guaranteed.
//! - WAL corruption on a majority. Loses acknowledged writes; WAL and server tests cover recovery.
//! - A crash while restoring or deleting a rejected directory. Simulated disks have no nested
//!   directories.

mod density;
mod draft;
mod draws;
mod focused;
mod mixed;
mod parts;
mod profile;
mod requests;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use self::density::Density;
use self::draft::Draft;
use self::draws::Draws;
pub use self::mixed::limits::min_window;
use self::table::{FOCUSED, Focused, MIXED};
use crate::base::bug::Bug;
use crate::base::keyed_rng::{ALWAYS, KeyedRng};
use crate::plan::Plan;

/// A generated plan.
#[derive(Clone, Debug)]
pub struct Generated {
    /// The plan.
    pub plan: Plan,
    /// The names of the scenarios that it contains.
    pub scenarios: Vec<&'static str>,
}

impl Generated {
    /// Generates the plan of a seed, for a run with this planted bug. Only its lock clients depend
    /// on the bug.
    #[must_use]
    pub fn new(seed: u64, planted: Option<Bug>) -> Self {
        Self::with_density(seed, Density::of_seed(seed), planted)
    }

    pub(crate) fn with_density(seed: u64, density: Density, planted: Option<Bug>) -> Self {
        let mut generated = match focused_scenario(seed, density) {
            Some(scenario) => {
                let mut plan = (scenario.draw)(&mut Draws::new(seed, scenario.name));
                plan.settings.seed = seed;
                Self { plan, scenarios: vec![scenario.name] }
            }
            None => Self::mixed(Draft::new(seed, density, planted)),
        };
        // Some faults and operations would begin after the run, or need a larger cluster.
        generated.plan.prune();
        generated
    }

    fn mixed(mut draft: Draft) -> Self {
        let mut scenarios = vec![draft.profile.name()];
        for scenario in MIXED {
            if scenario.try_to_add(&mut draft) {
                scenarios.push(scenario.name);
            }
        }
        Self { plan: draft.plan, scenarios }
    }
}

fn focused_scenario(seed: u64, density: Density) -> Option<&'static Focused> {
    if density != Density::Usual {
        return None;
    }
    let roll = KeyedRng::new(seed, "focused scenario").below(ALWAYS.into());
    let mut end = 0;
    for scenario in FOCUSED {
        end += u64::from(scenario.share);
        if roll < end {
            return Some(scenario);
        }
    }
    None
}

impl Plan {
    /// Generates the plan of a seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        Generated::new(seed, None).plan
    }

    /// Generates a plan with many rare features, as one seed in eight does.
    #[must_use]
    pub fn dense(seed: u64) -> Self {
        Generated::with_density(seed, Density::Dense, None).plan
    }

    /// Generates a long plan with many requests and few concurrent faults, as guided search does.
    #[must_use]
    pub fn busy(seed: u64) -> Self {
        Generated::with_density(seed, Density::Busy, None).plan
    }

    /// Adds a few lock clients and election observers, unless the plan uses authentication.
    #[must_use]
    pub fn with_lock_clients(mut self) -> Self {
        if !self.settings.auth {
            let mut draws = Draws::new(self.settings.seed, "lock clients");
            mixed::clients::enable_locks(&mut self.settings, &mut draws);
        }
        self
    }
}
