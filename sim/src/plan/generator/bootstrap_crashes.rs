//! Members that crash during the bootstrap, or just after it.
//!
//! ```text
//!   start --> create the data directory --> admission --> election --> clients
//!      0 ms ----------------- several short faults ------------------- 1 s
//! ```
//! Other faults rarely begin so early.

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{FaultKind, Target, Trigger};

/// How many runs in a million have such faults.
const SHARE_PPM: u32 = 30_000;
/// The maximum number of these faults in a run.
const MAX_FAULTS: u64 = 6;

impl PlanBuilder {
    /// Adds faults during the first second to a few runs.
    pub(super) fn bootstrap_crashes(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "first second");
        if !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        self.settings.bootstrap |= rng.named("founding").below(2) == 1;
        for nth in 0..1 + rng.named("how many").below(MAX_FAULTS) {
            let rng = rng.of(nth);
            let at = rng.named("at").below(SECOND) / MILLI * MILLI;
            let lasts = (1 + rng.named("lasts").below(300)) * MILLI;
            let member = 1 + rng.named("member").below(self.settings.members) as u8;
            let what = match rng.named("what").below(4) {
                0 => FaultKind::PowerLoss(Target::All),
                1 => FaultKind::PowerLoss(Target::Member(member)),
                2 => FaultKind::Wipe(Target::Member(member)),
                _ => FaultKind::Crash(Target::Member(member)),
            };
            self.add(Trigger::At(at), lasts, what);
        }
    }
}
