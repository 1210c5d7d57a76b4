//! A member's local clock, which can be skewed, drift, stop and jump.
//!
//! ```text
//!   local time                  ..../ runs 20 % fast
//!     |            jumps  ____/
//!     |          |-------'  stands still
//!     |  _______/
//!     +-------------------------------- virtual time (microseconds)
//! ```
//! Every event happens at a global *virtual time*. A member sees only its local clock, and drives
//! the core by counting whole 10 ms ticks on it. After a backward jump, counting continues from the
//! new time, so ticks are never undone.

use crate::base::time::{FROZEN, Micros, SECOND, TICK};

/// `local = base_local + (time - base_time) * (1 + ppm / 10^6)`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SkewClock {
    base_time: Micros,
    base_local: Micros,
    ppm: i64,
}

impl Default for SkewClock {
    fn default() -> Self {
        Self { base_time: 0, base_local: 1_000 * SECOND, ppm: 0 }
    }
}

impl SkewClock {
    /// Returns the local time at a virtual time.
    #[must_use]
    pub(crate) fn local(&self, time: Micros) -> Micros {
        // This would overflow only after weeks, and a run lasts minutes.
        let moved = time.saturating_sub(self.base_time) * (1_000_000 + self.ppm) as u64 / 1_000_000;
        self.base_local + moved
    }

    /// Returns the first virtual time at which the clock reaches `local`, or `None` if it is
    /// stopped.
    #[must_use]
    pub(crate) fn time(&self, local: Micros) -> Option<Micros> {
        let Some(ahead) = local.checked_sub(self.base_local) else { return Some(self.base_time) };
        let rate = Some((1_000_000 + self.ppm) as u64).filter(|rate| *rate > 0)?;
        Some(self.base_time + (ahead * 1_000_000).div_ceil(rate))
    }

    /// Moves the clock by `by` microseconds.
    pub(crate) fn jump(&mut self, time: Micros, by: i64) {
        self.base_local = self.local(time).saturating_add_signed(by);
        self.base_time = time;
    }

    /// Sets the drift from `time` onward, in parts per million.
    pub(crate) fn set_rate(&mut self, time: Micros, ppm: i64) {
        assert!(ppm >= FROZEN, "a clock does not run backwards: {ppm} ppm");
        self.jump(time, 0);
        self.ppm = ppm;
    }
}

/// Counts the whole ticks that a clock has moved, as a driver does.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ticker {
    counted: Micros,
}

impl Ticker {
    /// Starts counting at `local`.
    #[must_use]
    pub(crate) fn new(local: Micros) -> Self {
        Self { counted: local }
    }

    /// Returns the whole ticks since the last call.
    pub(crate) fn elapsed(&mut self, local: Micros) -> u64 {
        self.follow_jump_back(local);
        let ticks = (local - self.counted) / TICK;
        self.counted += ticks * TICK;
        ticks
    }

    /// Returns the local time of the next tick, given the current local time.
    pub(crate) fn next(&mut self, local: Micros) -> Micros {
        self.follow_jump_back(local);
        self.counted + TICK
    }

    /// Restarts counting at `local` if the clock has jumped back past the last counted tick.
    fn follow_jump_back(&mut self, local: Micros) {
        self.counted = self.counted.min(local);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_is_the_inverse_of_local() {
        let mut clock = SkewClock::default();
        for (at, ppm, by) in [(0, 0, 0), (5_000, 200_000, -300), (9_999, -199_999, 77)] {
            clock.jump(at, by);
            clock.set_rate(at, ppm);
            for ahead in [0, 1, 2, 999, 10_000, 123_457] {
                let local = clock.local(at) + ahead;
                let time = clock.time(local).expect("the clock runs");
                assert!(clock.local(time) >= local, "too early");
                assert!(time == at || clock.local(time - 1) < local, "too late");
            }
        }
    }

    #[test]
    fn frozen_clock_never_advances() {
        let mut clock = SkewClock::default();
        clock.set_rate(100, FROZEN);
        assert_eq!(clock.local(100), clock.local(1_000_000));
        assert_eq!(clock.time(clock.local(100) + 1), None);
    }

    #[test]
    fn ticks_are_whole_and_never_negative() {
        let mut ticker = Ticker::new(50_000);
        assert_eq!(ticker.elapsed(59_999), 0);
        assert_eq!(ticker.elapsed(60_000), 1);
        assert_eq!(ticker.elapsed(95_000), 3);
        assert_eq!(ticker.next(95_000), 100_000);
        assert_eq!(ticker.next(20_000), 30_000, "the clock jumped back");
        assert_eq!(ticker.elapsed(95_000), 7);
        assert_eq!(ticker.elapsed(10_000), 0, "the clock jumped back");
        assert_eq!(ticker.elapsed(20_000), 1, "counting resumes from the new time");
    }
}
