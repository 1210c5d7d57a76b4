//! The rate limit of one directed link.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

/// A link that sends one packet at a time.
#[derive(Debug)]
pub(crate) struct Throttle {
    mbit_per_second: u32,
    busy_until: Mutex<Instant>,
}

impl Throttle {
    /// Creates an idle link.
    pub(crate) fn new(mbit_per_second: u32) -> Self {
        Self { mbit_per_second, busy_until: Mutex::new(Instant::now()) }
    }

    /// Reserves the link for a packet, and returns when its last byte is sent. Time is measured
    /// from `ready`, not from now, so that late timers do not lower the rate.
    pub(crate) fn reserve(&self, ready: Instant, bytes: usize) -> Instant {
        let duration = Duration::from_micros(8 * bytes as u64) / self.mbit_per_second;
        let mut busy_until = self.busy_until.lock().expect("no holder panics");
        *busy_until = ready.max(*busy_until) + duration;
        *busy_until
    }
}
