//! What a stored plan must reach when it is replayed.
//!
//! ```text
//!   expect at least 1 power losses
//!   expect bug read-without-quorum to break linearizability
//! ```
//! A plan is stored because it once drove a cluster into a rare situation. As the code changes, the
//! plan may stop reaching it: it still passes, but tests nothing. To detect such a *stale* plan, a
//! stored plan lists the counters that it must reach. If it was found with a planted bug, it also
//! names the invariant that the bug must violate.

use crate::base::bug::Bug;
use crate::base::counters::{Counter, Counters};
use crate::base::violation::Invariant;

/// What a replay must reach. A plan that was drawn from a seed expects nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Expect {
    /// The minimum values of counters, in a run without a planted bug.
    pub at_least: Vec<(Counter, u64)>,
    /// The violation that a planted bug must cause.
    pub broken: Option<Broken>,
}

/// A planted bug and the invariant that it violates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Broken {
    /// The bug.
    pub bug: Bug,
    /// The invariant that it violates.
    pub invariant: Invariant,
}

impl Expect {
    /// Returns the counters that fell short, as (counter, minimum, actual).
    pub fn missed<'a>(
        &'a self,
        counters: &'a Counters,
    ) -> impl Iterator<Item = (Counter, u64, u64)> + 'a {
        let reached = self.at_least.iter().map(|(what, min)| (*what, *min, counters.get(*what)));
        reached.filter(|(_, min, count)| count < min)
    }
}
