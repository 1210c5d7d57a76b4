//! Finds and ranks the writes that may have filled a gap.
//!
//! A candidate is an indeterminate write, a revocation that returned the gap's revision, or an
//! unrecorded lease expiration. Two kinds of rule exclude candidates:
//!
//! - Static: the write must have been invoked in time, produce the observed key-value, and be
//!   consistent with later responses.
//! - Dependent on earlier choices: the write must be unused, and have an effect in the current
//!   state.
//!
//! After backtracking, only a write that the second kind excluded can become a candidate again.

use std::collections::BTreeMap;

use super::effects;
use super::fitting::{BLOCK, FittingClasses};
use super::gaps::{Class, ClassId, Gap, Gaps, PoolId};
use super::index::{Change, HistoryIndex};
use super::keys::{KeyId, Span};
use super::lease_states::LeaseStates;
use super::lease_timelines::LeaseTimelines;
use super::lookahead::{Likelihood, Lookahead};
use super::order::Order;
use super::state_dependent;
use super::store_state::StoreState;
use crate::history::Lease;

/// A write that may have made the revision of a gap.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Candidate {
    /// The next unused write of a class.
    Write(ClassId),
    /// A revocation that returned this revision.
    Revoke { op: usize, lease: Lease },
    /// An unrecorded lease expiration.
    Expiry(Lease),
}

/// Whether a plain put's lease may exist. Other changes must be applied to find out, so they pass.
pub(super) fn leases_may_be_alive(
    change: Change<'_>,
    lease_states: &LeaseStates,
    revision: i64,
) -> bool {
    match change {
        Change::Put { lease: Some(lease), .. } => lease_states.can_use(lease, revision),
        Change::Put { lease: None, .. }
        | Change::Delete(_)
        | Change::Txn(_)
        | Change::PartialPut(_)
        | Change::RemoveLease(_) => true,
    }
}

/// The keys of the leases whose revocation returned a gap's revision. A revocation deletes all
/// attached keys, so either it filled the gap, or another write did and left the lease without
/// keys.
#[derive(Default)]
pub(super) struct RevokedKeys {
    pub(super) leases: Vec<Lease>,
    keys: Span,
}

impl RevokedKeys {
    pub(super) fn new(state: &StoreState<'_>, gap: &Gap<'_>) -> Self {
        let mut revoked = Self::default();
        for (_, lease) in &gap.revokes {
            let Some(attached) = state.attached(*lease) else { continue };
            revoked.leases.push(*lease);
            for key in attached.first().into_iter().chain(attached.last()) {
                revoked.keys = revoked.keys.hull(Span::one(*key));
            }
        }
        revoked
    }

    /// Whether `keys` covers all the revoked keys.
    fn are_within(&self, keys: Span) -> bool {
        self.keys.is_empty() || self.keys.hull(keys) == keys
    }

    /// Returns a revoked key that is in none of a write's `spans`. `hull` covers all the spans.
    pub(super) fn missed_by(
        &self,
        state: &StoreState<'_>,
        (hull, spans): (Span, &[Span]),
    ) -> Option<KeyId> {
        let mut attached = self.leases.iter().filter_map(|lease| state.attached(*lease)).flatten();
        let meets = |keys: &Span, key: KeyId| keys.overlaps(Span::one(key));
        let reached = |key| meets(&hull, key) && spans.iter().any(|keys| meets(keys, key));
        attached.find(|key| !reached(**key)).copied()
    }

    /// Returns a revoked key that survives the removal of `lease`, because it belongs to another
    /// lease.
    pub(super) fn missed_by_end(&self, state: &StoreState<'_>, lease: Lease) -> Option<KeyId> {
        let other = self.leases.iter().find(|other| **other != lease)?;
        state.attached(*other)?.first().copied()
    }

