//! Logs that are discarded early, and followers that must catch up while others write (`invariants/liveness/catch_up.rs`).
//!
//! ```text
//!   follower in step   a window of entries for each round trip  -->  sets the pace of commits, if the load fills it
//!   follower behind    the same window                          -->  gains only what the load leaves free
//! ```
//! So no protocol catches up through a window that the load fills, and no plan asks for that.

use super::{Draw, Profile};
use crate::base::time::{SECOND, TICK};
use crate::plan::types::Settings;
use crate::plan::types::WRITE_PAUSE;

/// Bytes of a command that is written while a follower catches up, at most.
const COMMAND: u64 = 50;

impl Draw {
    /// Either a follower must catch up after all faults, or the log keeps too little for followers that do.
    pub(super) fn catch_up(&mut self) {
        if self.profile != Profile::Behind {
            return;
        }
        self.settings.max_inflight_bytes =
            self.pick(&[200, 500, Settings::DEFAULT.max_inflight_bytes]);
        if self.chance(50) {
            self.settings.catchup_check = true;
            self.settings.snapshot_chunk_bytes = self.settings.snapshot_chunk_bytes.max(300);
        } else {
            self.settings.catchup_bytes = self.pick(&[1, 300, Settings::DEFAULT.catchup_bytes]);
        }
    }

    /// Widens a window through which a follower could not catch up. All other settings must be drawn.
    pub(super) fn widen_window(&mut self) {
        if self.settings.catchup_check {
            self.settings.max_inflight_bytes =
                self.settings.max_inflight_bytes.max(least_window(&self.settings));
        }
    }
}

/// Room for one command more than are written in a round trip.
pub fn least_window(settings: &Settings) -> u64 {
    // A sync may wait for that of a new segment.
    let round_trip = 2 * settings.latency + settings.jitter + 2 * settings.fsync_latency;
    let by_clients = (settings.members - 1) * SECOND / (WRITE_PAUSE + round_trip);
    let per_second = SECOND / TICK + by_clients;
    (per_second * round_trip / SECOND + 1) * COMMAND
}
