//! Who gets the next piece of the history: so the store reads only the changes of keys that they watch.
//!
//! ```text
//!   changes    a   x   y   a   z   x     the store has their keys in memory
//!   read       a           a             from the disk, if they are old
//! ```
//! Most watchers watch a small part of all keys. Each previous pair is a read of its own, so none is read unless one
//! of them wants such pairs.
//!
//! Invariants:
//! - C4. A piece has every change that a watcher needs of it, if the hub takes no step between this and the piece.
//!
//! Not here: which piece is next (`catchup.rs`).

use super::index::Index;
use super::{Fetch, Hub};
use crate::store::Detail;

/// The watchers that may get a piece of the history.
#[derive(Debug)]
pub struct Audience<'a> {
    swept: &'a Index,
    /// The unsynced watchers whose turn it is.
    unsynced: Index,
    /// Whether one of all these wants previous pairs.
    wants_previous: bool,
}

impl Hub {
    /// Who may get the answer to the fetch that is in progress. That answer must be the next input (C4).
    #[must_use]
    pub fn audience(&self, fetch: Fetch) -> Audience<'_> {
        let (mut unsynced, mut wants_previous) = (Index::default(), self.swept_with_previous > 0);
        // Each revision behind the first has a change, so the budget ends the piece here at the latest.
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
    /// What they need of a change of this key; none if nobody watches it.
    #[must_use]
    pub fn needs(&self, key: &[u8]) -> Option<Detail> {
        let detail = if self.wants_previous { Detail::WithPrevious } else { Detail::Alone };
        (self.swept.has(key) || self.unsynced.has(key)).then_some(detail)
    }
}
