//! Rate limiting for log lines about rejections, which any client can trigger.

use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Further rejections in the same second are only counted.
const MAX_LINES_PER_SECOND: u32 = 10;

/// A rate limiter for one kind of log line.
#[derive(Debug, Default)]
pub struct Throttle(Mutex<Window>);

#[derive(Debug, Default)]
struct Window {
    /// The start of the current one-second window.
    since: Option<Instant>,
    /// The lines logged in this window.
    lines: u32,
    /// The rejections since the last logged line.
    suppressed: u64,
}

/// The number of suppressed rejections, displayed as a suffix of the next line.
pub struct Others(u64);

impl Throttle {
    /// Records a rejection. Returns `None` if it should not be logged.
    pub fn line(&self) -> Option<Others> {
        let mut window = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if window.since.is_none_or(|since| since.elapsed() >= Duration::from_secs(1)) {
            (window.since, window.lines) = (Some(Instant::now()), 0);
        }
        if window.lines == MAX_LINES_PER_SECOND {
            window.suppressed += 1;
            return None;
        }
        window.lines += 1;
        Some(Others(std::mem::take(&mut window.suppressed)))
    }
}

impl fmt::Display for Others {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => Ok(()),
            count => write!(f, " ({count} earlier rejections not logged)"),
        }
    }
}
