//! What a stored plan must reach when it is replayed.
//!
//! ```text
//!   expect at least 1 power losses
//!   expect bug read-without-quorum to break linearizability
//! ```
//! A plan is stored because it once brought a cluster into some rare situation. The code changes,
//! and one day the same plan may no longer get there: it still holds, but tests nothing. Such a
//! plan is *stale*. To notice this, a stored plan lists the counters that it must reach. If it was
//! found with a planted bug, it also names the invariant that this bug must break.
//!
//! Not here: the replay (`search/replay.rs`).

use crate::base::bug::Bug;
use crate::base::counters::{Counter, Counters};
use crate::base::violation::Invariant;

/// What a replay must reach. A plan that was drawn from a seed expects nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Expect {
    /// Counters that must reach a number, without any planted bug.
    pub at_least: Vec<(Counter, u64)>,
    /// What a planted bug must break.
    pub broken: Option<Broken>,
}

/// A planted bug and what it breaks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Broken {
    /// The bug.
    pub bug: Bug,
    /// The invariant that does not hold with it.
    pub invariant: Invariant,
}

impl Expect {
    /// The counters that were not reached: which, what was expected, and what it was.
    pub fn missed<'a>(
        &'a self,
        counters: &'a Counters,
    ) -> impl Iterator<Item = (Counter, u64, u64)> + 'a {
        let reached =
            self.at_least.iter().map(|(what, least)| (*what, *least, counters.get(*what)));
        reached.filter(|(_, least, count)| count < least)
    }
}
