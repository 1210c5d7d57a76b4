//! Exponential backoff between the attempts at a request.

use core::time::Duration;

use super::interface::Now;

#[derive(Debug, Default)]
pub(super) struct Backoff {
    delay: Duration,
    pub until: Duration,
}

impl Backoff {
    pub(crate) fn fail(&mut self, max: Duration, now: Now) {
        self.delay = (self.delay * 2).clamp(max / 64, max);
        self.until = now.monotonic + self.delay;
    }
}
