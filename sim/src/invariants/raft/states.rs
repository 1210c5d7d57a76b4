//! Stores that have applied the same entries are equal.

use quorate_core::types::Index;
use quorate_timeline::Subject;

use super::Check;
use crate::base::fast_map::FastMap;
use crate::base::subjects;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::raft_model::State;

/// The states of all stores, by the last entry that was applied.
#[derive(Debug, Default)]
pub(crate) struct States(FastMap<u64, State>);

impl States {
    /// Compares a store's state after entry `index` with that of the other stores.
    pub(crate) fn on_state(&mut self, member: usize, index: Index, state: State) -> Check {
        let known = *self.0.entry(index.0).or_insert(state);
        check_equal(member, index, (state, known), Invariant::ReplicaEquality)
    }

    /// Checks and records the state of a store that was loaded from its backend or from a snapshot.
    pub(crate) fn on_load(&mut self, member: usize, index: Index, state: State) -> Check {
        self.check_load(member, index, state)?;
        self.0.entry(index.0).or_insert(state);
        Ok(())
    }

    /// Checks that a loaded store equals every other store at that index. The revision matters
    /// most, because otherwise a revision could be used twice.
    pub(crate) fn check_load(&self, member: usize, index: Index, state: State) -> Check {
        let known = self.0.get(&index.0).copied().unwrap_or(state);
        let invariant = if known.revision == state.revision {
            Invariant::ReplicaEquality
        } else {
            Invariant::RevisionMonotonicity
        };
        check_equal(member, index, (state, known), invariant)
    }
}

fn check_equal(
    member: usize,
    index: Index,
    (state, known): (State, State),
    invariant: Invariant,
) -> Check {
    if known == state {
        return Ok(());
    }
    let n = member + 1;
    let what = format!(
        "after entry {index}, n{n} has {state}; expected {known}, as when that entry was first \
         applied"
    );
    Err(Violation::new(invariant, what).about([subjects::index(index), Subject::Member(member)]))
}
