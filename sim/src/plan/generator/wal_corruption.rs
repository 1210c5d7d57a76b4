//! Members whose WAL is corrupted again before they have caught up.
//!
//! ```text
//!   lagging backend --> corruption loses acknowledged entries --> the leader resends some
//!                       another corruption soon after         --> both losses must be remembered
//! ```

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{FaultKind, Files, Moment, Target, Trigger, Who};

/// How many runs in a million have such faults.
const SHARE_PPM: u32 = 30_000;
const MAX_CORRUPTIONS: u64 = 5;

impl PlanBuilder {
    /// Adds such faults to a few runs.
    pub(super) fn wal_corruption(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "damaged logs");
        if self.settings.members < 3 || !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        // The backend must lag, or no entries are lost.
        self.settings.backend_batch_interval = (1 + rng.named("behind").below(4)) * SECOND;
        let target = Target::Member(rng.named("member").below(self.settings.members) as u8 + 1);
        let mut at = SECOND + rng.named("at").below(2 * SECOND) / MILLI * MILLI;
        for nth in 0..2 + rng.named("how many").below(MAX_CORRUPTIONS - 1) {
            let rng = rng.of(nth);
            let lasts = (10 + rng.named("lasts").below(100)) * MILLI;
            self.add(Trigger::At(at), lasts, FaultKind::Corrupt(target, Files::Wal));
            if rng.named("power").below(2) == 0 {
                // One of the removed files is the record of lost acknowledgments.
                let (who, moment) = (Who::Anyone, Moment::Removes);
                let when = Trigger::Nth { who, moment, nth: 1, after: at + lasts };
                self.add(when, 100 * MILLI, FaultKind::PowerLoss(Target::It));
            }
            at += lasts + (50 + rng.named("pause").below(600)) * MILLI;
        }
    }
}
