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
use super::store_state::{Pair, StoreState};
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
    ending: bool,
    /// The facts of each uncertain key.
    known: Vec<KeyFacts>,
}

/// Above this number of keys, `known_since` is not worth computing.
const MANY: usize = 32;

impl Lookahead {
    pub(super) fn new(index: &HistoryIndex<'_>, gaps: &Gaps<'_>) -> Self {
        let uncertain = UncertainKeys::new(index, gaps);
        let known = fact_collector::collect(index, gaps, &uncertain);
        let ends = index.writes.iter().filter_map(|write| match write.change {
            Change::End(lease) => Some((write.revision, lease)),
            Change::Put { .. } | Change::Delete(_) | Change::Txn(_) | Change::KeepingPut(_) => None,
        });
        let (ends, ending) = (ends.collect(), !index.known_leases.granted.is_empty());
        Self { uncertain, ends, ending, known }
    }

    fn of(&self, span: Span) -> &[KeyFacts] {
        &self.known[self.uncertain.places(span)]
    }

    fn context(&self, gap: i64) -> GapContext<'_> {
        GapContext { gap, hidden: &self.uncertain.hidden, ends: &self.ends, ending: self.ending }
    }

    fn known(&self, key: KeyId) -> Option<&KeyFacts> {
        self.of(Span::one(key)).first()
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
                let put = |known: &KeyFacts| known.put(context, state.get(key), lease);
                return self.known(key).map_or(Likelihood::Possible, put);
            }
            Change::Delete(span) => span,
            Change::Txn(_) | Change::KeepingPut(_) | Change::End(_) => return Likelihood::Possible,
        };
        // A delete must remove a key to create a revision. It is impossible if that is so for any
        // key, and otherwise needed if any key needs it.
        let mut best = Likelihood::Impossible;
        for (key, pair) in state.list(span) {
            match self.known(key).map_or(Likelihood::Possible, |known| known.delete(context, pair))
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
    pub(super) fn end<'h>(
        &self,
        gap: i64,
        keys: impl Iterator<Item = (KeyId, Pair<'h>)>,
    ) -> Likelihood {
        self.all(keys.map(|(key, pair)| (key, Some(pair), None)), gap)
    }

    /// Returns the likelihood of the change that was just applied to `state` at a gap.
    pub(super) fn made(&self, state: &StoreState<'_>, gap: i64) -> Likelihood {
        let changes = state.changes(gap);
        self.all(changes.map(|(key, before)| (key, before, state.get(key))), gap)
    }

    /// Combines the likelihoods of `(key, before, after)` changes.
    fn all<'h>(
        &self,
        changes: impl Iterator<Item = (KeyId, Option<Pair<'h>>, Option<Pair<'h>>)>,
        gap: i64,
    ) -> Likelihood {
        let context = self.context(gap);
        let mut best = Likelihood::Possible;
        for (key, before, after) in changes {
            let Some(known) = self.known(key) else { continue };
            let likelihood = match (before, after) {
                (_, Some(pair)) => known.put(context, before, pair.lease),
                (Some(pair), None) => known.delete(context, pair),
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
        let known = self.of(keys);
        // A conflict about many keys is rare.
        if known.len() > MANY {
            return 0;
        }
        known.iter().map(|known| known.known_since(at)).min().unwrap_or(0)
    }

    /// Whether a response proves that at least one of `keys` was unchanged at a gap.
    pub(super) fn forbids(&self, gap: i64, keys: Span) -> bool {
        self.of(keys).iter().any(|known| known.is_untouched(gap))
    }
}
