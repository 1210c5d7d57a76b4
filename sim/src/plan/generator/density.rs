//! How many rare features a plan has: WAL corruption, users, membership changes, a quota and so on.
//!
//! ```text
//!   usual   each in 2 to 15% of plans    two given features coincide once in hundreds of runs
//!   dense   each six times as often      once in ten
//!   busy    harmless ones eight times as often, and the others three times
//! ```
//! A dense plan takes nearly twice as long to run, but is far quicker to find bugs that need
//! several rare features. Other bugs appear only in a quiet cluster, so most seeds generate usual
//! plans.
//!
//! A cluster with many concurrent faults rejects most calls, which hides bugs that need a rare
//! interleaving of normal work. So the guided search uses busy plans. They last twice as long, have
//! more requests of more kinds, and focus more often on leases and snapshots.

use crate::base::keyed_rng::{ALWAYS, KeyedRng};

/// One in this many seeds generates a dense plan.
const DENSE_ONE_IN: u64 = 8;

/// How many rare features a plan has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Density {
    /// One or two.
    Usual,
    /// About a third of them.
    Dense,
    /// Most of the harmless ones, and a few others. A seed alone never selects this.
    Busy,
}

impl Density {
    /// Returns the density that a seed selects.
    pub(crate) fn of_seed(seed: u64) -> Self {
        if KeyedRng::new(seed, "density").below(DENSE_ONE_IN) == 0 {
            Self::Dense
        } else {
            Self::Usual
        }
    }

    /// One value for busy plans, and another for the rest.
    pub(crate) fn if_busy<T>(self, busy: T, otherwise: T) -> T {
        match self {
            Self::Usual | Self::Dense => otherwise,
            Self::Busy => busy,
        }
    }
}

/// How many of a million usual plans have a scenario, among those to which it applies.
#[derive(Clone, Copy, Debug)]
pub(super) enum Share {
    /// The same at every density.
    Fixed(u32),
    /// For a scenario that can keep the cluster from working.
    Disruptive(u32),
    /// For one that interrupts the cluster briefly at most.
    Harmless(u32),
}

impl Share {
    pub(super) const ALL: Self = Self::Fixed(ALWAYS);

    /// Returns the share of plans at this density, per million.
    pub(super) fn at(self, density: Density) -> u32 {
        match (self, density) {
            (Self::Fixed(share), _)
            | (Self::Disruptive(share) | Self::Harmless(share), Density::Usual) => share,
            (Self::Disruptive(share) | Self::Harmless(share), Density::Dense) => {
                raised(share, 6, 500_000)
            }
            (Self::Disruptive(share), Density::Busy) => raised(share, 3, 350_000),
            (Self::Harmless(share), Density::Busy) => raised(share, 8, 700_000),
        }
    }
}

/// Multiplies a share, up to a cap: a feature that is in every plan would hide what happens without
/// it.
fn raised(share: u32, factor: u32, cap: u32) -> u32 {
    share.max((factor * share).min(cap))
}
