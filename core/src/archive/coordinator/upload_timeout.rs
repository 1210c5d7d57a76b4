//! Distinguishes a lost upload from a slow one.
//!
//! An upload is canceled early and retried with the usual timeout, which then stays until an upload
//! is fast again. So a lost response costs little, and a slow link wastes one attempt.

use core::time::Duration;

use crate::archive::Now;

#[derive(Clone, Copy, Debug)]
pub(super) struct UploadTimeout {
    short: Duration,
    is_slow: bool,
    started: Option<Duration>,
}

impl UploadTimeout {
    pub(crate) fn new(short: Duration) -> Self {
        Self { short, is_slow: false, started: None }
    }

    /// Returns the timeout of an upload that starts now, if it is the short one.
    pub(crate) fn start(&mut self, now: Now) -> Option<Duration> {
        self.started = Some(now.monotonic);
        (!self.is_slow).then_some(self.short)
    }

    /// Returns whether the request was an upload that the short timeout canceled.
    pub(crate) fn finish(&mut self, has_succeeded: bool, now: Now) -> bool {
        let Some(started) = self.started.take() else { return false };
        let elapsed = now.monotonic.saturating_sub(started);
        if has_succeeded {
            self.is_slow = elapsed >= self.short / 2;
            return false;
        }
        let was_canceled = !self.is_slow && elapsed >= self.short;
        self.is_slow |= was_canceled;
        was_canceled
    }
}
