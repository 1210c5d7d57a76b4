//! What the responses reveal about one key, and which changes at a gap are consistent with that.
//!
//! ```text
//! revision      5     6 gap   7     8 range
//! the key       v2            put   v4 seen      one more put is needed, and only this gap is left
//! ```

use std::cell::Cell;

use super::lookahead::Likelihood;
use super::store_state::Pair;
use crate::history::{KeyValue, Lease};

/// The state of a key at revision `at`, according to a response.
#[derive(Clone, Copy)]
pub(super) struct Fact {
    pub(super) at: i64,
    /// How many hidden gaps there are up to `at`.
    pub(super) gaps: usize,
    pub(super) shown: Shown,
}

#[derive(Clone, Copy)]
pub(super) enum Shown {
    /// The key did not exist.
    Nothing,
    /// The key existed, because a delete reports removing it.
    Something,
    /// The key existed with this metadata, but the response omits its value.
    WithoutValue(Numbers),
    /// The key existed with this metadata, and the response includes its value.
    Pair(Numbers),
}

#[derive(Clone, Copy)]
pub(super) struct Numbers {
    pub(super) created: i64,
    pub(super) modified: i64,
    pub(super) version: i64,
}

impl From<&KeyValue> for Numbers {
    fn from(pair: &KeyValue) -> Self {
        let (created, modified) = (pair.create_revision.0, pair.mod_revision.0);
        Self { created, modified, version: pair.version }
    }
}

/// All facts about one key, each list in the order of revisions.
#[derive(Default)]
pub(super) struct KeyFacts {
    pub(super) facts: Vec<Fact>,
    /// The revisions of known puts.
    pub(super) puts: Vec<i64>,
    /// The revisions of known deletes whose range includes the key.
    pub(super) deletes: Vec<i64>,
    /// The earliest possible revision of an indeterminate put of the key.
    pub(super) earliest_put: Option<i64>,
    /// The earliest possible revision of an indeterminate delete of the key.
    pub(super) earliest_delete: Option<i64>,
    /// Whether a transaction may delete the key and put it again (TX-17). A new generation then does
    /// not show that the key was gone at the revision before.
    pub(super) may_repeat: bool,
    /// The index of the last fact looked up. The search moves from gap to gap, so the next one is
    /// nearby.
    near: Cell<usize>,
}

/// A hidden gap (one whose write no response identifies), and what may happen around it.
#[derive(Clone, Copy)]
pub(super) struct GapContext<'o> {
    pub(super) gap: i64,
    /// All hidden gaps.
    pub(super) hidden: &'o [i64],
    /// The recorded lease expirations, by revision.
    pub(super) ends: &'o [(i64, Lease)],
    /// Whether leases may expire without a record.
    pub(super) ending: bool,
}

impl GapContext<'_> {
    /// Whether the history records the expiration of `lease` after the gap and up to `up_to`.
    fn is_ended(self, lease: Option<Lease>, up_to: i64) -> bool {
        let from = self.ends.partition_point(|(revision, _)| *revision <= self.gap);
        let mut ends = self.ends[from..].iter().take_while(|(revision, _)| *revision <= up_to);
        ends.any(|(_, ended)| Some(*ended) == lease)
    }

    /// Whether a write that is possible from `earliest` on can fill a later hidden gap up to
    /// `up_to`.
    fn is_followed(self, earliest: Option<i64>, up_to: i64) -> bool {
        earliest.is_some_and(|earliest| any_within(self.hidden, self.gap.max(earliest - 1), up_to))
    }
}

/// Whether the sorted `revisions` contain one above `after` and at most `up_to`.
pub(super) fn any_within(revisions: &[i64], after: i64, up_to: i64) -> bool {
    let next = revisions.partition_point(|revision| *revision <= after);
    revisions.get(next).is_some_and(|revision| *revision <= up_to)
}

/// Returns the likelihood of a change that another indeterminate write would have to undo.
fn doubtful(possible: bool) -> Likelihood {
    if possible { Likelihood::Doubtful } else { Likelihood::Impossible }
}

impl KeyFacts {
    pub(super) fn with_capacity(facts: usize, puts: usize) -> Self {
        let (facts, puts) = (Vec::with_capacity(facts), Vec::with_capacity(puts));
        Self { facts, puts, ..Self::default() }
    }

    fn next_fact(&self, gap: i64) -> Option<Fact> {
        let is_below = |place: usize| self.facts.get(place).is_some_and(|fact| fact.at < gap);
        let near = self.near.get();
        // Exponential search, starting from the last lookup.
        let (mut from, mut to, mut step) = (near, near, 1);
        while is_below(to) {
            (from, to, step) = (to + 1, to + step, step * 2);
        }
        while from > 0 && !is_below(from - 1) {
            (to, from, step) = (from - 1, from.saturating_sub(step), step * 2);
        }
        let within = &self.facts[from..to.min(self.facts.len())];
        let place = from + within.partition_point(|fact| fact.at < gap);
        self.near.set(place);
        self.facts.get(place).copied()
    }

