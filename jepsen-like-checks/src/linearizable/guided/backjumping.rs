//! Conflict-directed backjumping: finds the earlier choice that may resolve a contradiction.
//!
//! The search backtracks to the last gap whose write may have caused the contradiction. It skips a
//! gap if no candidate there can touch the keys or leases in the conflict set. At the gap where it
//! stops, only some candidates are worth trying:
//!
//! ```text
//! gap            5                6                8: contradiction about a
//! candidates     expire L1        put b, put c     nothing at 6 changes a, so jump to 5,
//!                delete a..c      delete d         and try only what changes a
//! ```
//!
//! If the chosen write did not touch the conflict, no other such write resolves it, because the
//! conflict's keys would be the same after the gap. Once the candidates that touch it have failed
//! too, their conflicts are merged. The result also includes the reasons why the gap had no further
//! such candidates, since an earlier choice may add one or change its effect.
//!
//! Invariants:
//! - A write that is reported not to touch a conflict changes none of its keys and leases, in any
//!   state that agrees with the current one on them.
//! - In any state that agrees with the current one on the result of `exclusion_conflict`, the gap
//!   has no additional candidates that touch the given conflict, and the existing ones change its
//!   keys in the same way.

use std::collections::BTreeSet;

use super::candidate_writes::{Candidate, CandidateWrites, RevokedKeys};
use super::conflict::Conflict;
use super::gaps::{Class, ClassId, Gap};
use super::index::Change;
use super::keys::Span;
use super::lease_states::LeaseStates;
use super::lookahead::Likelihood;
use super::state_dependent;
use super::store_state::StoreState;
use crate::history::Lease;

