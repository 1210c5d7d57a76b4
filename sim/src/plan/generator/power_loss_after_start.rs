//! Members that lose power soon after a start that peers have already seen.
//!
//! ```text
//!   crash --> start: announces its start number --> power loss: was that number persisted?
//! ```

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{FaultKind, Target, Trigger};

/// How many runs in a million have such members.
const SHARE_PPM: u32 = 30_000;

impl PlanBuilder {
    /// Adds crashes followed by power losses to a few runs.
    pub(super) fn power_loss_after_start(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "second falls");
        if !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        let mut at = SECOND / 2;
        while at < self.settings.duration {
            let rng = rng.of(at);
            let target = Target::Member(1 + rng.named("member").below(self.settings.members) as u8);
            let lasts = (1 + rng.named("lasts").below(100)) * MILLI;
            let soon = at + lasts + rng.named("soon").below(60) * MILLI;
            self.add(Trigger::At(at), lasts, FaultKind::Crash(target));
            self.add(Trigger::At(soon), 50 * MILLI, FaultKind::PowerLoss(target));
            at = soon + (200 + rng.named("pause").below(1000)) * MILLI;
        }
    }
}
