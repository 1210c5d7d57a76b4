//! Decides when the leader proposes the expiry of v2 keys with a TTL.
//!
//! The member that received the request sets the expiration time from its clock, but the leader's
//! clock decides when it is reached. If the leader's clock is ahead, keys expire early. As in etcd,
//! such keys are therefore unsafe as locks; use leases instead.

use crate::types::Ticks;

/// The delay before rechecking on a follower, or after a lost proposal.
const RETRY_INTERVAL: Ticks = Ticks::from_millis(500);
/// Sleeps are bounded, because the wall clock can jump.
const MAX_SLEEP: Ticks = Ticks::from_millis(60_000);

/// The next action for v2 key expiry. Timestamps are Unix milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum V2Expiry {
    /// Propose expiring the keys that are due at or before this time.
    Propose(i64),
    /// Check again after this delay, or when a key changes.
    Wait(Ticks),
    /// Check again when a key changes.
    Sleep,
}

impl V2Expiry {
    /// Returns the action at time `now`, if the next key expires at `expiry`. `lost` means that the
    /// last proposal got no response.
    #[must_use]
    pub fn at(now: i64, expiry: Option<i64>, leads: bool, lost: bool) -> Self {
        match expiry {
            None => Self::Sleep,
            Some(expiry) if expiry > now => {
                Self::Wait(Ticks::from_millis(expiry.abs_diff(now)).min(MAX_SLEEP))
            }
            Some(_) if leads && !lost => Self::Propose(now),
            Some(_) => Self::Wait(RETRY_INTERVAL),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_leader_expires_keys_and_never_early() {
        let wait = |millis| V2Expiry::Wait(Ticks::from_millis(millis));
        for (now, expiry, leads, lost, step) in [
            (1000, None, true, false, V2Expiry::Sleep),
            (1000, Some(1000), true, false, V2Expiry::Propose(1000)),
            (1000, Some(1000), true, true, wait(500)),
            (1000, Some(900), false, false, wait(500)),
            (1000, Some(1001), true, false, wait(10)),
            (1000, Some(1100), false, false, wait(100)),
            (1000, Some(i64::MAX), true, false, wait(60_000)),
            (-5, Some(i64::MIN), true, false, V2Expiry::Propose(-5)),
        ] {
            assert_eq!(
                V2Expiry::at(now, expiry, leads, lost),
                step,
                "{now} {expiry:?} {leads} {lost}"
            );
        }
    }
}