impl<'h> CandidateWrites<'_, 'h> {
    /// Returns the conflict set for a contradiction about `keys` at revision `at`.
    pub(super) fn key_conflict(&self, keys: Span, at: i64) -> Conflict {
        Conflict::on_keys(keys, self.lookahead.known_since(keys, at))
    }

    /// Whether any write that may fill a gap could touch a conflict; `state` and `lease_states` are
    /// those before the gap.
    pub(super) fn could_touch(
        &self,
        (state, lease_states): (&StoreState<'h>, &LeaseStates),
        gap: &Gap<'h>,
        conflict: &Conflict,
    ) -> bool {
        // The end of a lease removes the keys that are attached to it.
        let mut leases = state.leases_with_keys();
        let mut classes = self.fitting(gap);
        matches!(conflict, Conflict::Everything)
            || classes
                .any(|(id, class)| self.may_touch(gap, id, conflict) && self.may_fill(gap, class))
            || gap.observed.is_none()
                && (leases.any(|lease| self.end_may_touch(state, gap, lease, conflict))
                    || conflict.leases().any(|lease| self.may_end(lease_states, gap, lease)))
    }

    /// Whether a candidate may touch a conflict. `state` is the state before the gap.
    pub(super) fn touches(
        &self,
        state: &StoreState<'h>,
        gap: &Gap<'h>,
        candidate: Candidate,
        conflict: &Conflict,
    ) -> bool {
        match candidate {
            Candidate::Write(class) => self.may_touch(gap, class, conflict),
            Candidate::Revoke { lease, .. } | Candidate::Expiry(lease) => {
                let attached = state.attached(lease).into_iter().flatten().copied();
                conflict.depends_on_lease(lease) || conflict.depends_on_any(gap.revision, attached)
            }
        }
    }

    /// Whether a write of a class may touch a conflict.
    fn may_touch(&self, gap: &Gap<'h>, class: ClassId, conflict: &Conflict) -> bool {
        conflict.depends_on_keys(gap.revision, self.written[class])
            || self.needed_leases[class].iter().any(|lease| conflict.depends_on_lease(*lease))
    }

    /// Whether removing `lease` would delete a key of the conflict, and no response rules that out.
    fn end_may_touch(
        &self,
        state: &StoreState<'h>,
        gap: &Gap<'h>,
        lease: Lease,
        conflict: &Conflict,
    ) -> bool {
        let attached = state.attached(lease).into_iter().flatten().copied();
        let free = attached.filter(|key| !self.lookahead.forbids(gap.revision, Span::one(*key)));
        conflict.depends_on_any(gap.revision, free)
    }

    /// Whether the responses allow `lease` to be removed at a gap, in some state that agrees on
    /// this lease.
    fn may_end(&self, lease_states: &LeaseStates, gap: &Gap<'h>, lease: Lease) -> bool {
        let can_end = is_revoked_at(gap, lease) || self.can_end(lease, gap.revision);
        can_end && lease_states.can_use(lease, gap.revision)
    }

    /// Whether the responses allow a class to fill a gap in some state.
    pub(super) fn is_possible(&self, gap: &Gap<'h>, class: &Class<'h>) -> bool {
        let forbidden = || match class.change {
            Change::Put { .. } | Change::Delete(_) | Change::PartialPut(_) => {
                self.lookahead.forbids(gap.revision, class.span)
            }
            Change::Txn(_) | Change::RemoveLease(_) => false,
        };
        class.available(gap.revision) > 0 && self.fits(gap, class) && !forbidden()
    }

    /// Returns the keys and leases that explain why no candidate besides `options` touches the
    /// conflict `within`. If that is `None`, explains why there is no other candidate at all.
    /// `state` and `lease_states` are those before the gap.
    pub(super) fn exclusion_conflict(
        &self,
        (state, lease_states): (&mut StoreState<'h>, &LeaseStates),
        gap: &Gap<'h>,
        options: &[Candidate],
        within: Option<&Conflict>,
    ) -> Conflict {
        let revoked = RevokedKeys::new(state, gap);
        let mut conflict = Conflict::default();
        if gap.observed.is_none() {
            conflict.append(self.excluded_removal_conflict(
                (state, lease_states),
                (gap, &revoked),
                options,
                within,
            ));
        }
        let mut missed_keys = BTreeSet::new();
        let is_relevant = |id| within.is_none_or(|within| self.may_touch(gap, id, within));
        for (id, class) in self.fitting(gap).filter(|(id, _)| is_relevant(*id)) {
            if matches!(conflict, Conflict::Everything) {
                break;
            }
            if let Some(key) = revoked.missed_by(state, (self.written[id], &self.spans[id])) {
                missed_keys.insert(key);
                continue;
            }
            if !self.may_fill(gap, class) {
                continue;
            }
            let is_option = options.iter().any(|candidate| self.represents(gap, *candidate, id));
            conflict.append(match class.change {
                Change::Put { .. } | Change::Delete(_) if is_option => continue,
                Change::Txn(_) | Change::PartialPut(_) if is_option => {
                    self.key_conflict(class.span, gap.revision)
                }
                Change::Put { .. }
                | Change::Delete(_)
                | Change::Txn(_)
                | Change::PartialPut(_)
                | Change::RemoveLease(_) => {
                    self.excluded_write_conflict((state, lease_states), gap, (id, class))
                }
            });
        }
        missed_keys
            .into_iter()
            .for_each(|key| conflict.append(self.key_conflict(Span::one(key), gap.revision)));
        conflict
    }

    /// Returns the keys and leases that explain why a class is not a candidate.
    fn excluded_write_conflict(
        &self,
        (state, lease_states): (&mut StoreState<'h>, &LeaseStates),
        gap: &Gap<'h>,
        (id, class): (ClassId, &Class<'h>),
    ) -> Conflict {
        // All its writes are used up, so every choice that used one is relevant.
        if !class.has_spare(gap.revision, self.used[id]) {
            return Conflict::on_keys(class.span, 0);
        }
        let mut conflict = self.key_conflict(class.span, gap.revision);
        let is_unusable = |lease: &Lease| !lease_states.can_use(*lease, gap.revision);
        conflict.append(
            self.used_leases(state, gap, class.change)
                .into_iter()
                .find(is_unusable)
                .map_or_else(Conflict::default, Conflict::on_lease),
        );
        conflict
    }

    /// Returns the leases that a change would need in the current state.
    fn used_leases(
        &self,
        state: &mut StoreState<'h>,
        gap: &Gap<'h>,
        change: Change<'h>,
    ) -> Vec<Lease> {
        match change {
            Change::Put { lease, .. } => lease.into_iter().collect(),
            Change::Txn(_) | Change::PartialPut(_) => {
                let leases = state_dependent::apply(self.index, state, gap.revision, change);
                state.rewind(gap.revision);
                leases.unwrap_or_default()
            }
            Change::Delete(_) | Change::RemoveLease(_) => Vec::new(),
        }
    }

    /// Whether a candidate belongs to this class or to an interchangeable one.
    fn represents(&self, gap: &Gap<'h>, candidate: Candidate, id: ClassId) -> bool {
        let Candidate::Write(option) = candidate else { return false };
        let same_pool = self.gaps.classes[option].pool == self.gaps.classes[id].pool;
        option == id
            || gap.observed.is_none() && same_pool && self.is_pooled(option) && self.is_pooled(id)
    }

    /// Returns a conflict set with one attached key from each of `leases`.
    fn attached_keys_conflict(
        &self,
        state: &StoreState<'h>,
        gap: &Gap<'h>,
        leases: &[Lease],
    ) -> Conflict {
        let mut conflict = Conflict::default();
        for lease in leases {
            let first = state.attached(*lease).and_then(|keys| keys.first());
            let key = first.map_or(Span::NONE, |key| Span::one(*key));
            conflict.append(self.key_conflict(key, gap.revision));
        }
        conflict
    }

    /// Returns the keys that explain why no other lease removal is a candidate.
    fn excluded_removal_conflict(
        &self,
        (state, lease_states): (&StoreState<'h>, &LeaseStates),
        (gap, revoked): (&Gap<'h>, &RevokedKeys),
        options: &[Candidate],
        within: Option<&Conflict>,
    ) -> Conflict {
        let is_option = |lease: Lease| {
            options.iter().any(|candidate| match candidate {
                Candidate::Revoke { lease: ended, .. } | Candidate::Expiry(ended) => {
                    *ended == lease
                }
                Candidate::Write(_) => false,
            })
        };
        let Some(within) = within else {
            if self.index.known_leases.granted.is_empty() {
                return Conflict::default();
            }
            // Removing one lease leaves the keys of the other revoked leases, which must be deleted
            // too.
            let options = revoked.leases.iter().all(|lease| is_option(*lease));
            return if revoked.leases.is_empty() || !options {
                Conflict::Everything
            } else {
                self.attached_keys_conflict(state, gap, &revoked.leases)
            };
        };
        // A lease without keys may have some in another state, where its removal would fill the
        // gap.
        let without_keys = |lease: Lease| {
            state.attached(lease).is_none() && self.may_end(lease_states, gap, lease)
        };
        if within.leases().any(without_keys) {
            return Conflict::Everything;
        }
        let mut conflict = Conflict::default();
        let touches =
            |lease| within.depends_on_lease(lease) || self.end_may_touch(state, gap, lease, within);
        for lease in state.leases_with_keys().filter(|lease| !is_option(*lease) && touches(*lease))
        {
            if !self.may_end(lease_states, gap, lease) {
                continue;
            }
            let revoked_here = is_revoked_at(gap, lease);
            let attached = state.attached(lease).into_iter().flatten();
            let kept = attached.copied().find(|key| {
                let kv = state.get(*key).map(|kv| (*key, kv));
                self.lookahead.removal_likelihood(gap.revision, kv.into_iter())
                    == Likelihood::Impossible
            });
            let key = revoked.missed_by_end(state, lease).or(kept.filter(|_| !revoked_here));
            let conflict_on = |key| self.key_conflict(Span::one(key), gap.revision);
            conflict.append(key.map_or(Conflict::Everything, conflict_on));
        }
        conflict
    }
}

/// Whether a revocation of `lease` returned the gap's revision.
fn is_revoked_at(gap: &Gap<'_>, lease: Lease) -> bool {
    gap.revokes.iter().any(|(_, revoked)| *revoked == lease)
}
