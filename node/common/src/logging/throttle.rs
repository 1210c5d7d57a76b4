//! Limits the lines of the log about refusals, which anybody can cause.

use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// So many refusals are logged in a second, and then only counted.
const LINES: u32 = 10;

/// The lines about one kind of refusal.
#[derive(Debug, Default)]
pub struct Throttle(Mutex<Second>);

#[derive(Debug, Default)]
struct Second {
    /// When the present second began.
    since: Option<Instant>,
    /// How many lines were written in it.
    lines: u32,
    /// How many were refused since the last line.
    silent: u64,
}

/// How many more were refused since the last line, as the end of the next one.
pub struct Others(u64);

impl Throttle {
    /// Counts a refusal; none if it is not to be logged.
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
