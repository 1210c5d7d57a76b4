//! Converts between wall-clock time and the core's ticks.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use quorate_core::types::Ticks;

/// The duration of one Raft tick.
pub const TICK: Duration = Duration::from_millis(10);

/// Returns the number of whole ticks elapsed since `clock`, and advances `clock` by that amount.
#[inline]
pub fn passed(clock: &mut Instant) -> Ticks {
    let ticks = clock.elapsed().as_nanos() / TICK.as_nanos();
    let ticks = u32::try_from(ticks).unwrap_or(u32::MAX);
    *clock += TICK * ticks;
    Ticks(ticks.into())
}

/// Returns the current Unix time in milliseconds.
pub fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
