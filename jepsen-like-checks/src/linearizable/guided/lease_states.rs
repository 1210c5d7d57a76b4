//! Which leases can be alive at the replayed revision, as far as answers tell.
//!
//! Most of a lease's life leaves no trace among the revisions: a grant makes none, nor does the end
//! of a lease without keys. So for each lease the replay keeps not one state but all that are
//! possible:
//!
//! ```text
//!             grant (behind this revision)         put with it: only alive
//!       dead -----------------------------> alive
//!            <-----------------------------        key attached: only alive
//!             revoke, or expiry without a record   revision that removed its keys: only dead
//! ```
//!
//! An unanswered grant may have taken effect at any moment after its invocation, but only once. So
//! with each possible state goes the least number of unanswered grants that lead to it.
//!
//! Invariants:
//! - L1. A lease has at least one possible state, or the history is illegal.
//! - L2. Revisions in the undo log never fall.
//!
//! Not here: refusals, which have no place among the revisions (`refusals.rs`).

use super::answers::Mismatch;
use super::fast_map::FastMap;
use super::index::{HistoryIndex, LeaseChange};
use super::order::Order;
use crate::history::{Lease, Micros, Outcome, Request};
use crate::linearizable::known_leases;

/// The states that a lease can be in, each with the least number of unanswered grants that lead to
/// it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct PossibleStates {
    alive: Option<usize>,
    dead: Option<usize>,
}

impl PossibleStates {
    const NEVER_GRANTED: Self = Self { alive: None, dead: Some(0) };
    const ALWAYS_ALIVE: Self = Self { alive: Some(0), dead: None };

    /// All states that are possible in one of two cases.
    fn or(self, other: Self) -> Self {
        let least = |one: Option<usize>, two: Option<usize>| match (one, two) {
            (Some(one), Some(two)) => Some(one.min(two)),
            (one, two) => one.or(two),
        };
        Self { alive: least(self.alive, other.alive), dead: least(self.dead, other.dead) }
    }
}

/// A grant without an answer.
#[derive(Clone, Copy)]
struct UnansweredGrant {
    /// The revision that surely existed when it was invoked.
    revision: i64,
    invoked: Micros,
}

/// The possible states of each lease at the replayed revision, with what it takes to step back.
pub(super) struct LeaseStates {
    states: FastMap<Lease, PossibleStates>,
    /// The unanswered grants of each lease.
    unanswered: FastMap<Lease, Vec<UnansweredGrant>>,
    undo_log: Vec<(i64, Lease, PossibleStates)>,
    /// Whether the history records leases at all. If not, they never end.
    recorded: bool,
}

/// The most grants and revokes of one lease behind one revision for which all orders are tried.
const MOST: usize = 6;

