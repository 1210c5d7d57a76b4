//! Stalls the preallocator of WAL segments.
//!
//! A WAL that fills segments faster than they are preallocated must wait. That is rare unless the
//! preallocator is slow.

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{Actor, FaultKind, Target, Trigger};

/// How many runs in a million have such stalls.
const SHARE_PPM: u32 = 150_000;

impl PlanBuilder {
    /// Adds two stalls to some runs.
    pub(super) fn slow_preallocator(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "preallocator");
        if !rng.named("slow").happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        let end = self.settings.duration / MILLI;
        for n in 0..2 {
            let rng = rng.of(n);
            let member = rng.named("member").below(self.settings.members) as u8 + 1;
            let at = rng.named("at").below(end) * MILLI;
            let lasts = SECOND / 10 + rng.named("lasts").below(900) * MILLI;
            let what = FaultKind::Stall(Target::Member(member), Actor::Preallocator);
            self.add(Trigger::At(at), lasts, what);
        }
    }
}
