//! Watch events at the gaps, used to try the write that really happened first.
//!
//! A write that was overwritten before any read leaves almost no trace in the responses, so a wrong
//! choice for its revision may be refuted only thousands of revisions later. A watch event names the
//! key and the value at once.
//!
//! Events only reorder the candidates; they never add or remove one. Missing or wrong events can
//! therefore slow the search down, but cannot make a history legal or illegal.

use std::collections::BTreeMap;

use super::gaps::{Gap, Gaps};
use super::index::{Change, HistoryIndex};
use super::keys::KeyId;
use super::state_dependent;
use super::store_state::StoreState;
use crate::history::{EventKind, Watch, WatchEvent};

/// For each gap, the events that any watcher received for its revision, by key.
pub(super) struct Watched<'h>(Vec<BTreeMap<KeyId, &'h WatchEvent>>);

/// How much the effect of a write differs from the events. The most significant field is first.
#[derive(PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct Distance {
    /// Events whose put or delete the write does not perform.
    unexplained: usize,
    /// Puts of the right key with another value or lease.
    different: usize,
    /// Changes without an event. These may be outside the range of every watcher.
    unwatched: usize,
}

impl<'h> Watched<'h> {
    pub(super) fn new(watches: &'h [Watch], index: &HistoryIndex<'h>, gaps: &Gaps<'h>) -> Self {
        let mut events = vec![BTreeMap::new(); gaps.gaps.len()];
        let messages = watches.iter().flat_map(|watch| &watch.messages);
        for event in messages.flat_map(|message| &message.events) {
            if let Ok(gap) = gaps.gaps.binary_search_by_key(&event.revision().0, |it| it.revision)
                && let Some(key) = index.keys.id(&event.kv.key)
            {
                events[gap].insert(key, event);
            }
        }
        Self(events)
    }

    /// Compares a change with the events of a gap. `state` precedes the gap, and is restored.
    pub(super) fn distance(
        &self,
        index: &HistoryIndex<'h>,
        state: &mut StoreState<'h>,
        gap: &Gap<'h>,
        change: Change<'h>,
    ) -> Distance {
        let events = &self.0[gap.number];
        let mut distance = Distance::default();
        if events.is_empty() {
            return distance;
        }
        state_dependent::apply(index, state, gap.revision, change);
        let mut explained = 0;
        for (key, _) in state.changes(gap.revision) {
            match (events.get(&key), state.get(key)) {
                (Some(event), None) if event.kind == EventKind::Delete => explained += 1,
                (Some(event), Some(kv)) if event.kind == EventKind::Put => {
                    explained += 1;
                    let is_same = *kv.value == event.kv.value && kv.lease == event.kv.lease;
                    distance.different += usize::from(!is_same);
                }
                (Some(_) | None, _) => distance.unwatched += 1,
            }
        }
        state.rewind(gap.revision);
        Distance { unexplained: events.len().saturating_sub(explained), ..distance }
    }
}
