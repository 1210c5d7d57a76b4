//! Watch streams that require a leader.

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;

/// How many plans in a million have such streams.
const SHARE_PPM: u32 = 250_000;

impl PlanBuilder {
    /// Makes every second stream require a leader, in some plans.
    pub(super) fn require_leader(&mut self) {
        let settings = &mut self.settings;
        // If every call must succeed, none may be rejected for lack of a leader.
        let may_reject = !settings.require_success && !settings.has_availability_check();
        if may_reject && KeyedRng::new(settings.seed, "led streams").happens(SHARE_PPM) {
            settings.require_leader_every = 2;
        }
    }
}
