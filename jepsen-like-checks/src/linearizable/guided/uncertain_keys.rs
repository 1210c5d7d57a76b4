//! The keys that may change without an acknowledgment, and the gaps at which they may.
//!
//! The search only queries these keys and gaps, so facts are collected only for them.
//!
//! ```text
//! hidden gaps       5        9    12
//! gaps_up_to   0    |   1    |  2 |   3        equal counts lie between the same gaps
//! ```
//!
//! A gap is *hidden* unless an observed key-value leaves only one class that can fill it.

use std::ops::Range;

use super::effects;
use super::gaps::Gaps;
use super::index::HistoryIndex;
use super::keys::{KeyId, Span};

/// The hidden gaps, and the keys that may change at them.
pub(super) struct UncertainKeys {
    /// The hidden gaps, by revision.
    pub(super) hidden: Vec<i64>,
    /// The keys that may change there, sorted.
    pub(super) keys: Vec<KeyId>,
    /// For each key ID, how many of `keys` are below it.
    below: Vec<usize>,
}

impl UncertainKeys {
    pub(super) fn new(index: &HistoryIndex<'_>, gaps: &Gaps<'_>) -> Self {
        let hidden = gaps.gaps.iter().filter(|gap| !gap.determined);
        let hidden: Vec<i64> = hidden.map(|gap| gap.revision).collect();
        let keys =
            if hidden.is_empty() { Vec::new() } else { effects::uncertain_keys(index, gaps) };
        let below = below(&keys, index.keys.len());
        Self { hidden, keys, below }
    }

    /// Returns the indexes in `keys` that a span covers.
    pub(super) fn positions(&self, span: Span) -> Range<usize> {
        let below = |key: KeyId| self.below[key.min(self.below.len() - 1)];
        let from = below(span.from);
        from..below(span.to).max(from)
    }

    /// Returns the number of hidden gaps up to and including revision `at`.
    pub(super) fn gaps_up_to(&self, at: i64) -> usize {
        self.hidden.partition_point(|gap| *gap <= at)
    }
}

/// Returns, for each ID in `0..=all`, how many of the sorted `keys` are below it.
fn below(keys: &[KeyId], all: usize) -> Vec<usize> {
    let mut position = 0;
    let count = |number: KeyId| {
        position += usize::from(keys.get(position).is_some_and(|key| *key < number));
        position
    };
    (0..=all).map(count).collect()
}
