//! Runs in which nothing goes wrong, and runs in which a follower is disturbed after the faults. In both,
//! whoever asks the other members must be served.
//!
//! Both are fates of their own (`base/fate.rs`), so that they do not change what else a seed draws.
//!
//! Not here: what must not be noticed (`invariants/availability.rs`).

use super::Draw;
use crate::base::fate::Fate;

/// How many plans in a million have no faults.
const CALM: u32 = 30_000;
/// And in how many a follower is disturbed, if there are enough members.
const DISTURBED: u32 = 300_000;

/// And in how many of these the last two ways are chosen.
const FURTHER: u32 = 400_000;

/// Bytes of rows in a part of a snapshot for a follower that was disturbed, at least.
const LEAST_PART: u64 = 2000;

impl Draw {
    /// Takes all faults out of some plans, and adds a disturbance to some.
    pub(super) fn availability(&mut self) {
        let fate = Fate::new(self.settings.seed, "availability");
        let settings = &mut self.settings;
        if fate.named("calm").happens(CALM) {
            self.faults.clear();
            settings.calm = 1;
            // These refuse what clients want, or begin with members that must be killed.
            (settings.quota, settings.former, settings.older, settings.reserve) = (0, 0, 0, 0);
            // A member that lags behind gets no snapshot for as long as these go wrong.
            (settings.hiccups, settings.spoiled) = (0, 0);
        }
        let changes = settings.reserve > 0 || settings.long_lease > 0 || settings.catch_up > 0;
        let is_disturbed = fate.named("disturbance").happens(DISTURBED);
        let how = match fate.named("further").happens(FURTHER) {
            true => 4 + fate.named("how further").below(2),
            false => 1 + fate.named("how disturbed").below(3),
        };
        settings.disturbance =
            if is_disturbed && settings.members > 2 && !changes { how } else { 0 };
        if settings.calm + settings.disturbance > 0 {
            // A request that finds no room is dropped.
            (settings.inbox, settings.forwards, settings.call_bytes) = (0, 0, 0);
            // What waits for others to be done is late.
            (settings.in_flight, settings.applying, settings.unapplied) = (0, 0, 0);
        }
        if settings.disturbance > 0 {
            // The disturbed follower may need a snapshot. In tiny parts, that would outlast its clients' calls.
            settings.part = settings.part.max(LEAST_PART);
        }
    }
}
