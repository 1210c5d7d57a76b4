//! Counts the keys of a range at any revision, in bounded steps.
//!
//! ```text
//!   leaves    [ a b c ] [ d e f ] [ g h i ] [ j k l ]
//!   changed               since                since      only these two are visited
//!
//!   keys then = keys now - visited keys that exist now + visited keys that existed then
//! ```
//!
//! Each step counts only the keys before the start of the next, so writes between steps do not
//! affect the total. `key_index.rs` maintains the per-node counts.

use alloc::vec::Vec;

use super::KeySpace;
use crate::api::KeyRange;

/// The result of one counting step.
pub(crate) struct Counted {
    /// The number of keys counted, all of which sort before `next`.
    pub keys: usize,
    /// The first uncounted key, if any.
    pub next: Option<Vec<u8>>,
}

impl KeySpace {
    /// Counts the keys of `range` from `first` on that were live at revision `at`, charging the
    /// visited keys to `budget`.
    pub(super) fn count_at(
        &self,
        range: KeyRange<'_>,
        first: &[u8],
        at: i64,
        budget: &mut usize,
    ) -> Counted {
        if *budget == 0 && at < self.head() {
            return Counted { keys: 0, next: Some(first.to_vec()) };
        }
        let range = range.resume_at(first);
        let mut keys = self.index.count(range);
        if at >= self.head() {
            return Counted { keys, next: None };
        }
        let mut changed = self.index.changed_after(range, at);
        for history in changed.by_ref().take(*budget) {
            keys += usize::from(history.at(at).is_some());
            keys -= usize::from(history.live().is_some());
            *budget -= 1;
        }
        let next = changed.next().map(|history| self.key_of(history));
        keys -= next.map_or(0, |next| self.index.count(range.resume_at(next)));
        Counted { keys, next: next.map(<[u8]>::to_vec) }
    }
}
