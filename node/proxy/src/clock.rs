//! The proxies' clock, in ticks.

use std::time::Instant;

use quorate_common::clock::TICK;
use quorate_core::types::Ticks;

/// A monotonic clock for the core's state machines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock(Instant);

impl Clock {
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    pub(crate) fn now(self) -> Ticks {
        ticks(self.0.elapsed())
    }
}

/// Converts a duration to ticks.
pub(crate) fn ticks(time: std::time::Duration) -> Ticks {
    Ticks(u64::try_from(time.as_nanos() / TICK.as_nanos()).unwrap_or(u64::MAX))
}
