//! Unusually long stalls: of a leader's applier, and of a snapshotter at the last chunk, when it
//! syncs the whole file.

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::SECOND;
use crate::plan::{Actor, FaultKind, Moment, Settings, Target, Trigger, Who};

/// How many runs in a million have each kind of stall.
const SHARE_PPM: u32 = 50_000;
/// The share of applier stalls in single-member clusters.
const SINGLE_MEMBER_PPM: u32 = 150_000;

impl PlanBuilder {
    /// Stalls the leader's applier for so long that it must step down. A single member remains
    /// leader, and is stalled for longer than the request timeout.
    pub(super) fn stalled_store(&mut self) {
        let Settings { members, election_timeout: election, seed, .. } = self.settings;
        let (runs, after, lasts) = match members {
            1 => (SINGLE_MEMBER_PPM, 2 * SECOND, 7 * SECOND + 2 * election),
            _ => (SHARE_PPM, SECOND, 3 * SECOND + 5 * election),
        };
        if KeyedRng::new(seed, "stalled store").happens(self.density.scale(runs)) {
            let when = Trigger::Nth { who: Who::Leader, moment: Moment::Commits, nth: 1, after };
            self.add(when, lasts, FaultKind::Stall(Target::It, Actor::Applier));
            if members == 1 {
                self.settings.duration = self.settings.duration.max(after + lasts);
            }
        }
    }

    /// Stalls the snapshotter of the first member to receive a complete snapshot, for up to twelve
    /// election timeouts.
    pub(super) fn slow_last_chunk(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "slow last part");
        if rng.happens(self.density.scale(SHARE_PPM)) {
            let when = Trigger::Nth {
                who: Who::Anyone,
                moment: Moment::ReceivesLastChunk,
                nth: 1,
                after: 0,
            };
            let lasts = (1 + rng.named("lasts").below(12)) * self.settings.election_timeout;
            self.add(when, lasts, FaultKind::Stall(Target::It, Actor::Snapshotter));
        }
    }
}
