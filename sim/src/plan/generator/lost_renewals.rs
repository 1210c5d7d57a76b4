//! Leaders that fail while a lease renewal is in flight to them, and stay down for a while.
//!
//! ```text
//!   n2 --renew lease 7--> leader n1 is partitioned      n2 or n3 leads: is lease 7 renewed?
//! ```

use super::{PlanBuilder, Profile};
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{FaultKind, Moment, Target, Trigger, Who};

/// How many of a million runs of the profile `Leases` have it.
const SHARE_PPM: u32 = 300_000;

impl PlanBuilder {
    /// Replaces all faults with such leader failures in some runs.
    pub(super) fn lost_renewals(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "lost renewals");
        if self.profile != Profile::Leases || !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        self.faults.clear();
        let (who, moment, lasts) = (Who::Anyone, Moment::ForwardsLeases, 3 * SECOND);
        for nth in 0..self.settings.duration / lasts + 1 {
            let rng = rng.of(nth);
            let after = nth * lasts + rng.named("after").below(500) * MILLI;
            let when = Trigger::Nth { who, moment, nth: 1 + rng.below(4) as u32, after };
            let what = if rng.named("what").below(2) == 0 {
                FaultKind::Crash(Target::Leader)
            } else {
                Self::full_partition(Target::Leader)
            };
            self.add(when, lasts, what);
        }
    }
}
