//! Another member's state on its way here: how much of it there is, and when the log says so.
//!
//! Most of them are over before there is anything to say. A long one gets a line after 5 s, then after
//! twice the time each: nobody waits for news without an end, and no log is filled.
//!
//! Not here: from whom it comes, and what is done with it (`snapshot/receiver.rs`; the server's
//! `node/server/src/startup/load.rs`).

use alloc::format;
use alloc::string::String;

use crate::types::Ticks;

/// When the first line is due.
const FIRST_LINE: Ticks = Ticks::from_millis(5000);

/// A state that is being received.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Download {
    begin: Ticks,
    /// The next line is due so long after the beginning.
    line: Ticks,
    bytes: u64,
    total: u64,
}

impl Download {
    /// Begins now. It will have about `total` bytes; 0 if nobody knows.
    #[must_use]
    pub const fn new(now: Ticks, total: u64) -> Self {
        Self { begin: now, line: FIRST_LINE, bytes: 0, total }
    }

    /// So many bytes are there now. Returns whether the log should say so.
    pub fn advance(&mut self, now: Ticks, bytes: u64) -> bool {
        assert!(bytes >= self.bytes, "{self:?} goes back to {bytes}");
        self.bytes = bytes;
        let age = self.age(now);
        let is_due = age >= self.line;
        while self.line <= age {
            self.line = Ticks(self.line.0 * 2);
        }
        is_due
    }

    /// How many bytes are there.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How many there will be, about; none if nobody knows.
    #[must_use]
    pub fn total(&self) -> Option<u64> {
        // What was only estimated may turn out larger.
        (self.total > 0).then_some(self.total.max(self.bytes))
    }

    /// In words, as in `12 of about 340 MiB after 7 s`.
    #[must_use]
    pub fn describe(&self, now: Ticks) -> String {
        let total = self.total().map(|total| format!(" of about {}", total.div_ceil(1 << 20)));
        let (mebibytes, total) = (self.bytes >> 20, total.unwrap_or_default());
        format!("{mebibytes}{total} MiB after {} s", self.age(now).0 / 100)
    }

    const fn age(&self, now: Ticks) -> Ticks {
        Ticks(now.0.saturating_sub(self.begin.0))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const SECOND: u64 = 100;

    #[test]
    fn an_hour_takes_ten_lines() {
        let mut download = Download::new(Ticks(7), 0);
        let second = |second: &u64| download.advance(Ticks(7 + second * SECOND), *second);
        let lines: Vec<u64> = (1..3600).filter(second).collect();
        assert_eq!(lines, [5, 10, 20, 40, 80, 160, 320, 640, 1280, 2560]);
    }

    #[test]
    fn it_says_how_much_there_is_of_how_much() {
        let mut download = Download::new(Ticks(0), 340 << 20);
        // The lines for 5 and 10 s are this one.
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
