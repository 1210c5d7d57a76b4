//! Members whose WAL is corrupted twice, without any recovery in between.
//!
//! ```text
//!   corruption loses entries --> it receives but cannot send --> second corruption: does it still
//!                                so it persists only new terms   know what it acknowledged?
//! ```
//! Its lost acknowledgments stop mattering as soon as it has an entry from a later leader. So no
//! leader may learn which entries it lacks.

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{Direction, FaultKind, Files, InFlight, Target, Trigger};

/// How many runs in a million have such members.
const SHARE_PPM: u32 = 60_000;

impl PlanBuilder {
    /// Adds such a member to a few runs.
    pub(super) fn wal_corrupted_twice(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "damaged twice");
        if self.settings.members < 3 || !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        // The backend must lag, or no entries are lost. If it were empty, the second corruption
        // could not be repaired.
        self.settings.backend_batch_interval = SECOND;
        let election = self.settings.election_timeout;
        let target = Target::Member(rng.named("member").below(self.settings.members) as u8 + 1);
        let begin = 1900 * MILLI + rng.named("at").below(500) * MILLI;
        let corrupt = FaultKind::Corrupt(target, Files::WalSegments);
        self.add(Trigger::At(begin), 20 * MILLI, corrupt.clone());
        // A corrupted record of the newest term cannot be repaired, so add older ones for the
        // corruption to hit.
        let mut at = begin;
        for _ in 0..3 + rng.named("leaders").below(2) {
            at += 3 * election;
            self.add(Trigger::At(at), 10 * MILLI, FaultKind::Crash(Target::Leader));
        }
        at += 3 * election;
        self.add(Trigger::At(at), 20 * MILLI, corrupt);
        let mute = FaultKind::Isolate {
            target,
            with: 0,
            direction: Direction::Out,
            in_flight: InFlight::Drops,
        };
        self.add(Trigger::At(begin), at + 100 * MILLI - begin, mute);
    }
}
