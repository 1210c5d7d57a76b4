//! Tracks which leases may exist at the current revision of the replay.
//!
//! Granting a lease creates no revision, and neither does removing one without keys. So the replay
//! tracks the set of possible states of each lease:
//!
//! ```text
//!         grant                                 put with the lease: must be alive
//!   dead -----------------------------> alive   key attached: must be alive
//!        <-----------------------------         revision that deleted its keys: must be dead
//!         revocation or unrecorded expiry
//! ```
//!
//! An indeterminate grant may take effect at any time after its invocation, but only once. So each
//! possible state records the minimum number of such grants needed to reach it.
//!
//! Invariants:
//! - A lease has at least one possible state, or the history is illegal.
//! - Revisions in the undo log never decrease.

use super::fast_map::FastMap;
use super::index::{HistoryIndex, LeaseChange};
use super::order::Order;
use super::responses::Mismatch;
use crate::history::{Lease, Micros, Outcome, Request};
use crate::linearizable::known_leases;

/// For each state, the minimum number of indeterminate grants needed to reach it, or `None` if it
/// is impossible.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct PossibleStates {
    alive: Option<usize>,
    dead: Option<usize>,
}

impl PossibleStates {
    const NEVER_GRANTED: Self = Self { alive: None, dead: Some(0) };
    const ALWAYS_ALIVE: Self = Self { alive: Some(0), dead: None };

    /// Returns the union of two sets of states.
    fn or(self, other: Self) -> Self {
        let least = |one: Option<usize>, two: Option<usize>| match (one, two) {
            (Some(one), Some(two)) => Some(one.min(two)),
            (one, two) => one.or(two),
        };
        Self { alive: least(self.alive, other.alive), dead: least(self.dead, other.dead) }
    }
}

/// A grant whose outcome is unknown.
#[derive(Clone, Copy)]
struct IndeterminateGrant {
    /// The highest revision known to exist when it was invoked.
    revision: i64,
    invoked: Micros,
}

/// The possible states of each lease at the replayed revision, with an undo log for backtracking.
pub(super) struct LeaseStates {
    states: FastMap<Lease, PossibleStates>,
    indeterminate_grants: FastMap<Lease, Vec<IndeterminateGrant>>,
    undo_log: Vec<(i64, Lease, PossibleStates)>,
    /// Whether the history records leases at all. If not, they never expire.
    recorded: bool,
}

/// The limit on the grants and revocations of one lease at one revision for which all orders are
/// tried.
const MAX_PERMUTED: usize = 6;

impl LeaseStates {
    pub(super) fn new(index: &HistoryIndex<'_>, order: &Order) -> Self {
        let mut indeterminate_grants: FastMap<Lease, Vec<IndeterminateGrant>> = FastMap::default();
        for op in &index.lease_users {
            let operation = &index.operations[*op];
            let (Request::LeaseGrant(_), Outcome::Unknown { .. }) =
                (&operation.request, &operation.outcome)
            else {
                continue;
            };
            let grant =
                IndeterminateGrant { revision: order.floor(*op), invoked: operation.invoked };
            match known_leases::granted_by(operation) {
                Some(lease) => indeterminate_grants.entry(lease).or_default().push(grant),
                // It may have created any lease that appears in no other grant.
                None => {
                    let first = index
                        .known_leases
                        .possibly_granted
                        .iter()
                        .filter(|(_, at)| *at == grant.invoked);
                    first.for_each(|(lease, _)| {
                        indeterminate_grants.entry(*lease).or_default().push(grant);
                    });
                }
            }
        }
        let states = index
            .known_leases
            .always_alive
            .iter()
            .map(|lease| (*lease, PossibleStates::ALWAYS_ALIVE))
            .collect();
        let recorded = index.known_leases.always_alive.is_empty();
        Self { states, indeterminate_grants, undo_log: Vec::new(), recorded }
    }

    fn state(&self, lease: Lease) -> PossibleStates {
        self.states.get(&lease).copied().unwrap_or(PossibleStates::NEVER_GRANTED)
    }

    fn set(&mut self, revision: i64, lease: Lease, state: PossibleStates) {
        assert!(
            state.alive.is_some() || state.dead.is_some(),
            "no possible state for lease {lease}"
        );
        assert!(
            self.undo_log.last().is_none_or(|(last, _, _)| *last <= revision),
            "undo log out of order at revision {revision}"
        );
        let before = self.state(lease);
        if before != state {
            self.undo_log.push((revision, lease, before));
            self.states.insert(lease, state);
        }
    }

    /// Undoes all changes at or after `revision`.
    pub(super) fn rewind(&mut self, revision: i64) {
        while let Some((_, lease, state)) = self.undo_log.pop_if(|(at, _, _)| *at >= revision) {
            self.states.insert(lease, state);
        }
    }

    /// Returns the leases whose states changed at `revision`, which must be the latest.
    pub(super) fn changes(&self, revision: i64) -> impl Iterator<Item = Lease> {
        let newest = self.undo_log.iter().rev().take_while(move |(at, ..)| *at == revision);
        newest.map(|(_, lease, _)| *lease)
    }

