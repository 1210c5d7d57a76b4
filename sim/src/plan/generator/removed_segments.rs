//! Power losses while several WAL segments are being removed.
//!
//! ```text
//!   1.wal  2.wal  3.wal  4.wal     the backend covers the first three
//!     x      x                     power loss: which of the two removals survive?
//! ```

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{FaultKind, Moment, Op, Request, Target, Trigger, Who};

/// How many runs in a million have this scenario.
const SHARE_PPM: u32 = 30_000;
const MAX_POWER_LOSSES: u64 = 6;
/// A value size that fills a segment in a few entries.
const VALUE_BYTES: u32 = 900;

impl PlanBuilder {
    /// Adds the scenario to a few runs.
    pub(super) fn removed_segments(&mut self, ops: &mut [Op]) {
        let rng = KeyedRng::new(self.settings.seed, "removed segments");
        if !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        (
            self.settings.wal_segment_bytes,
            self.settings.compaction_batch,
            self.settings.trailing_entries,
        ) = (4 << 10, 32, 0);
        for op in &mut *ops {
            if let Request::Put(put) = &mut op.request {
                put.size = Some(VALUE_BYTES);
            }
        }
        for nth in 0..1 + rng.named("how many").below(MAX_POWER_LOSSES) {
            let rng = rng.of(nth);
            let after = rng.named("after").below(self.settings.duration - SECOND) / MILLI * MILLI;
            let moment = Moment::Removes;
            let nth = 1 + rng.named("nth").below(4) as u32;
            let when = Trigger::Nth { who: Who::Anyone, moment, nth, after };
            self.add(when, 100 * MILLI, FaultKind::PowerLoss(Target::It));
        }
    }
}
