//! What the responses reveal about one key, and which changes at a gap are consistent with that.
//!
//! ```text
//! revision      5     6 gap   7     8 range
//! the key       v2            put   v4 seen      one more put is needed, and only this gap is left
//! ```

use std::cell::Cell;

use super::lookahead::Likelihood;
use super::store_state::StoredKv;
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
    Absent,
    /// The key existed, because a delete reports removing it.
    Exists,
    /// The key existed with this metadata, but the response omits its value.
    WithoutValue(KeyMetadata),
    /// The key existed with this metadata, and the response includes its value.
    Complete(KeyMetadata),
}

#[derive(Clone, Copy)]
pub(super) struct KeyMetadata {
    pub(super) created: i64,
    pub(super) modified: i64,
    pub(super) version: i64,
}

impl From<&KeyValue> for KeyMetadata {
    fn from(kv: &KeyValue) -> Self {
        let (created, modified) = (kv.create_revision.0, kv.mod_revision.0);
        Self { created, modified, version: kv.version }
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
    last_lookup: Cell<usize>,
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
    pub(super) leases_may_expire: bool,
}

impl GapContext<'_> {
    /// Whether the history records the expiration of `lease` after the gap and up to `up_to`.
    fn expires_by(self, lease: Option<Lease>, up_to: i64) -> bool {
        let from = self.ends.partition_point(|(revision, _)| *revision <= self.gap);
        let mut ends = self.ends[from..].iter().take_while(|(revision, _)| *revision <= up_to);
        ends.any(|(_, ended)| Some(*ended) == lease)
    }

    /// Whether a write that is possible from `earliest` on can fill a later hidden gap up to
    /// `up_to`.
    fn can_fill_later_gap(self, earliest: Option<i64>, up_to: i64) -> bool {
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
        let is_below = |index: usize| self.facts.get(index).is_some_and(|fact| fact.at < gap);
        let hint = self.last_lookup.get();
        // Exponential search, starting from the last lookup.
        let (mut from, mut to, mut step) = (hint, hint, 1);
        while is_below(to) {
            (from, to, step) = (to + 1, to + step, step * 2);
        }
        while from > 0 && !is_below(from - 1) {
            (to, from, step) = (from - 1, from.saturating_sub(step), step * 2);
        }
        let within = &self.facts[from..to.min(self.facts.len())];
        let index = from + within.partition_point(|fact| fact.at < gap);
        self.last_lookup.set(index);
        self.facts.get(index).copied()
    }

    /// Returns the latest revision before `at` for which a response shows the key's complete state,
    /// or 0.
    pub(super) fn known_since(&self, at: i64) -> i64 {
        let before = self.facts.partition_point(|fact| fact.at < at);
        let shows_all = |fact: &&Fact| matches!(fact.shown, Shown::Absent | Shown::Complete(_));
        self.facts[..before].iter().rev().find(shows_all).map_or(0, |fact| fact.at)
    }

    /// Whether the next response shows that the key was last modified before the gap.
    pub(super) fn is_untouched(&self, gap: i64) -> bool {
        match self.next_fact(gap).map(|fact| fact.shown) {
            Some(Shown::WithoutValue(kv) | Shown::Complete(kv)) => kv.modified < gap,
            Some(Shown::Absent | Shown::Exists) | None => false,
        }
    }

    /// Returns the likelihood that the key was put at the gap.
    pub(super) fn put(
        &self,
        context: GapContext<'_>,
        stored: Option<StoredKv<'_>>,
        lease: Option<Lease>,
    ) -> Likelihood {
        let GapContext { gap, .. } = context;
        let Some(fact) = self.next_fact(gap) else { return Likelihood::Possible };
        let seen = match fact.shown {
            Shown::Absent => return self.before_removal(context, (stored, lease), fact.at),
            Shown::Exists if stored.is_none() && !any_within(&self.puts, gap, fact.at) => {
                return Likelihood::Needed(fact.at);
            }
            Shown::Exists => return Likelihood::Possible,
            Shown::WithoutValue(seen) | Shown::Complete(seen) => seen,
        };
        if seen.modified < gap {
            return Likelihood::Impossible;
        }
        if seen.created > gap && self.may_repeat {
            return Likelihood::Possible;
        }
        if seen.created > gap {
            return self.before_removal(context, (stored, lease), seen.created - 1);
        }
        // If the key does not hold the generation that is seen later, an earlier choice was wrong.
        let alive = stored.filter(|kv| kv.created == seen.created);
        match alive.map(|kv| self.missing_puts(gap, kv, seen)) {
            Some(missing) if missing > 0 => Likelihood::Needed(seen.modified),
            Some(_) | None => Likelihood::Impossible,
        }
    }

    /// Returns the likelihood that the existing key was deleted at the gap, directly or with its
    /// lease.
    pub(super) fn delete(&self, context: GapContext<'_>, stored: StoredKv<'_>) -> Likelihood {
        let GapContext { gap, .. } = context;
        assert!(stored.modified < gap, "the state is the one before the gap");
        let Some(fact) = self.next_fact(gap) else { return Likelihood::Possible };
        let deadline = match fact.shown {
            Shown::Absent => fact.at,
            Shown::WithoutValue(seen) | Shown::Complete(seen) if seen.created > gap => {
                seen.created - 1
            }
            Shown::WithoutValue(_) | Shown::Complete(_) => return Likelihood::Impossible,
            Shown::Exists if any_within(&self.puts, gap, fact.at) => {
                return Likelihood::Possible;
            }
            Shown::Exists => {
                return doubtful(context.can_fill_later_gap(self.earliest_put, fact.at));
            }
        };
        // If the key is deleted or put again anyway, this delete is not required.
        let settled =
            self.is_decided_later(gap, deadline) || context.expires_by(stored.lease, deadline);
        if settled { Likelihood::Possible } else { Likelihood::Needed(deadline) }
    }

    /// Returns the likelihood of a put with `lease`, given the key's previous state and a later
    /// revision by which it must be gone.
    fn before_removal(
        &self,
        context: GapContext<'_>,
        (stored, lease): (Option<StoredKv<'_>>, Option<Lease>),
        deadline: i64,
    ) -> Likelihood {
        if self.is_decided_later(context.gap, deadline) {
            return Likelihood::Possible;
        }
        if context.expires_by(lease, deadline) {
            // Without the put, the existing key would outlive the lease.
            let stays = stored.is_some_and(|stored| !context.expires_by(stored.lease, deadline));
            return if stays { Likelihood::Needed(deadline) } else { Likelihood::Possible };
        }
        // Another indeterminate put may attach the key to a lease that is then removed.
        let attached = lease.is_some() || context.can_fill_later_gap(self.earliest_put, deadline);
        let ends = context.leases_may_expire
            && attached
            && any_within(context.hidden, context.gap, deadline);
        doubtful(ends || context.can_fill_later_gap(self.earliest_delete, deadline))
    }

    /// Whether a known later write determines whether the key exists.
    fn is_decided_later(&self, gap: i64, deadline: i64) -> bool {
        any_within(&self.deletes, gap, deadline) || any_within(&self.puts, gap, deadline)
    }

    /// Returns how many unknown puts, from the gap onward, are needed to reach the observed
    /// version.
    fn missing_puts(&self, gap: i64, stored: StoredKv<'_>, seen: KeyMetadata) -> i64 {
        let from = self.puts.partition_point(|put| *put < gap);
        let to = self.puts.partition_point(|put| *put <= seen.modified);
        let known = i64::try_from(to.saturating_sub(from)).unwrap_or(i64::MAX);
        seen.version.saturating_sub(stored.version).saturating_sub(known)
    }
}
