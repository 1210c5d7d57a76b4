//! Deletes the backend of a single member, or those of a quorum at once.

use crate::base::keyed_rng::KeyedRng;
use crate::base::time::MILLI;
use crate::plan::{FaultKind, Plan, Target};

/// The share of suitable plans with a fixed membership, per million.
const SHARE_PPM: u32 = 40_000;

impl Plan {
    pub(super) fn with_lost_quorum_backends(mut self) -> Self {
        let (rng, settings) =
            (KeyedRng::new(self.settings.seed, "quorum backends"), &mut self.settings);
        let is_suitable = settings.spare_machines == 0
            && settings.background_requests
            && !settings.require_success;
        if !is_suitable || !rng.happens(SHARE_PPM) {
            return self;
        }
        for rng in [rng.of(0), rng.of(1)] {
            let at = rng.below(self.settings.duration / MILLI) * MILLI;
            let lasts = (10 + rng.named("lasts").below(500)) * MILLI;
            self.add_fault_at(at, lasts, FaultKind::LoseBackend(Target::All));
        }
        self
    }
}