    /// Adds the states that unrecorded grants and expirations can reach at revision `at`, by the
    /// given time. Only a lease without keys can expire without creating a revision.
    fn with_unrecorded(
        &self,
        lease: Lease,
        state: PossibleStates,
        (at, deadline): (i64, Micros),
        without_keys: bool,
    ) -> PossibleStates {
        let ended = if without_keys && self.recorded { state.alive } else { None };
        let state = state.or(PossibleStates { alive: None, dead: ended });
        let grants = self.indeterminate_grants.get(&lease).map_or(&[][..], Vec::as_slice);
        let available =
            |grant: &&IndeterminateGrant| grant.revision <= at && grant.invoked <= deadline;
        let available = grants.iter().filter(available).count();
        let granted = state.dead.map(|taken| taken + 1).filter(|taken| *taken <= available);
        state.or(PossibleStates { alive: granted, dead: None })
    }

    /// Returns the earliest revision after which an indeterminate grant of `lease` may take effect.
    pub(super) fn earliest_indeterminate_grant(&self, lease: Lease) -> Option<i64> {
        self.indeterminate_grants.get(&lease)?.iter().map(|grant| grant.revision).min()
    }

    /// Whether a write at a revision can use a lease, whether it has keys or not.
    pub(super) fn can_use(&self, lease: Lease, revision: i64) -> bool {
        let no_deadline = Micros(u64::MAX);
        self.with_unrecorded(lease, self.state(lease), (revision - 1, no_deadline), true)
            .alive
            .is_some()
    }

    /// Records that the write at `revision`, which returned at the given time, used `lease`.
    pub(super) fn use_lease(
        &mut self,
        revision: i64,
        deadline: Micros,
        lease: Lease,
    ) -> Result<(), Mismatch<'static>> {
        let state = self.with_unrecorded(lease, self.state(lease), (revision - 1, deadline), true);
        let alive = Some(state.alive.ok_or(Mismatch::LeaseNotFound(lease))?);
        self.set(revision, lease, PossibleStates { alive, dead: None });
        Ok(())
    }

    /// Records that `revision` removed `lease` and its keys.
    pub(super) fn end_lease(
        &mut self,
        revision: i64,
        lease: Lease,
    ) -> Result<(), Mismatch<'static>> {
        let no_deadline = Micros(u64::MAX);
        let state =
            self.with_unrecorded(lease, self.state(lease), (revision - 1, no_deadline), false);
        let dead = Some(state.alive.ok_or(Mismatch::LeaseNotFound(lease))?);
        self.set(revision, lease, PossibleStates { alive: None, dead });
        Ok(())
    }

    /// Applies the grants and revocations of one lease between revision `at` and the next, each
    /// with its invocation and return time.
    pub(super) fn apply_changes(
        &mut self,
        at: i64,
        changes: &[(LeaseChange, Micros, Micros)],
        without_keys: bool,
    ) -> Result<(), Mismatch<'static>> {
        let Some((LeaseChange { lease, is_grant, .. }, ..)) = changes.first().copied() else {
            return Ok(());
        };
        let state = self.state(lease);
        if !without_keys {
            // The lease has keys, so it cannot be granted, and revoking it would create a revision.
            return Err(if is_grant {
                Mismatch::LeaseExists(lease)
            } else {
                Mismatch::NothingAttached(lease)
            });
        }
        let after = if changes.len() > MAX_PERMUTED {
            self.apply_in_groups(state, at, changes.to_vec())
        } else {
            self.apply_in_any_order(state, at, changes)
        };
        let mismatch =
            if is_grant { Mismatch::LeaseExists(lease) } else { Mismatch::LeaseNotFound(lease) };
        self.set(at, lease, after.ok_or(mismatch)?);
        Ok(())
    }

    /// Runs `apply_in_any_order` on each group of concurrent changes, since only those can be
    /// reordered. After a group that is still too large, any state is possible.
    fn apply_in_groups(
        &self,
        mut state: PossibleStates,
        at: i64,
        mut changes: Vec<(LeaseChange, Micros, Micros)>,
    ) -> Option<PossibleStates> {
        changes.sort_by_key(|(_, invoked, _)| *invoked);
        let mut end = Micros(0);
        let groups = changes.chunk_by(|(.., returned), (_, invoked, _)| {
            end = end.max(*returned);
            *invoked <= end
        });
        for group in groups {
            state = match group.len() > MAX_PERMUTED {
                true => PossibleStates { alive: Some(0), dead: Some(0) },
                false => self.apply_in_any_order(state, at, group)?,
            };
        }
        Some(state)
    }

    /// Returns the states that the changes can reach in any order consistent with real time.
    fn apply_in_any_order(
        &self,
        state: PossibleStates,
        at: i64,
        changes: &[(LeaseChange, Micros, Micros)],
    ) -> Option<PossibleStates> {
        let mut all: Option<PossibleStates> = changes.is_empty().then_some(state);
        for (position, (change, invoked, returned)) in changes.iter().enumerate() {
            let first = changes.iter().all(|(_, _, other)| other >= invoked);
            let state = self.with_unrecorded(change.lease, state, (at, *returned), true);
            let step = match change.is_grant {
                true => PossibleStates { alive: state.dead, dead: None },
                false => PossibleStates { alive: None, dead: state.alive },
            };
            if !first || step == (PossibleStates { alive: None, dead: None }) {
                continue;
            }
            let rest: Vec<_> = changes
                .iter()
                .enumerate()
                .filter(|(at, _)| *at != position)
                .map(|(_, t)| *t)
                .collect();
            let after = self.apply_in_any_order(step, at, &rest);
            all = all.map_or(after, |all| Some(after.map_or(all, |after| all.or(after))));
        }
        all
    }
}
