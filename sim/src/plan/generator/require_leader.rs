//! Watch streams that require a leader.

use super::Draw;
use crate::base::fate::Fate;

/// How many plans in a million have such streams.
const LED: u32 = 250_000;

impl Draw {
    /// Makes every second stream require a leader, in some plans.
    pub(super) fn require_leader(&mut self) {
        let settings = &mut self.settings;
        // If every call must succeed, none may be rejected for lack of a leader.
        let may_refuse = !settings.require_success && !settings.has_availability_check();
        if may_refuse && Fate::new(settings.seed, "led streams").happens(LED) {
            settings.require_leader_every = 2;
        }
    }
}