    /// Returns the latest revision before `at` for which a response shows the key's complete state,
    /// or 0.
    pub(super) fn known_since(&self, at: i64) -> i64 {
        let before = self.facts.partition_point(|fact| fact.at < at);
        let shows_all = |fact: &&Fact| matches!(fact.shown, Shown::Nothing | Shown::Pair(_));
        self.facts[..before].iter().rev().find(shows_all).map_or(0, |fact| fact.at)
    }

    /// Whether the next response shows that the key was last modified before the gap.
    pub(super) fn is_untouched(&self, gap: i64) -> bool {
        match self.next_fact(gap).map(|fact| fact.shown) {
            Some(Shown::WithoutValue(pair) | Shown::Pair(pair)) => pair.modified < gap,
            Some(Shown::Nothing | Shown::Something) | None => false,
        }
    }

    /// Returns the likelihood that the key was put at the gap.
    pub(super) fn put(
        &self,
        context: GapContext<'_>,
        held: Option<Pair<'_>>,
        lease: Option<Lease>,
    ) -> Likelihood {
        let GapContext { gap, .. } = context;
        let Some(fact) = self.next_fact(gap) else { return Likelihood::Possible };
        let seen = match fact.shown {
            Shown::Nothing => return self.before_removal(context, (held, lease), fact.at),
            Shown::Something if held.is_none() && !any_within(&self.puts, gap, fact.at) => {
                return Likelihood::Needed(fact.at);
            }
            Shown::Something => return Likelihood::Possible,
            Shown::WithoutValue(seen) | Shown::Pair(seen) => seen,
        };
        if seen.modified < gap {
            return Likelihood::Impossible;
        }
        if seen.created > gap && self.may_repeat {
            return Likelihood::Possible;
        }
        if seen.created > gap {
            return self.before_removal(context, (held, lease), seen.created - 1);
        }
        // If the key does not hold the generation that is seen later, an earlier choice was wrong.
        let alive = held.filter(|pair| pair.created == seen.created);
        match alive.map(|pair| self.missing(gap, pair, seen)) {
            Some(missing) if missing > 0 => Likelihood::Needed(seen.modified),
            Some(_) | None => Likelihood::Impossible,
        }
    }

    /// Returns the likelihood that the existing key was deleted at the gap, directly or with its
    /// lease.
    pub(super) fn delete(&self, context: GapContext<'_>, held: Pair<'_>) -> Likelihood {
        let GapContext { gap, .. } = context;
        assert!(held.modified < gap, "the state is the one before the gap");
        let Some(fact) = self.next_fact(gap) else { return Likelihood::Possible };
        let by = match fact.shown {
            Shown::Nothing => fact.at,
            Shown::WithoutValue(seen) | Shown::Pair(seen) if seen.created > gap => seen.created - 1,
            Shown::WithoutValue(_) | Shown::Pair(_) => return Likelihood::Impossible,
            Shown::Something if any_within(&self.puts, gap, fact.at) => {
                return Likelihood::Possible;
            }
            Shown::Something => return doubtful(context.is_followed(self.earliest_put, fact.at)),
        };
        // If the key is deleted or put again anyway, this delete is not required.
        let settled = self.is_decided_later(gap, by) || context.is_ended(held.lease, by);
        if settled { Likelihood::Possible } else { Likelihood::Needed(by) }
    }

    /// Returns the likelihood of a put with `lease`, given the key's previous state and a later
    /// revision by which it must be gone.
    fn before_removal(
        &self,
        context: GapContext<'_>,
        (held, lease): (Option<Pair<'_>>, Option<Lease>),
        by: i64,
    ) -> Likelihood {
        if self.is_decided_later(context.gap, by) {
            return Likelihood::Possible;
        }
        if context.is_ended(lease, by) {
            // Without the put, the existing key would outlive the lease.
            let stays = held.is_some_and(|held| !context.is_ended(held.lease, by));
            return if stays { Likelihood::Needed(by) } else { Likelihood::Possible };
        }
        // Another indeterminate put may attach the key to a lease that is then removed.
        let attached = lease.is_some() || context.is_followed(self.earliest_put, by);
        let ends = context.ending && attached && any_within(context.hidden, context.gap, by);
        doubtful(ends || context.is_followed(self.earliest_delete, by))
    }

    /// Whether a known later write determines whether the key exists.
    fn is_decided_later(&self, gap: i64, by: i64) -> bool {
        any_within(&self.deletes, gap, by) || any_within(&self.puts, gap, by)
    }

    /// Returns how many unknown puts, from the gap onward, are needed to reach the observed
    /// version.
    fn missing(&self, gap: i64, held: Pair<'_>, seen: Numbers) -> i64 {
        let from = self.puts.partition_point(|put| *put < gap);
        let to = self.puts.partition_point(|put| *put <= seen.modified);
        let known = i64::try_from(to.saturating_sub(from)).unwrap_or(i64::MAX);
        seen.version.saturating_sub(held.version).saturating_sub(known)
    }
}
