//! Decides how long a restore retries a request after transient errors.
//!
//! A restore cannot resume, so it waits out an outage. If only one object keeps failing, it uses
//! another copy. From then on it retries other objects briefly, while the destination responds.

use core::time::Duration;

/// The last attempt starts at least this long after the first, however long each one hangs.
const OUTAGE: Duration = Duration::from_secs(120);
const TIMEOUT: Duration = Duration::from_secs(150);
const BRIEF_TIMEOUT: Duration = Duration::from_secs(2);
/// A request fails after this much silence, so the outage began no earlier.
const STALL: Duration = Duration::from_secs(60);
const MIN_DELAY: Duration = Duration::from_millis(100);
const MAX_DELAY: Duration = Duration::from_secs(5);

/// The retries of a restore's requests, one request at a time. Times are monotonic.
#[derive(Default, Debug)]
pub struct ReadRetry {
    /// When the current request began to fail.
    since: Option<Duration>,
    delay: Duration,
    /// Whether the destination responded to the probe before the current attempt.
    was_reachable: bool,
    has_skipped: bool,
}

/// What to do about a failed request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadDecision {
    /// Repeat it after this delay.
    Retry(Duration),
    /// Only this request fails, so treat its object as missing.
    Skip,
    /// The destination is unavailable.
    GiveUp,
}

impl ReadRetry {
    /// Starts the next request.
    pub fn begin(&mut self) {
        *self = Self { has_skipped: self.has_skipped, ..Self::default() };
    }

    /// Handles the transient failure of an attempt. `probe` tells whether another request succeeds.
    pub fn on_failure(
        &mut self,
        started: Duration,
        now: Duration,
        probe: impl FnOnce() -> bool,
    ) -> ReadDecision {
        let since = *self.since.get_or_insert(started.max(now.saturating_sub(STALL)));
        if started >= since + OUTAGE && now >= since + TIMEOUT {
            self.has_skipped = probe();
            return if self.has_skipped { ReadDecision::Skip } else { ReadDecision::GiveUp };
        }
        if self.was_reachable {
            return ReadDecision::Skip;
        }
        // An outage may have ended just before the probe, so one more attempt follows it.
        self.was_reachable = self.has_skipped && now >= since + BRIEF_TIMEOUT && probe();
        self.delay = (self.delay * 2).clamp(MIN_DELAY, MAX_DELAY);
        ReadDecision::Retry(self.delay)
    }
}
