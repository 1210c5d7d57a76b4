//! Suffix minima: the smallest value from a key on.
//!
//! ```text
//! key             3   5   8   9
//! value           7   2   6   4
//! suffix minimum  2   2   4   4
//! ```
//!
//! The checkers use it for queries such as "of the operations invoked after this time, which
//! returns first?". Both the keys and the minima are nondecreasing.

/// Sorted keys, each with the smallest value of it and all later ones.
pub(crate) struct SuffixMin<K, V>(Vec<(K, V)>);

impl<K: Ord, V: Ord + Copy> SuffixMin<K, V> {
    pub(crate) fn of(mut pairs: Vec<(K, V)>) -> Self {
        pairs.sort_unstable();
        let mut min = None;
        for (_, value) in pairs.iter_mut().rev() {
            *value = min.map_or(*value, |min| (*value).min(min));
            min = Some(*value);
        }
        Self(pairs)
    }

    /// Returns the smallest value at or after `key`.
    pub(crate) fn from(&self, key: &K) -> Option<V> {
        self.at(self.0.partition_point(|(other, _)| other < key))
    }

    /// Returns the smallest value strictly after `key`.
    pub(crate) fn after(&self, key: &K) -> Option<V> {
        self.at(self.0.partition_point(|(other, _)| other <= key))
    }

    fn at(&self, index: usize) -> Option<V> {
        self.0.get(index).map(|(_, min)| *min)
    }
}
