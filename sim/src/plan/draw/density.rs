//! How many of the rare things a plan has: damaged logs, users, changes of members, a quota and so on.
//!
//! ```text
//!   usual   each in 2 to 15 plans of 100       two that a bug needs meet once in hundreds of runs
//!   dense   each six times as often            and once in ten
//! ```
//! A dense plan takes nearly twice as long to run, and finds the slowest planted bugs more than ten times sooner.
//! But what happens only while all else is quiet needs usual ones, so most seeds draw those.
//!
//! Not here: the rare things, each of which has a file beside this one.

use crate::fate::Fate;

/// One in so many seeds draws a dense plan.
const SEEDS: u64 = 8;
/// A dense plan has each rare thing so many times as often,
const TIMES: u32 = 6;
/// but in no more than so many plans of a million: what is in every plan hides what happens without it.
const MOST: u32 = 500_000;

/// How many of the rare things a plan has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Density {
    /// One or two.
    Usual,
    /// About a third of them.
    Dense,
}

impl Density {
    /// That of the plan of a seed.
    pub fn of_seed(seed: u64) -> Self {
        if Fate::new(seed, "density").below(SEEDS) == 0 { Self::Dense } else { Self::Usual }
    }

    /// How many such plans in a million have something, if so many usual ones do.
    pub fn of(self, share: u32) -> u32 {
        match self {
            Self::Usual => share,
            Self::Dense => share.max((TIMES * share).min(MOST)),
        }
    }
}