    /// Whether a candidate may delete all the revoked keys. Writes must be applied to find out, so
    /// they pass.
    fn are_removed_by(&self, candidate: Candidate) -> bool {
        let ended = match candidate {
            Candidate::Write(_) => return true,
            Candidate::Revoke { lease, .. } | Candidate::Expiry(lease) => lease,
        };
        self.leases.iter().all(|lease| *lease == ended)
    }
}

/// The sort key of a candidate class; the smallest is tried first. At equal likelihood, puts come
/// before deletes, and larger pools before smaller ones.
type Rank = (Likelihood, bool, usize, ClassId);

pub(super) struct CandidateWrites<'c, 'h> {
    pub(super) index: &'c HistoryIndex<'h>,
    pub(super) gaps: &'c Gaps<'h>,
    pub(super) lookahead: Lookahead,
    fitting: FittingClasses,
    timelines: LeaseTimelines,
    /// For each class, a span that covers all keys that it may change.
    pub(super) written: Vec<Span>,
    /// For each class, the individual spans that it may change.
    pub(super) spans: Vec<Vec<Span>>,
    /// For each class, the leases that it may need.
    pub(super) needed_leases: Vec<Vec<Lease>>,
    /// For each class, how many of its writes the current choices use.
    pub(super) used: Vec<usize>,
}

impl<'c, 'h> CandidateWrites<'c, 'h> {
    pub(super) fn new(
        index: &'c HistoryIndex<'h>,
        gaps: &'c Gaps<'h>,
        lease_states: &LeaseStates,
    ) -> Self {
        let used = vec![0; gaps.classes.len()];
        let (lookahead, timelines) =
            (Lookahead::new(index, gaps), LeaseTimelines::new(index, lease_states));
        let spans: Vec<_> =
            gaps.classes.iter().map(|class| effects::written_keys(index, class.change)).collect();
        let hull = |spans: &Vec<Span>| spans.iter().fold(Span::NONE, |hull, keys| hull.hull(*keys));
        let written = spans.iter().map(hull).collect();
        let needed_leases =
            gaps.classes.iter().map(|class| effects::needed_leases(class.change)).collect();
        let fitting = FittingClasses::new(gaps.gaps.len(), gaps.classes.len());
        Self { index, gaps, lookahead, fitting, timelines, written, spans, needed_leases, used }
    }

