//! Converts between wall-clock time and the core's ticks.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use quorate_core::types::Ticks;

/// The unit of time of consensus.
pub const TICK: Duration = Duration::from_millis(10);

/// The whole ticks that have passed since `clock`, which moves on by as many.
#[inline]
pub fn passed(clock: &mut Instant) -> Ticks {
    let ticks = clock.elapsed().as_nanos() / TICK.as_nanos();
    let ticks = u32::try_from(ticks).unwrap_or(u32::MAX);
    *clock += TICK * ticks;
    Ticks(ticks.into())
}

/// The present moment, in milliseconds of Unix time.
pub fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
