//! Restricts a history fetch to the keys that its recipients watch.
//!
//! ```text
//!   changes    a   x   y   a   z   x     the store has their keys in memory
//!   read       a           a             from the disk, if they are old
//! ```
//!
//! Most watchers cover a small part of the keyspace. Each previous key-value costs a separate read,
//! so they are loaded only if a recipient requested `prev_kv`.
//!
//! Invariants:
//! - C4. A chunk contains every change that its recipients need, provided that the hub takes no
//!   step between computing the audience and receiving the chunk.

use super::index::Index;
use super::{Fetch, Hub};
use crate::store::Detail;

/// The potential recipients of a chunk of history.
#[derive(Debug)]
pub struct Audience<'a> {
    swept: &'a Index,
    /// The unsynced watchers to serve in this step.
    unsynced: Index,
    /// Whether any recipient requested `prev_kv`.
    wants_previous: bool,
}

impl Hub {
    /// Returns the recipients of the pending fetch, whose result must be the next input (C4).
    #[must_use]
    pub fn audience(&self, fetch: Fetch) -> Audience<'_> {
        let (mut unsynced, mut wants_previous) = (Index::default(), self.swept_with_previous > 0);
        // Every revision after the first has a change, so the budget also bounds the last revision.
        let to = fetch.to.min(fetch.from.saturating_add_unsigned(fetch.budget as u64));
        for (_, id) in self.waiting(to).take(self.settings.watchers_per_step) {
            let watcher = &self.watchers[&id];
            unsynced.insert(&watcher.keys, id);
            wants_previous |= watcher.filter.previous;
        }
        Audience { swept: &self.swept, unsynced, wants_previous }
    }
}

impl Audience<'_> {
    /// Returns how much to read of a change to `key`, or `None` if no recipient watches it.
    #[must_use]
    pub fn needs(&self, key: &[u8]) -> Option<Detail> {
        let detail = if self.wants_previous { Detail::WithPrevious } else { Detail::Alone };
        (self.swept.has(key) || self.unsynced.has(key)).then_some(detail)
    }
}
