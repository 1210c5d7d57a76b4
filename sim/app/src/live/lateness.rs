//! Notices when the simulator's thread falls behind the real clock.

use std::time::Duration;

use crate::cluster::POLL;

/// Shorter delays are normal, and rarely make a call time out.
const THRESHOLD: Duration = Duration::from_millis(500);

/// The delays of a task that runs at every [`POLL`].
pub(crate) struct Lateness {
    last_run: Duration,
    /// The longest delay, and the time at which it ended.
    longest: Option<(Duration, Duration)>,
    total: Duration,
}

impl Lateness {
    pub(crate) fn new(now: Duration) -> Self {
        Self { last_run: now, longest: None, total: Duration::ZERO }
    }

    /// Records a run of the task, and returns its delay if that is long.
    pub(crate) fn on_run(&mut self, now: Duration) -> Option<Duration> {
        let delay = now.saturating_sub(self.last_run + POLL);
        self.last_run = now;
        if delay < THRESHOLD {
            return None;
        }
        self.longest = self.longest.max(Some((delay, now)));
        self.total += delay;
        Some(delay)
    }

    pub(crate) fn warning(&self) -> Option<String> {
        let (longest, end) = self.longest?;
        Some(format!(
            "the simulator itself was late by {:.1} s in all, and by {:.1} s at {:.3} s. Calls may \
             have timed out without a fault; use an idle machine or less load",
            self.total.as_secs_f64(),
            longest.as_secs_f64(),
            end.as_secs_f64()
        ))
    }
}
