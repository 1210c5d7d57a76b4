//! Gives the leader reasons to transfer leadership, and near misses (MA-12).
//!
//! ```text
//!   first, one of   ==  ===  ==  ===    short spells of slow fsyncs: the leader stays
//!                   ================    all disks are slow, or the leader's only a little: it stays
//!   then            ================    only the leader's disk is slow: it transfers
//!   sometimes       ================    the next leader's too: it stays, within the minute
//! ```

use super::Density;
use super::bad_disks::small_requests;
use super::mechanisms::SERVER;
use super::overlaps::millis;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::{FaultKind, Plan, Settings, Target, Trigger};

/// The share of plans at the default fault density, per million.
const SHARE_PPM: u32 = 50_000;
/// Long enough for a transfer.
const EPISODE: Micros = 7 * SECOND;

impl Plan {
    pub(super) fn with_slow_leaders(self, density: Density) -> Self {
        let rng = KeyedRng::new(self.settings.seed, "slow leaders");
        if density != Density::Usual || !rng.happens(SHARE_PPM) {
            return self;
        }
        let election_timeout = [500, 1000][rng.named("election").below(2) as usize] * MILLI;
        let settings = Settings {
            seed: self.settings.seed,
            members: [3, 3, 3, 5][rng.named("members").below(4) as usize],
            clients: 2,
            wal_segment_bytes: 256 << 10,
            election_timeout,
            ..SERVER
        };
        let mut plan = Self { settings, ..Self::default() };
        let mut at = 5 * election_timeout / 2;
        let end = at + EPISODE;
        match rng.named("first").below(6) {
            0 => at = plan.slow_down(Target::All, 50, at, EPISODE),
            1 => at = plan.slow_down(Target::Leader, 20, at, EPISODE),
            2 => {
                plan.slow_down(Target::All, 20, at, EPISODE);
                at = plan.slow_down(Target::Leader, 50, at, EPISODE);
            }
            _ => {
                while at < end {
                    let lasts = millis(rng.of(at), "spell", 800, 4500);
                    at = plan.slow_down(Target::Leader, 50, at, lasts);
                }
            }
        }
        for _ in 0..=rng.named("again").below(3) / 2 {
            at = plan.slow_down(Target::Leader, 50, at, EPISODE);
        }
        plan.settings.duration = at;
        plan.ops = small_requests(&plan.settings, rng);
        plan
    }

    /// Makes fsyncs take at least a percentage of the election timeout. Returns when the disk has
    /// been fast again for a while.
    fn slow_down(&mut self, target: Target, percent: u64, at: Micros, lasts: Micros) -> Micros {
        let factor = self.settings.election_timeout / self.settings.fsync_latency * percent / 100;
        self.add_fault(Trigger::At(at), lasts, FaultKind::SlowDisk(target, factor as u32));
        at + lasts + SECOND / 2
    }
}
