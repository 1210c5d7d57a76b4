//! Short leader partitions, after which the old leader's uncommitted entries overlap the start of
//! the new leader's truncated log.
//!
//! ```text
//!   old leader   7@2  8@2  9@2  10@2          partitioned: no other member gets these
//!   new leader   7@2 [8@3] 9@3  10@3  11@3    its log is truncated through 8
//!                     the old leader has a different entry 8, so it needs a snapshot
//! ```

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{Target, Trigger};

/// How many runs in a million have such leaders.
const SHARE_PPM: u32 = 30_000;

impl PlanBuilder {
    /// Partitions one leader after another, in a few runs.
    pub(super) fn short_logs(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "short logs");
        if self.settings.members < 3 || !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        (self.settings.compaction_batch, self.settings.trailing_entries) = (2, 0);
        // No follower can catch up under load if the log outgrows its retention during every
        // snapshot.
        if !self.settings.catchup_check {
            self.settings.catch_up_bytes = 1;
        }
        let election = self.settings.election_timeout;
        let mut at = SECOND;
        while at < self.settings.duration {
            let rng = rng.of(at);
            let lasts = (election + rng.named("lasts").below(2 * election)) / MILLI * MILLI;
            let partition = Self::full_partition(Target::Leader);
            self.add(Trigger::At(at), lasts, partition);
            at += lasts + (300 + rng.named("pause").below(700)) * MILLI;
        }
    }
}
