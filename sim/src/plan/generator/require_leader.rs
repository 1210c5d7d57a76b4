//! Watch streams that require a leader.
//!
//! Not here: what their members owe them (`invariants/require_leader.rs`).

use super::Draw;
use crate::base::fate::Fate;

/// In how many plans in a million there are such clients.
const LED: u32 = 250_000;

impl Draw {
    /// Lets every second stream of some plans need a leader.
    pub(super) fn require_leader(&mut self) {
        let settings = &mut self.settings;
        // Where every call must succeed, nobody may be refused for want of a leader.
        let may_refuse = !settings.require_success && !settings.has_availability_check();
        if may_refuse && Fate::new(settings.seed, "led streams").happens(LED) {
            settings.require_leader_every = 2;
        }
    }
}
