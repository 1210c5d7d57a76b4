//! Adds continuous backup to some plans. Their crashes and snapshots then also hit the archiver.

use crate::base::keyed_rng::KeyedRng;
use crate::base::time::MILLI;
use crate::plan::{FaultKind, Plan, Target, Trigger};

/// The share of plans, per million.
const SHARE_PPM: u32 = 80_000;
/// A base delays compaction, and so changes the run. This key spares the planted bugs' seeds.
const KEY: u64 = 240;

impl Plan {
    pub(super) fn with_continuous_backup(mut self) -> Self {
        let rng = KeyedRng::new(self.settings.seed, "continuous backup").of(KEY);
        self.settings.continuous_backup =
            cfg!(not(target_family = "wasm")) && rng.happens(SHARE_PPM);
        self
    }

    /// Adds the archive's own faults to most of those plans, and a crash loop to those that
    /// already crash members.
    pub(super) fn with_archive_faults(mut self) -> Self {
        let rng = KeyedRng::new(self.settings.seed, "archive faults");
        self.settings.archive_faults = self.settings.continuous_backup && rng.below(4) > 0;
        let crashes = self.faults.iter().any(|fault| matches!(fault.what, FaultKind::Crash(_)));
        if self.settings.archive_faults && crashes {
            let (duration, period) =
                (self.settings.duration, rng.named("period").below(400 * MILLI));
            let starts = (0..5).map(|nth| duration / 4 + nth * (200 * MILLI + period));
            for at in starts.filter(|at| *at < duration) {
                self.add_fault(Trigger::At(at), 60 * MILLI, FaultKind::Crash(Target::Member(1)));
            }
        }
        self
    }
}
