//! Parts that stand still for longer than other faults last: the store of a leader, and whoever stores the last part of a
//! snapshot, with which all of its file is synced.
//!
//! Drawn as fates of their own (`base/fate.rs`), so that they do not change what else a seed draws.
//!
//! Not here: what must happen meanwhile (`invariants/raft/contact.rs`, `invariants/snapshot_transfer.rs`).

use super::Draw;
use crate::base::fate::Fate;
use crate::base::time::SECOND;
use crate::plan::types::{Actor, FaultKind, Moment, Settings, Target, Trigger, Who};

/// How many of a million runs have each.
const RUNS: u32 = 50_000;
/// The same for the store of a lone member.
const LONE_RUNS: u32 = 150_000;

impl Draw {
    /// Stalls the store of the leader for longer than it may lead so. A lone member leads on, and is stalled for longer
    /// than calls wait.
    pub(super) fn stalled_store(&mut self) {
        let Settings { members, election_timeout: election, seed, .. } = self.settings;
        let (runs, after, lasts) = match members {
            1 => (LONE_RUNS, 2 * SECOND, 7 * SECOND + 2 * election),
            _ => (RUNS, SECOND, 3 * SECOND + 5 * election),
        };
        if Fate::new(seed, "stalled store").happens(self.density.of(runs)) {
            let when = Trigger::Nth { who: Who::Leader, moment: Moment::Commits, nth: 1, after };
            self.add(when, lasts, FaultKind::Stall(Target::It, Actor::Applier));
            if members == 1 {
                self.settings.duration = self.settings.duration.max(after + lasts);
            }
        }
    }

    /// Stalls whoever is the first to get all of a snapshot, for up to twelve election timeouts.
    pub(super) fn slow_last_part(&mut self) {
        let fate = Fate::new(self.settings.seed, "slow last part");
        if fate.happens(self.density.of(RUNS)) {
            let when =
                Trigger::Nth { who: Who::Anyone, moment: Moment::Completes, nth: 1, after: 0 };
            let lasts = (1 + fate.named("lasts").below(12)) * self.settings.election_timeout;
            self.add(when, lasts, FaultKind::Stall(Target::It, Actor::Snapshotter));
        }
    }
}
