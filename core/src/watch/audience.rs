//! Restricts a history fetch to the keys that its recipients watch.
//!
//! ```text
//!   changes    a   x   y   a   z   x     the store has their keys in memory
//!   read       a           a             from the disk, if they are old
//! ```
//!
//! Most watchers cover a small part of the keyspace. Each previous key-value costs a separate read,
//! so they are loaded only for keys on which a recipient requested `prev_kv`.
//!
//! A chunk contains every change that its recipients need, provided that the hub takes no step
//! between computing the audience and receiving the chunk.

use super::index::Index;
use super::{Fetch, Hub};
use crate::store::Detail;

/// The potential recipients of a chunk of history.
#[derive(Debug)]
pub struct Audience<'a> {
    swept: &'a Index,
    /// The unsynced watchers to serve in this step.
    unsynced: Index,
    /// The recipients in each group that requested `prev_kv`.
    swept_with_previous: Option<&'a Index>,
    unsynced_with_previous: Index,
}

impl Hub {
    /// Returns the recipients of the pending fetch, whose result must be the next input.
    #[must_use]
    pub fn audience(&self, fetch: Fetch) -> Audience<'_> {
        let (mut unsynced, mut unsynced_with_previous) = (Index::default(), Index::default());
        // Every revision after the first has a change, so the budget also bounds the last revision.
        let to = fetch.to.min(fetch.from.saturating_add_unsigned(fetch.budget as u64));
        for (_, id) in self.waiting(to).take(self.settings.watchers_per_step) {
            let watcher = &self.watchers[&id];
            unsynced.insert(&watcher.keys, id);
            if watcher.filter.previous {
                unsynced_with_previous.insert(&watcher.keys, id);
            }
        }
        let is_at_front = self.front() == Some(fetch.from);
        let swept_with_previous = is_at_front.then_some(&self.swept_with_previous);
        Audience { swept: &self.swept, unsynced, swept_with_previous, unsynced_with_previous }
    }
}

impl Audience<'_> {
    /// Returns how much to read of a change to `key`, or `None` if no recipient watches it.
    #[must_use]
    pub fn needs(&self, key: &[u8]) -> Option<Detail> {
        if self.with_previous().any(|index| index.covers(key)) {
            return Some(Detail::WithPrevious);
        }
        (self.swept.covers(key) || self.unsynced.covers(key)).then_some(Detail::Alone)
    }

    fn with_previous(&self) -> impl Iterator<Item = &Index> {
        self.swept_with_previous.into_iter().chain([&self.unsynced_with_previous])
    }
}
