//! Parts that stand still for longer than other faults last: the store of a leader, and whoever stores the last part of a
//! snapshot, with which all of its file is synced.
//!
//! Drawn as fates of their own (`fate.rs`), so that they do not change what else a seed draws.
//!
//! Not here: what must happen meanwhile (`oracle/contact.rs`, `world/kept_parts.rs`).

use super::Draw;
use crate::clock::SECOND;
use crate::fate::Fate;
use crate::plan::{Actor, FaultKind, Moment, Target, Trigger, Who};

/// How many of a million runs have each.
const RUNS: u32 = 50_000;

impl Draw {
    /// Stalls the store of the leader for longer than it may lead so.
    pub(super) fn stalled_store(&mut self) {
        if Fate::new(self.settings.seed, "stalled store").happens(self.density.of(RUNS)) {
            let lasts = 3 * SECOND + 5 * self.settings.election;
            let when =
                Trigger::Nth { who: Who::Leader, moment: Moment::Commits, nth: 1, after: SECOND };
            self.add(when, lasts, FaultKind::Stall(Target::It, Actor::Applier));
        }
    }

    /// Stalls whoever is the first to get all of a snapshot, for up to twelve election timeouts.
    pub(super) fn slow_last_part(&mut self) {
        let fate = Fate::new(self.settings.seed, "slow last part");
        if fate.happens(self.density.of(RUNS)) {
            let when =
                Trigger::Nth { who: Who::Anyone, moment: Moment::Completes, nth: 1, after: 0 };
            let lasts = (1 + fate.named("lasts").below(12)) * self.settings.election;
            self.add(when, lasts, FaultKind::Stall(Target::It, Actor::Snapshotter));
        }
    }
}
