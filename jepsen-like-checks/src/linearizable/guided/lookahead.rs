//! Uses later responses to decide whether a change at a gap is needed, possible or impossible.
//!
//! Any indeterminate write could fill a gap, but most keys are soon read again, which rules out
//! most candidates. With a gap at revision 6 and a read at 8:
//!
//! ```text
//! a: mod revision 5 at 8                        a was not put or deleted at 6
//! b: version 3 at 5, put at 7, version 5 at 8   b was put at 6: its version rose by two
//! c: exists at 5, absent at 8                   c must be deleted by 8
//! ```
//!
//! These deductions use only recorded responses, so they never exclude the true order of a valid
//! history. The change that is needed soonest is tried first.

use super::fact_collector;
use super::gaps::Gaps;
use super::index::{Change, HistoryIndex};
use super::key_facts::{GapContext, KeyFacts};
use super::keys::{KeyId, Span};
use super::store_state::{StoreState, StoredKv};
use super::uncertain_keys::UncertainKeys;
use crate::history::Lease;

/// How likely a change is to have happened at a gap. Smaller is likelier.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Likelihood {
    /// It must happen at this revision or before.
    Needed(i64),
    /// No response requires or excludes it.
    Possible,
    /// Possible only if another indeterminate write undoes it in time.
    Doubtful,
    /// It would contradict a response.
    Impossible,
}

/// The known facts about the uncertain keys.
pub(super) struct Lookahead {
    uncertain: UncertainKeys,
    /// The recorded lease expirations, by revision.
    ends: Vec<(i64, Lease)>,
    /// Whether leases may expire without a record.
    leases_may_expire: bool,
    /// The facts of each uncertain key.
    facts: Vec<KeyFacts>,
}

/// Above this number of keys, `known_since` is not worth computing.
const MAX_KEYS_TO_SCAN: usize = 32;

impl Lookahead {
    pub(super) fn new(index: &HistoryIndex<'_>, gaps: &Gaps<'_>) -> Self {
        let uncertain = UncertainKeys::new(index, gaps);
        let facts = fact_collector::collect(index, gaps, &uncertain);
        let ends = index.writes.iter().filter_map(|write| match write.change {
            Change::RemoveLease(lease) => Some((write.revision, lease)),
            Change::Put { .. } | Change::Delete(_) | Change::Txn(_) | Change::PartialPut(_) => None,
        });
        let (ends, leases_may_expire) = (ends.collect(), !index.known_leases.granted.is_empty());
        Self { uncertain, ends, leases_may_expire, facts }
    }

    fn span_facts(&self, span: Span) -> &[KeyFacts] {
        &self.facts[self.uncertain.positions(span)]
    }

    fn context(&self, gap: i64) -> GapContext<'_> {
        GapContext {
            gap,
            hidden: &self.uncertain.hidden,
            ends: &self.ends,
            leases_may_expire: self.leases_may_expire,
        }
    }

    fn key_facts(&self, key: KeyId) -> Option<&KeyFacts> {
        self.span_facts(Span::one(key)).first()
    }

    /// Returns the likelihood of a change at a gap. `state` is the state before the gap.
    pub(super) fn likelihood(
        &self,
        state: &StoreState<'_>,
        gap: i64,
        change: Change<'_>,
    ) -> Likelihood {
        let context = self.context(gap);
        let span = match change {
            Change::Put { key, lease, .. } => {
                let put = |facts: &KeyFacts| facts.put(context, state.get(key), lease);
                return self.key_facts(key).map_or(Likelihood::Possible, put);
            }
            Change::Delete(span) => span,
            Change::Txn(_) | Change::PartialPut(_) | Change::RemoveLease(_) => {
                return Likelihood::Possible;
            }
        };
        // A delete must remove a key to create a revision. It is impossible if that is so for any
        // key, and otherwise needed if any key needs it.
        let mut best = Likelihood::Impossible;
        for (key, kv) in state.list(span) {
            match self
                .key_facts(key)
                .map_or(Likelihood::Possible, |facts| facts.delete(context, kv))
            {
                Likelihood::Impossible => return Likelihood::Impossible,
                likelihood @ (Likelihood::Needed(_)
                | Likelihood::Possible
                | Likelihood::Doubtful) => {
                    best = best.min(likelihood);
                }
            }
        }
        best
    }

    /// Returns the likelihood that the lease with these keys was removed at a gap.
    pub(super) fn removal_likelihood<'h>(
        &self,
        gap: i64,
        keys: impl Iterator<Item = (KeyId, StoredKv<'h>)>,
    ) -> Likelihood {
        self.combined_likelihood(keys.map(|(key, kv)| (key, Some(kv), None)), gap)
    }

    /// Returns the likelihood of the change that was just applied to `state` at a gap.
    pub(super) fn applied_likelihood(&self, state: &StoreState<'_>, gap: i64) -> Likelihood {
        let changes = state.changes(gap);
        self.combined_likelihood(changes.map(|(key, before)| (key, before, state.get(key))), gap)
    }

    /// Combines the likelihoods of `(key, before, after)` changes.
    fn combined_likelihood<'h>(
        &self,
        changes: impl Iterator<Item = (KeyId, Option<StoredKv<'h>>, Option<StoredKv<'h>>)>,
        gap: i64,
    ) -> Likelihood {
        let context = self.context(gap);
        let mut best = Likelihood::Possible;
        for (key, before, after) in changes {
            let Some(facts) = self.key_facts(key) else { continue };
            let likelihood = match (before, after) {
                (_, Some(kv)) => facts.put(context, before, kv.lease),
                (Some(kv), None) => facts.delete(context, kv),
                (None, None) => Likelihood::Possible,
            };
            match likelihood {
                Likelihood::Impossible => return Likelihood::Impossible,
                Likelihood::Needed(_) | Likelihood::Possible | Likelihood::Doubtful => {
                    best = best.min(likelihood);
                }
            }
        }
        best
    }

    /// Returns the minimum of `KeyFacts::known_since` over `keys`, or 0 if that is unknown.
    pub(super) fn known_since(&self, keys: Span, at: i64) -> i64 {
        let facts = self.span_facts(keys);
        // A conflict about many keys is rare.
        if facts.len() > MAX_KEYS_TO_SCAN {
            return 0;
        }
        facts.iter().map(|facts| facts.known_since(at)).min().unwrap_or(0)
    }

    /// Whether a response proves that at least one of `keys` was unchanged at a gap.
    pub(super) fn forbids(&self, gap: i64, keys: Span) -> bool {
        self.span_facts(keys).iter().any(|facts| facts.is_untouched(gap))
    }
}