    pub(super) fn change(&self, class: ClassId) -> Change<'h> {
        self.gaps.classes[class].change
    }

    /// Marks the next unused write of a class as used, and returns its operation index.
    pub(super) fn take(&mut self, class: ClassId) -> usize {
        let (_, op) = self.gaps.classes[class].members[self.used[class]];
        self.used[class] += 1;
        op
    }

    pub(super) fn release(&mut self, class: ClassId) {
        assert!(self.used[class] > 0, "released a write that was not taken");
        self.used[class] -= 1;
    }

    /// Caches the classes that may fill this gap and the following ones, on the search's first
    /// visit.
    pub(super) fn prepare(&mut self, gap: &Gap<'h>) {
        if !self.fitting.should_cache(gap.number) {
            return;
        }
        let gaps = self.gaps.gaps.iter().skip(gap.number).take(BLOCK);
        let mut found = vec![Vec::new(); gaps.len()];
        for (id, class) in self.gaps.classes.iter().enumerate() {
            // An observed key-value takes precedence over responses that contradict it, so that the
            // report shows that contradiction instead of a missing writer.
            let is_allowed = |gap: &Gap<'h>| gap.observed.is_some() || self.is_possible(gap, class);
            for (gap, found) in gaps.clone().zip(&mut found) {
                if self.fits(gap, class) && is_allowed(gap) {
                    found.push(id);
                }
            }
        }
        self.fitting.insert(gap.number, found);
    }

    /// Like `is_possible` for a class from `fitting`, but skips the check if the cache has made it.
    pub(super) fn may_fill(&self, gap: &Gap<'h>, class: &Class<'h>) -> bool {
        gap.observed.is_none() && self.fitting.is_cached(gap.number) || self.is_possible(gap, class)
    }

    /// Returns the classes that may fill a gap in some state.
    pub(super) fn fitting(&self, gap: &Gap<'h>) -> impl Iterator<Item = (ClassId, &Class<'h>)> {
        self.fitting.of(gap.number).map(|id| (id, &self.gaps.classes[id]))
    }

    /// Returns the candidates for a gap in the current state, most likely first.
    pub(super) fn options(
        &self,
        state: &mut StoreState<'h>,
        lease_states: &LeaseStates,
        order: &Order,
        gap: &Gap<'h>,
    ) -> Vec<Candidate> {
        let revoked = RevokedKeys::new(state, gap);
        // A gap with a revocation was usually filled by it, and few classes cover all keys of its
        // lease.
        let within = self.fitting(gap).filter(|(id, _)| revoked.are_within(self.written[*id]));
        let spare = within.filter(|(id, class)| {
            class.has_spare(gap.revision, self.used[*id])
                && leases_may_be_alive(class.change, lease_states, gap.revision)
        });
        let spare = spare.map(|(id, _)| id);
        if gap.observed.is_some() {
            let fits = spare.filter(|id| self.fits(gap, &self.gaps.classes[*id]));
            // The lookahead already accounts for the observed key-value. It remains to check that a
            // state-dependent write has an effect.
            let has_effect = |id: &ClassId| match self.change(*id) {
                change @ (Change::Txn(_) | Change::PartialPut(_)) => {
                    let likelihood = self.attempt(state, lease_states, (gap, &revoked), change);
                    state.rewind(gap.revision);
                    likelihood.is_some()
                }
                Change::Put { .. } | Change::Delete(_) | Change::RemoveLease(_) => true,
            };
            return fits.filter(has_effect).map(Candidate::Write).collect();
        }
        let mut options: Vec<(Likelihood, Candidate)> =
            self.lease_ends(state, lease_states, order, gap);
        options.retain(|(_, candidate)| revoked.are_removed_by(*candidate));
        options.extend(self.ranked(state, lease_states, (gap, &revoked), spare));
        // The sort is stable, so lease removals come first among equally likely candidates.
        options.sort_by_key(|(likelihood, _)| *likelihood);
        options.into_iter().map(|(_, candidate)| candidate).collect()
    }

    /// Returns the revocations and expirations that may have filled a gap.
    fn lease_ends(
        &self,
        state: &StoreState<'h>,
        lease_states: &LeaseStates,
        order: &Order,
        gap: &Gap<'h>,
    ) -> Vec<(Likelihood, Candidate)> {
        let possible = |lease: Lease| {
            state.attached(lease).filter(|_| lease_states.can_use(lease, gap.revision))
        };
        let likelihood = |lease: Lease| {
            let can_end = self.can_end(lease, gap.revision);
            let attached = possible(lease).filter(|_| can_end)?.iter();
            let keys = attached.filter_map(|key| Some((*key, state.get(*key)?)));
            Some(self.lookahead.removal_likelihood(gap.revision, keys))
                .filter(|likelihood| *likelihood < Likelihood::Impossible)
        };
        let by_revoke = gap.revokes.iter().filter_map(|(op, lease)| {
            let seen = order.is_seen_before(gap.revision, self.index.operations[*op].invoked);
            let candidate = Candidate::Revoke { op: *op, lease: *lease };
            // The revocation returned this revision, so try it first. If a later response
            // contradicts it, the report shows that contradiction.
            possible(*lease).filter(|_| !seen).map(|_| (*lease, candidate))
        });
        let by_revoke: Vec<(Lease, Candidate)> = by_revoke.collect();
        // A lease that was revoked here need not also be tried as expired. The order "expire, grant
        // again, revoke without keys" is equivalent to one that revokes first.
        let other = |lease: &Lease| !by_revoke.iter().any(|(other, _)| other == lease);
        let expired = state.leases_with_keys().filter(other);
        let expired =
            expired.filter_map(|lease| Some((likelihood(lease)?, Candidate::Expiry(lease))));
        by_revoke
            .iter()
            .map(|(_, candidate)| (Likelihood::Needed(0), *candidate))
            .chain(expired)
            .collect()
    }

    fn ranked(
        &self,
        state: &mut StoreState<'h>,
        lease_states: &LeaseStates,
        (gap, revoked): (&Gap<'h>, &RevokedKeys),
        spare: impl Iterator<Item = ClassId>,
    ) -> Vec<(Likelihood, Candidate)> {
        let mut ranks: Vec<Rank> = Vec::new();
        let mut pools: BTreeMap<PoolId, (ClassId, usize)> = BTreeMap::new();
        for class in spare {
            let id = self.gaps.classes[class].pool;
            if self.is_pooled(class) {
                pools.entry(id).or_insert((class, 0)).1 += 1;
            } else {
                let conditional = self.gaps.pools[id].conditional;
                ranks.push((Likelihood::Possible, conditional, usize::MAX, class));
            }
        }
        let left = |(class, left)| (Likelihood::Possible, false, usize::MAX - left, class);
        ranks.extend(pools.into_values().map(left));
        for rank in &mut ranks {
            rank.0 = self.likelihood(state, lease_states, (gap, revoked), self.change(rank.3));
        }
        ranks.retain(|rank| rank.0 < Likelihood::Impossible);
        ranks.sort_unstable();
        ranks
            .into_iter()
            .map(|(likelihood, _, _, class)| (likelihood, Candidate::Write(class)))
            .collect()
    }

    pub(super) fn likelihood(
        &self,
        state: &mut StoreState<'h>,
        lease_states: &LeaseStates,
        (gap, revoked): (&Gap<'h>, &RevokedKeys),
        change: Change<'h>,
    ) -> Likelihood {
        match change {
            Change::Txn(_) | Change::PartialPut(_) => {
                let likelihood = self.attempt(state, lease_states, (gap, revoked), change);
                state.rewind(gap.revision);
                likelihood.unwrap_or(Likelihood::Impossible)
            }
            Change::Put { .. } | Change::Delete(_) | Change::RemoveLease(_) => {
                self.lookahead.likelihood(state, gap.revision, change)
            }
        }
    }

    /// Applies a state-dependent write to find its likelihood. The caller must rewind the state.
    pub(super) fn attempt(
        &self,
        state: &mut StoreState<'h>,
        lease_states: &LeaseStates,
        (gap, revoked): (&Gap<'h>, &RevokedKeys),
        change: Change<'h>,
    ) -> Option<Likelihood> {
        let leases = state_dependent::apply(self.index, state, gap.revision, change)?;
        let leases_exist =
            leases.into_iter().all(|lease| lease_states.can_use(lease, gap.revision));
        let revoked_keys_deleted =
            revoked.leases.iter().all(|lease| state.attached(*lease).is_none());
        (leases_exist && revoked_keys_deleted)
            .then(|| self.lookahead.applied_likelihood(state, gap.revision))
    }

    /// Whether the class is interchangeable with other puts of the same key. A put with a lease is
    /// not, because it requires the lease to exist.
    pub(super) fn is_pooled(&self, class: ClassId) -> bool {
        let pool = &self.gaps.pools[self.gaps.classes[class].pool];
        let leased = matches!(self.change(class), Change::Put { lease: Some(_), .. });
        !(pool.conditional || pool.distinct || leased)
    }

    /// Whether the responses allow `lease` to expire at `revision`.
    pub(super) fn can_end(&self, lease: Lease, revision: i64) -> bool {
        self.timelines.can_end(lease, revision)
            && !self.index.known_leases.always_alive.contains(&lease)
    }

    pub(super) fn fits(&self, gap: &Gap<'h>, class: &Class<'h>) -> bool {
        gap.observed.is_none_or(|observed| observed.fits(class))
    }
}
