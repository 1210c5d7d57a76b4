//! Rate limiting for log lines about rejections, which any client can trigger.

use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Further rejections in the same second are only counted.
const LINES: u32 = 10;

/// A rate limiter for one kind of log line.
#[derive(Debug, Default)]
pub struct Throttle(Mutex<Second>);

#[derive(Debug, Default)]
struct Second {
    /// The start of the current one-second window.
    since: Option<Instant>,
    /// The lines logged in this window.
    lines: u32,
    /// The rejections since the last logged line.
    silent: u64,
}

/// The number of suppressed rejections, displayed as a suffix of the next line.
pub struct Others(u64);

impl Throttle {
    /// Records a rejection. Returns `None` if it should not be logged.
    pub fn line(&self) -> Option<Others> {
        let mut second = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if second.since.is_none_or(|since| since.elapsed() >= Duration::from_secs(1)) {
            (second.since, second.lines) = (Some(Instant::now()), 0);
        }
        if second.lines == LINES {
            second.silent += 1;
            return None;
        }
        second.lines += 1;
        Some(Others(std::mem::take(&mut second.silent)))
    }
}

impl fmt::Display for Others {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => Ok(()),
            more => write!(f, " ({more} earlier rejections not logged)"),
        }
    }
}