impl LeaseStates {
    pub(super) fn new(index: &HistoryIndex<'_>, order: &Order) -> Self {
        let mut unanswered: FastMap<Lease, Vec<UnansweredGrant>> = FastMap::default();
        for op in &index.lease_users {
            let operation = &index.operations[*op];
            let (Request::LeaseGrant(_), Outcome::Unknown { .. }) =
                (&operation.request, &operation.outcome)
            else {
                continue;
            };
            let grant = UnansweredGrant { revision: order.floor(*op), invoked: operation.invoked };
            match known_leases::granted_by(operation) {
                Some(lease) => unanswered.entry(lease).or_default().push(grant),
                // It may have made any lease that no other grant names.
                None => {
                    let first = index
                        .known_leases
                        .possibly_granted
                        .iter()
                        .filter(|(_, at)| *at == grant.invoked);
                    first.for_each(|(lease, _)| unanswered.entry(*lease).or_default().push(grant));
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
        Self { states, unanswered, undo_log: Vec::new(), recorded }
    }

    fn state(&self, lease: Lease) -> PossibleStates {
        self.states.get(&lease).copied().unwrap_or(PossibleStates::NEVER_GRANTED)
    }

    fn set(&mut self, revision: i64, lease: Lease, state: PossibleStates) {
        assert!(state.alive.is_some() || state.dead.is_some(), "L1: {lease}");
        assert!(
            self.undo_log.last().is_none_or(|(last, _, _)| *last <= revision),
            "L2: {revision}"
        );
        let before = self.state(lease);
        if before != state {
            self.undo_log.push((revision, lease, before));
            self.states.insert(lease, state);
        }
    }

    /// Steps back to before a revision.
    pub(super) fn rewind(&mut self, revision: i64) {
        while let Some((_, lease, state)) = self.undo_log.pop_if(|(at, _, _)| *at >= revision) {
            self.states.insert(lease, state);
        }
    }

    /// The leases whose possible states were changed by a revision, the newest.
    pub(super) fn changes(&self, revision: i64) -> impl Iterator<Item = Lease> {
        let newest = self.undo_log.iter().rev().take_while(move |(at, ..)| *at == revision);
        newest.map(|(_, lease, _)| *lease)
    }

    /// Adds the states that unrecorded events may have led to, behind the revision `at` and not
    /// after the moment `by`. Only a lease without keys can end so.
    fn with_unrecorded(
        &self,
        lease: Lease,
        state: PossibleStates,
        (at, by): (i64, Micros),
        without_keys: bool,
    ) -> PossibleStates {
        let ended = if without_keys && self.recorded { state.alive } else { None };
        let state = state.or(PossibleStates { alive: None, dead: ended });
        let grants = self.unanswered.get(&lease).map_or(&[][..], Vec::as_slice);
        let available = |grant: &&UnansweredGrant| grant.revision <= at && grant.invoked <= by;
        let available = grants.iter().filter(available).count();
        let born = state.dead.map(|taken| taken + 1).filter(|taken| *taken <= available);
        state.or(PossibleStates { alive: born, dead: None })
    }

    /// The first revision behind which an unanswered grant of a lease may have taken effect.
    pub(super) fn first_unanswered(&self, lease: Lease) -> Option<i64> {
        self.unanswered.get(&lease)?.iter().map(|grant| grant.revision).min()
    }

    /// Whether a write at a revision can use a lease, whether it has keys or not.
    pub(super) fn can_use(&self, lease: Lease, revision: i64) -> bool {
        let whenever = Micros(u64::MAX);
        self.with_unrecorded(lease, self.state(lease), (revision - 1, whenever), true)
            .alive
            .is_some()
    }

    /// Applies that a write of this revision, which returned at the moment `by`, used a lease.
    pub(super) fn use_lease(
        &mut self,
        revision: i64,
        by: Micros,
        lease: Lease,
    ) -> Result<(), Mismatch<'static>> {
        let state = self.with_unrecorded(lease, self.state(lease), (revision - 1, by), true);
        let alive = Some(state.alive.ok_or(Mismatch::Dead(lease))?);
        self.set(revision, lease, PossibleStates { alive, dead: None });
        Ok(())
    }

    /// Applies that a lease ended in this revision, with its keys.
    pub(super) fn end_lease(
        &mut self,
        revision: i64,
        lease: Lease,
    ) -> Result<(), Mismatch<'static>> {
        let whenever = Micros(u64::MAX);
        let state = self.with_unrecorded(lease, self.state(lease), (revision - 1, whenever), false);
        let dead = Some(state.alive.ok_or(Mismatch::Dead(lease))?);
        self.set(revision, lease, PossibleStates { alive: None, dead });
        Ok(())
    }

    /// Applies grants and revokes of one lease behind one revision.
    pub(super) fn change_behind(
        &mut self,
        at: i64,
        changes: &[(LeaseChange, Micros, Micros)],
        without_keys: bool,
    ) -> Result<(), Mismatch<'static>> {
        let Some((LeaseChange { lease, begins, .. }, ..)) = changes.first().copied() else {
            return Ok(());
        };
        let state = self.state(lease);
        if !without_keys {
            // It has keys, so it is alive: it cannot begin, and its end would make a revision.
            return Err(if begins {
                Mismatch::Alive(lease)
            } else {
                Mismatch::NothingAttached(lease)
            });
        }
        let after = if changes.len() > MOST {
            self.one_group_after_the_other(state, at, changes.to_vec())
        } else {
            self.ordered(state, at, changes)
        };
        let wrong = if begins { Mismatch::Alive(lease) } else { Mismatch::Dead(lease) };
        self.set(at, lease, after.ok_or(wrong)?);
        Ok(())
    }

    /// The same as `ordered` for many. Only those that overlap can change places; if these are many, too, anything may
    /// follow from them.
    fn one_group_after_the_other(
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
            state = match group.len() > MOST {
                true => PossibleStates { alive: Some(0), dead: Some(0) },
                false => self.ordered(state, at, group)?,
            };
        }
        Some(state)
    }

    /// The possible states after some grants and revokes, in any order that agrees with their
    /// times.
    fn ordered(
        &self,
        state: PossibleStates,
        at: i64,
        changes: &[(LeaseChange, Micros, Micros)],
    ) -> Option<PossibleStates> {
        let mut all: Option<PossibleStates> = changes.is_empty().then_some(state);
        for (place, (change, invoked, returned)) in changes.iter().enumerate() {
            let first = changes.iter().all(|(_, _, other)| other >= invoked);
            let state = self.with_unrecorded(change.lease, state, (at, *returned), true);
            let step = match change.begins {
                true => PossibleStates { alive: state.dead, dead: None },
                false => PossibleStates { alive: None, dead: state.alive },
            };
            if !first || step == (PossibleStates { alive: None, dead: None }) {
                continue;
            }
            let rest: Vec<_> = changes
                .iter()
                .enumerate()
                .filter(|(at, _)| *at != place)
                .map(|(_, t)| *t)
                .collect();
            let after = self.ordered(step, at, &rest);
            all = all.map_or(after, |all| Some(after.map_or(all, |after| all.or(after))));
        }
        all
    }
}
