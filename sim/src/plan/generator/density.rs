//! How many of the rare things a plan has: damaged logs, users, changes of members, a quota and so on.
//!
//! ```text
//!   usual   each in 2 to 15 plans of 100       two that a bug needs meet once in hundreds of runs
//!   dense   each six times as often            and once in ten
//!   busy    what leaves the cluster working eight times as often, and the rest three times
//! ```
//! A dense plan takes nearly twice as long to run, and finds bugs that need several rare things far sooner.
//! But what happens only while all else is quiet needs usual ones, so most seeds draw those.
//!
//! A cluster with many faults at once refuses most calls, and a bug that needs a rare moment of its work stays hidden.
//! So the guided search draws busy plans. They also last twice as long, have more requests of more kinds, and
//! are more often about leases and snapshots.
//!
//! Not here: the rare things, each of which has a file beside this one.

use crate::base::fate::Fate;

/// One in so many seeds draws a dense plan.
const SEEDS: u64 = 8;

/// How many of the rare things a plan has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Density {
    /// One or two.
    Usual,
    /// About a third of them.
    Dense,
    /// Most of those that are harmless, and a few of the others. No seed draws it by itself.
    Busy,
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
            Self::Dense => raised(share, 6, 500_000),
            Self::Busy => raised(share, 3, 350_000),
        }
    }

    /// The same for something that keeps the cluster from its work for a moment at most.
    pub fn of_harmless(self, share: u32) -> u32 {
        match self {
            Self::Usual | Self::Dense => self.of(share),
            Self::Busy => raised(share, 8, 700_000),
        }
    }

    /// One value for busy plans, and another for the rest.
    pub fn if_busy<T>(self, busy: T, otherwise: T) -> T {
        match self {
            Self::Usual | Self::Dense => otherwise,
            Self::Busy => busy,
        }
    }
}

/// So many times a share, but raised no further than `most`: what is in every plan hides what happens without it.
fn raised(share: u32, times: u32, most: u32) -> u32 {
    share.max((times * share).min(most))
}
