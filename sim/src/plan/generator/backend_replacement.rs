//! Crashes after each step of replacing a backend with a snapshot.
//!
//! There are only a few such steps, so faults with other triggers rarely hit one.

use super::{PlanBuilder, Profile};
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{FaultKind, Moment, Target, Trigger, Who};

/// How many of the runs of the profile `Behind` have it, in millionths.
const SHARE_PPM: u32 = 600_000;
/// How many steps it takes to replace a small store.
const STEPS: u64 = 9;

impl PlanBuilder {
    /// Adds a crash, and perhaps a power loss right after the next start.
    pub(super) fn crash_during_replacement(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "replacement");
        if self.profile != Profile::Behind || !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        let nth = 1 + rng.named("nth").below(STEPS) as u32;
        let after = SECOND + rng.named("after").below(2000) * MILLI;
        let when = Trigger::Nth { who: Who::Anyone, moment: Moment::Replaces, nth, after };
        let lasts = (100 + rng.named("lasts").below(900)) * MILLI;
        let power = rng.named("power").happens(700_000);
        let what =
            if power { FaultKind::PowerLoss(Target::It) } else { FaultKind::Crash(Target::It) };
        self.add(when, lasts, what);
        // What the next start reads need not be durable yet.
        if rng.named("again").happens(500_000) {
            let opens = Trigger::Nth { who: Who::Anyone, moment: Moment::Opens, nth: 1, after };
            self.add(opens, lasts, FaultKind::PowerLoss(Target::It));
        }
    }
}
