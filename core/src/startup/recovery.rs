//! Starts a member from its recovered WAL and store, after checking that they are consistent.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::member::{Config, Input, Member};
use crate::raft::{Entry, InitialState};
use crate::store::Store;
use crate::types::NodeId;
use crate::wal::Recovered;

/// Checks that the WAL and the store are consistent. The error describes the mismatch and its
/// remedy.
pub fn check_consistency(recovered: &Recovered, store: &Store) -> Result<(), String> {
    let applied = store.applied();
    let (base, last) = (recovered.base, recovered.entries.last().map_or(recovered.base, Entry::id));
    if applied.index < base.index {
        return Err(format!(
            "the backend ends at entry {applied}, but the WAL begins after entry {base}: the \
             entries in between are missing; put back the original backend directory"
        ));
    }
    if applied.index > last.index {
        return Err(format!(
            "the backend contains entry {applied}, but the WAL ends at entry {last}: \
             acknowledged entries are missing; put back the original WAL directory"
        ));
    }
    let offset = applied
        .index
        .0
        .checked_sub(base.index.0 + 1)
        .and_then(|offset| usize::try_from(offset).ok());
    let term = offset
        .and_then(|offset| recovered.entries.get(offset))
        .map_or(base.term, |entry| entry.term);
    if term != applied.term {
        return Err(format!(
            "the backend contains entry {applied}, but the WAL has term {term} at that index: \
             they belong to different members; restore both from the same copy"
        ));
    }
    Ok(())
}

/// Starts a member from its recovered state, after checking it with [`check_consistency`]. If the
/// store was lost, `store` is empty and `recover_from` lists the peers to fetch it from.
pub fn start(
    config: Config,
    recovered: &mut Recovered,
    store: &Store,
    recover_from: Option<Vec<NodeId>>,
) -> Result<Member, String> {
    if recover_from.is_none() {
        check_consistency(recovered, store)?;
    }
    let applied = store.applied();
    let mut state = InitialState::new(store.configuration().clone());
    state.hard_state = recovered.hard;
    state.base = recovered.base;
    state.entries = core::mem::take(&mut recovered.entries);
    state.applied = applied;
    state.lost_through = recovered.lost_through;
    state.recover_from = recover_from;
    let mut member = Member::new(config, state).map_err(|error| error.to_string())?;
    member.handle(Input::Applied { id: applied, facts: store.facts() });
    Ok(member)
}
