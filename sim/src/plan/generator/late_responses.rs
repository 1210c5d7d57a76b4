//! Responses of the leader that arrive after the requesting member has restarted.
//!
//! Each process restarts its request numbers, so a response to an earlier boot resembles one to its
//! own request. `cluster/late_responses.rs` replays such responses.

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{FaultKind, Target, Trigger};

/// How many runs in a million have late responses.
const SHARE_PPM: u32 = 100_000;

impl PlanBuilder {
    /// Enables late responses in some runs, and adds periodic crashes.
    pub(super) fn late_responses(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "late answers");
        if self.settings.members < 2 || !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        self.settings.late_responses = true;
        let mut at = SECOND;
        while at < self.settings.duration {
            let rng = rng.of(at);
            let target = Target::Member(1 + rng.named("member").below(self.settings.members) as u8);
            let lasts = (1 + rng.named("lasts").below(50)) * MILLI;
            self.add(Trigger::At(at), lasts, FaultKind::Crash(target));
            at += (600 + rng.named("pause").below(1500)) * MILLI;
        }
    }
}
