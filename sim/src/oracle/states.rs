//! Stores that have applied the same entries are equal.

use quorate_core::store::{HashStep, Store};
use quorate_core::types::Index;

use super::Check;
use crate::fast_map::FastMap;
use crate::verdict::{Invariant, Violation};

/// Stands for the whole state of a store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct State {
    /// The rolling hash of all effects.
    pub hash: u64,
    /// The current revision.
    pub revision: i64,
    /// The oldest revision that may be read.
    pub compact_revision: i64,
    /// The hash of the key space as etcd computes it, at some entries.
    pub kv: Option<u32>,
}

/// Whether the key space is hashed after this entry: all members agree on that. A hash takes as long as
/// the history is, so there are the fewer the longer the log is.
fn is_hashed(index: u64) -> bool {
    index.is_multiple_of((index.next_power_of_two() / 8).max(8))
}

fn hash_kv(store: &Store) -> u32 {
    match store.hash_kv(0, None, usize::MAX) {
        Ok(HashStep::Done(done)) => done.hash,
        Ok(HashStep::More(_)) => panic!("there is no more than everything"),
        Err(refusal) => panic!("the present can be hashed: {refusal}"),
    }
}

impl std::fmt::Display for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { hash, revision, compact_revision, kv } = self;
        write!(f, "state {hash:016x} at revision {revision}, compacted to {compact_revision}")?;
        kv.map_or(Ok(()), |kv| write!(f, ", HashKV {kv:08x}"))
    }
}

impl From<&Store> for State {
    fn from(store: &Store) -> Self {
        let (compact_revision, due) = (store.compact_revision(), store.applied().index.0);
        let kv = is_hashed(due).then(|| hash_kv(store));
        Self { hash: store.state_hash(), revision: store.revision(), compact_revision, kv }
    }
}

/// The states of all stores, by the last entry that was applied.
#[derive(Debug, Default)]
pub struct States(FastMap<u64, State>);

impl States {
    /// A store has applied up to `index`.
    pub fn on_state(&mut self, member: usize, index: Index, state: State) -> Check {
        let known = *self.0.entry(index.0).or_insert(state);
        check_equal(member, index, (state, known), Invariant::ReplicaEquality)
    }

    /// A store was loaded from its durable copy or from a snapshot. It must be equal to every other
    /// store at that index.
    pub fn on_load(&mut self, member: usize, index: Index, state: State) -> Check {
        self.check_load(member, index, state)?;
        self.0.entry(index.0).or_insert(state);
        Ok(())
    }

    /// Whether a store that would be loaded is equal to every other store at that index. Above all its
    /// revision must be: otherwise a revision could be used twice.
    pub fn check_load(&self, member: usize, index: Index, state: State) -> Check {
        let known = self.0.get(&index.0).copied().unwrap_or(state);
        let breaks = if known.revision == state.revision {
            Invariant::ReplicaEquality
        } else {
            Invariant::RevisionMonotonicity
        };
        check_equal(member, index, (state, known), breaks)
    }
}

fn check_equal(
    member: usize,
    index: Index,
    (state, known): (State, State),
    breaks: Invariant,
) -> Check {
    if known == state {
        return Ok(());
    }
    let n = member + 1;
    let what = format!("n{n} at entry {index}: {state}; another member, or its log, had {known}");
    Violation::of(breaks, what)
}
