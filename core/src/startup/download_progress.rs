//! Tracks the progress of a snapshot download, and decides when to log it.
//!
//! Most downloads finish before the first log line, which is due after 5 s. The time then doubles,
//! which keeps the operator informed without flooding the log.

use alloc::format;
use alloc::string::String;

use crate::types::Ticks;

const FIRST_REPORT: Ticks = Ticks::from_millis(5000);

/// The progress of a snapshot download.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Download {
    started_at: Ticks,
    /// When the next log line is due, relative to the start.
    next_report: Ticks,
    bytes: u64,
    total: u64,
}

impl Download {
    /// Starts a download of about `total` bytes, or 0 if the size is unknown.
    #[must_use]
    pub const fn new(now: Ticks, total: u64) -> Self {
        Self { started_at: now, next_report: FIRST_REPORT, bytes: 0, total }
    }

    /// Records the bytes received so far. Returns whether to log the progress.
    pub fn advance(&mut self, now: Ticks, bytes: u64) -> bool {
        assert!(bytes >= self.bytes, "{self:?} goes back to {bytes}");
        self.bytes = bytes;
        let age = self.age(now);
        let is_due = age >= self.next_report;
        while self.next_report <= age {
            self.next_report = Ticks(self.next_report.0 * 2);
        }
        is_due
    }

    /// Returns the bytes received so far.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the estimated total size, if known.
    #[must_use]
    pub fn total(&self) -> Option<u64> {
        // The download may exceed the estimate.
        (self.total > 0).then_some(self.total.max(self.bytes))
    }

    /// Formats the progress, as in `12 of about 340 MiB after 7 s`.
    #[must_use]
    pub fn describe(&self, now: Ticks) -> String {
        let total = self.total().map(|total| format!(" of about {}", total.div_ceil(1 << 20)));
        let (mebibytes, total) = (self.bytes >> 20, total.unwrap_or_default());
        format!("{mebibytes}{total} MiB after {} s", self.age(now).0 / 100)
    }

    const fn age(&self, now: Ticks) -> Ticks {
        Ticks(now.0.saturating_sub(self.started_at.0))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const SECOND: u64 = 100;

    #[test]
    fn progress_is_logged_at_doubling_intervals() {
        let mut download = Download::new(Ticks(7), 0);
        let second = |second: &u64| download.advance(Ticks(7 + second * SECOND), *second);
        let lines: Vec<u64> = (1..3600).filter(second).collect();
        assert_eq!(lines, [5, 10, 20, 40, 80, 160, 320, 640, 1280, 2560]);
    }

    #[test]
    fn describes_received_and_total_size() {
        let mut download = Download::new(Ticks(0), 340 << 20);
        // One line covers the reports due at 5 and 10 s.
        assert!(download.advance(Ticks(12 * SECOND), 12 << 20));
        assert!(!download.advance(Ticks(13 * SECOND), 13 << 20));
        let text = download.describe(Ticks(14 * SECOND));
        assert_eq!(text, "13 of about 340 MiB after 14 s");
        download.advance(Ticks(14 * SECOND), 341 << 20);
        let text = download.describe(Ticks(14 * SECOND));
        assert_eq!(text, "341 of about 341 MiB after 14 s");
        assert_eq!(Download::new(Ticks(0), 0).describe(Ticks(0)), "0 MiB after 0 s");
    }
}
