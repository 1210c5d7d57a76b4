//! Leaders that are cut off for so short a time that what they write alone reaches the place where the log of
//! the next leader begins.
//!
//! ```text
//!   old leader   7@2  8@2  9@2  10@2                     cut off: nobody else gets these
//!   next leader  7@2 [8@3] 9@3  10@3  11@3               8 is the last entry that it has discarded
//!                     the old one has another 8, so only a snapshot helps
//! ```
//! Drawn as fates of its own (`base/fate.rs`), so that it does not change what else a seed draws.
//!
//! Not here: members that are away for long (`faults.rs`, the profile `Behind`).

use super::Draw;
use crate::base::fate::Fate;
use crate::base::time::{MILLI, SECOND};
use crate::plan::types::{Target, Trigger};

/// How many runs in a million have such leaders.
const RUNS: u32 = 30_000;

impl Draw {
    /// Cuts off one leader after the other in a few runs.
    pub(super) fn short_logs(&mut self) {
        let fate = Fate::new(self.settings.seed, "short logs");
        if self.settings.members < 3 || !fate.happens(self.density.of(RUNS)) {
            return;
        }
        (self.settings.snapshot_count, self.settings.snapshot_catchup_entries) = (2, 0);
        // Nobody can catch up under load if the log outgrows each snapshot (retention R2).
        if !self.settings.catchup_check {
            self.settings.catchup_bytes = 1;
        }
        let election = self.settings.election_timeout;
        let mut at = SECOND;
        while at < self.settings.duration {
            let fate = fate.of(at);
            let lasts = (election + fate.named("lasts").below(2 * election)) / MILLI * MILLI;
            let cut = Self::cut_off(Target::Leader);
            self.add(Trigger::At(at), lasts, cut);
            at += lasts + (300 + fate.named("pause").below(700)) * MILLI;
        }
    }
}
