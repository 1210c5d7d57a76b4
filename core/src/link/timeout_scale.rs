//! Lengthens the waits for a peer in proportion to the election timeout.
//!
//! Operators raise `--election-timeout` for long round trips, and a dial or a handshake takes
//! several of those.

use core::time::Duration;

use crate::types::Ticks;

const DEFAULT_ELECTION_TIMEOUT: Ticks = Ticks::from_millis(1000);

/// Converts a timeout that suits the default election timeout. None gets shorter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeoutScale(Ticks);

impl Default for TimeoutScale {
    fn default() -> Self {
        Self(DEFAULT_ELECTION_TIMEOUT)
    }
}

impl TimeoutScale {
    /// Returns the scale for a member with this election timeout.
    #[must_use]
    pub fn new(election_timeout: Ticks) -> Self {
        Self(election_timeout.max(DEFAULT_ELECTION_TIMEOUT))
    }

    /// Scales a timeout in ticks.
    #[must_use]
    pub fn ticks(self, timeout: Ticks) -> Ticks {
        Ticks(self.number(timeout.0))
    }

    /// Scales a timeout in real time.
    #[must_use]
    pub fn time(self, timeout: Duration) -> Duration {
        Duration::from_millis(self.number(timeout.as_millis() as u64))
    }

    /// Scales a timeout in any unit.
    #[must_use]
    pub fn number(self, timeout: u64) -> u64 {
        timeout.saturating_mul(self.0.0) / DEFAULT_ELECTION_TIMEOUT.0
    }
}
