//! The keys of API version 2 that end by themselves: when the leader says that the time has come.
//!
//! Each of these keys has the moment at which it ends, by the clock of the member that took the call. The
//! leader's clock decides when that is; if it is ahead of others, keys live shorter. As etcd's clients know
//! it, such a key is no lock: for those there are leases.
//!
//! Not here: what ends (`store/v2/`).

use crate::types::Ticks;

/// Before a member looks again that does not lead, or whose command got lost.
const PAUSE: Ticks = Ticks::from_millis(500);
/// The longest time that a member sleeps: its clock may be set.
const LONGEST: Ticks = Ticks::from_millis(60_000);

/// What is to be done. Moments are in milliseconds of Unix time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum V2Expiry {
    /// Propose that the keys end which were to live until this moment.
    Propose(i64),
    /// Look again after so much time, or when a key has changed.
    Wait(Ticks),
    /// Look again when a key has changed.
    Sleep,
}

impl V2Expiry {
    /// What is to be done at the moment `now`, if the next key ends at `end`. `lost` says that the last
    /// command got no answer.
    #[must_use]
    pub fn at(now: i64, end: Option<i64>, leads: bool, lost: bool) -> Self {
        match end {
            None => Self::Sleep,
            Some(end) if end > now => {
                Self::Wait(Ticks::from_millis(end.abs_diff(now)).min(LONGEST))
            }
            Some(_) if leads && !lost => Self::Propose(now),
            Some(_) => Self::Wait(PAUSE),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leader_ends_keys_and_not_before_their_time() {
        let wait = |millis| V2Expiry::Wait(Ticks::from_millis(millis));
        for (now, end, leads, lost, step) in [
            (1000, None, true, false, V2Expiry::Sleep),
            (1000, Some(1000), true, false, V2Expiry::Propose(1000)),
            (1000, Some(1000), true, true, wait(500)),
            (1000, Some(900), false, false, wait(500)),
            (1000, Some(1001), true, false, wait(10)),
            (1000, Some(1100), false, false, wait(100)),
            (1000, Some(i64::MAX), true, false, wait(60_000)),
            (-5, Some(i64::MIN), true, false, V2Expiry::Propose(-5)),
        ] {
            assert_eq!(V2Expiry::at(now, end, leads, lost), step, "{now} {end:?} {leads} {lost}");
        }
    }
}
