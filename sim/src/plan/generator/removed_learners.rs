//! Learners that are removed at the moment of their promotion. Some run an older release.
//!
//! ```text
//!   leader's log     promote n4 | remove n4
//!   applied so far   ---------->             n4 has caught up, but must not become a voter
//! ```
//! The leader may change the voters only after applying every membership change in its log. Here it
//! applies one entry at a time, which opens a window between the two.

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{FaultKind, MemberOp, Target, Trigger};

/// How many runs per million with membership changes have such learners.
const SHARE_PPM: u32 = 250_000;
/// The maximum number of such learners. No other membership change targets their machines.
const MAX_LEARNERS: usize = 2;
/// How many of those runs per million have mixed releases.
const MIXED_RELEASES_PPM: u32 = 500_000;
const MAX_MACHINES: usize = 9;

impl PlanBuilder {
    /// Adds such learners to some runs.
    pub(super) fn removed_learners(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "removed learners");
        let first = self.settings.machines();
        let count = MAX_LEARNERS.min(MAX_MACHINES.saturating_sub(first));
        if self.settings.spare_machines == 0
            || count == 0
            || !rng.happens(self.density.scale(SHARE_PPM))
        {
            return;
        }
        self.settings.spare_machines += count as u64;
        self.settings.max_applying_entries = 1;
        if rng.named("versions").happens(MIXED_RELEASES_PPM) {
            self.settings.downgrade_interval = SECOND;
        }
        for machine in first + 1..=first + count {
            let rng = rng.of(machine as u64);
            let target = Target::Member(machine as u8);
            let added = SECOND / 5 + rng.named("added").below(2500) * MILLI;
            // It starts within a second, and has to publish its name.
            let removed = added + (1200 + rng.named("removed").below(1500)) * MILLI;
            self.add(Trigger::At(added), MILLI, FaultKind::Members(target, MemberOp::AddLearner));
            self.add(Trigger::At(removed), MILLI, FaultKind::Members(target, MemberOp::Promote));
            self.add(Trigger::At(removed), MILLI, FaultKind::Members(target, MemberOp::Remove));
        }
    }
}
