//! Counts the keys of a range at any revision, in bounded steps.
//!
//! ```text
//!   leaves    [ a b c ] [ d e f ] [ g h i ] [ j k l ]
//!   changed               since                since      only these two are visited
//!
//!   keys then = keys now - visited keys that exist now + visited keys that existed then
//! ```
//! A step counts up to the key at which the next one begins. So what is written between two steps changes no sum.
//!
//! Not here: what a node of the index knows (`key_index.rs`).

use alloc::vec::Vec;

use super::KeySpace;
use crate::api::KeyRange;

/// The result of a step of counting.
pub struct Counted {
    /// How many keys existed before `next`.
    pub keys: usize,
    /// The first key that is not counted yet; none if all are.
    pub next: Option<Vec<u8>>,
}

impl KeySpace {
    /// Counts the keys of a range, from its key `first` on, that existed at a revision. Subtracts the visited keys
    /// from `budget`.
    pub(super) fn count_at(
        &self,
        range: KeyRange<'_>,
        first: &[u8],
        at: i64,
        budget: &mut usize,
    ) -> Counted {
        if *budget == 0 && at < self.revision {
            return Counted { keys: 0, next: Some(first.to_vec()) };
        }
        let range = range.going_on_at(first);
        let mut keys = self.index.count(range);
        if at >= self.revision {
            return Counted { keys, next: None };
        }
        let mut changed = self.index.changed_after(range, at);
        for history in changed.by_ref().take(*budget) {
            keys += usize::from(history.at(at).is_some());
            keys -= usize::from(history.live().is_some());
            *budget -= 1;
        }
        let next = changed.next().map(|history| self.key_of(history));
        keys -= next.map_or(0, |next| self.index.count(range.going_on_at(next)));
        Counted { keys, next: next.map(<[u8]>::to_vec) }
    }
}
