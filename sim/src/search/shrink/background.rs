//! Shortens the run by removing work that the plan's lines do not show.
//!
//! The other steps shorten the plan. These add lines to it, and so are kept only if the run gets
//! much shorter.

use super::Shrinker;
use crate::base::time::{MILLI, TICK};
use crate::plan::{NetworkModel, Settings};

/// A change must remove this many events, and a tenth of all.
const MIN_SAVED_EVENTS: u64 = 20;

/// Each may be applied repeatedly.
const CHANGES: [fn(&mut Settings); 8] = [
    |it| {
        it.heartbeat_interval =
            (2 * it.heartbeat_interval).min(it.election_timeout / 2 / TICK * TICK);
    },
    // The deadlines of the recovery check are multiples of the timeouts.
    |it| {
        it.election_timeout = (it.election_timeout / 2 / TICK).max(1) * TICK;
        it.heartbeat_interval = it.heartbeat_interval.min(it.election_timeout / 2 / TICK * TICK);
    },
    |it| it.client_timeout = (it.client_timeout / 4).max(100 * MILLI),
    |it| it.publish_attributes = false,
    |it| it.feature_levels = false,
    |it| it.disk_reports = false,
    |it| it.network = NetworkModel::Messages,
    |it| (it.publish_attributes, it.feature_levels) = (false, false),
];

impl Shrinker<'_> {
    /// Ends the run with the faults. A check that runs at the end then follows its cause directly.
    pub(super) fn skip_recovery(&mut self) {
        let mut candidate = self.plan.clone();
        candidate.settings.recovery_check = false;
        // A run that fails before its recovery does not need the line.
        if self.trial.end > self.plan.settings.duration {
            self.attempt(candidate);
        }
    }

    pub(super) fn remove_background(&mut self) {
        for change in CHANGES {
            loop {
                let mut candidate = self.plan.clone();
                change(&mut candidate.settings);
                let saved = MIN_SAVED_EVENTS.max(self.trial.length / 10);
                if !self.attempt_within(candidate, self.trial.length.saturating_sub(saved)) {
                    break;
                }
            }
        }
    }
}
