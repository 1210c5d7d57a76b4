//! Logs that are truncated early, and followers that must catch up under load
//! (`invariants/liveness/catch_up.rs`).
//!
//! A follower receives one window of entries per round trip. If the load fills that window, an
//! up-to-date follower sets the pace of commits, and a lagging one gains nothing:
//!
//! ```text
//!   catch-up per round trip = window - bytes written in that time
//! ```
//! No protocol can catch up through a full window, so no plan requires that.

use super::{PlanBuilder, Profile};
use crate::base::time::{SECOND, TICK};
use crate::plan::Settings;
use crate::plan::WRITE_PAUSE;

/// The maximum size of a command that is written while a follower catches up.
const MAX_COMMAND_BYTES: u64 = 50;

impl PlanBuilder {
    /// Either enables the catch-up check, or may limit the log that is retained for lagging
    /// followers.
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
            self.settings.catch_up_bytes = self.pick(&[1, 300, Settings::DEFAULT.catch_up_bytes]);
        }
    }

    /// Widens the in-flight window if a follower could not catch up through it. Call this after all
    /// other settings are chosen.
    pub(super) fn widen_window(&mut self) {
        if self.settings.catchup_check {
            self.settings.max_inflight_bytes =
                self.settings.max_inflight_bytes.max(min_window(&self.settings));
        }
    }
}

/// Returns a window for the commands of one round trip, plus one.
#[must_use]
pub fn min_window(settings: &Settings) -> u64 {
    // A sync may wait for that of a new segment.
    let round_trip = 2 * settings.latency + settings.jitter + 2 * settings.fsync_latency;
    let by_clients = (settings.members - 1) * SECOND / (WRITE_PAUSE + round_trip);
    let per_second = SECOND / TICK + by_clients;
    (per_second * round_trip / SECOND + 1) * MAX_COMMAND_BYTES
}
