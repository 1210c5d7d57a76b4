//! A set of keys, as intervals that neither overlap nor touch.
//!
//! ```text
//!   insert  [a, c)  [c, e)  "k"       intervals   [a, e)  ["k", "k\0")
//!   covers  [b, d)  yes               [d, k]  no: the keys between e and k are missing
//! ```
//! A single key is the interval up to its successor, the key followed by a zero byte. Permissions
//! for adjacent ranges thus combine (AU-5).

#[cfg(test)]
mod tests;

use alloc::vec::Vec;

use crate::api::KeyRange;

/// The exclusive end of an interval, or `None` if it is unbounded.
type End = Option<Vec<u8>>;

/// A set of keys.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct KeySet {
    /// The first key and the end of each interval, in order.
    intervals: Vec<(Vec<u8>, End)>,
}

impl KeySet {
    /// Creates the union of `ranges`.
    pub(crate) fn new<'a>(ranges: impl Iterator<Item = KeyRange<'a>>) -> Self {
        let mut all: Vec<(Vec<u8>, End)> =
            ranges.filter(|range| !range.is_empty()).map(interval).collect();
        all.sort();
        let mut intervals: Vec<(Vec<u8>, End)> = Vec::with_capacity(all.len());
        for (first, end) in all {
            match intervals.last_mut() {
                Some((_, last)) if reaches(last, &first) => *last = later(last.take(), end),
                _ => intervals.push((first, end)),
            }
        }
        Self { intervals }
    }

    /// Whether the set contains every key of `range`. For an empty range, it must contain the start
    /// key.
    pub(crate) fn covers(&self, range: KeyRange<'_>) -> bool {
        let range = match range {
            KeyRange::Span(first, _) if range.is_empty() => KeyRange::One(first),
            KeyRange::One(_) | KeyRange::Span(..) | KeyRange::From(_) => range,
        };
        let (first, end) = match range {
            KeyRange::One(key) | KeyRange::From(key) => (key, None),
            KeyRange::Span(first, end) => (first, Some(end)),
        };
        match (range, self.end_around(first)) {
            (_, None) | (KeyRange::From(_), Some(Some(_))) => false,
            (_, Some(None)) | (KeyRange::One(_), Some(Some(_))) => true,
            (KeyRange::Span(..), Some(Some(last))) => end.is_some_and(|end| end <= last.as_slice()),
        }
    }

    /// Whether the set contains all keys of a sorted collection. `first_from` returns its first key
    /// at or after the argument, and is called once per interval rather than once per key.
    pub(crate) fn covers_all<'a>(
        &self,
        mut first_from: impl FnMut(&[u8]) -> Option<&'a [u8]>,
    ) -> bool {
        let mut from: &[u8] = &[];
        while let Some(key) = first_from(from) {
            match self.end_around(key) {
                Some(Some(end)) => from = end,
                Some(None) => return true,
                None => return false,
            }
        }
        true
    }

    /// Returns the end of the interval that contains `key`, if any.
    fn end_around(&self, key: &[u8]) -> Option<&End> {
        let next = self.intervals.partition_point(|(first, _)| first.as_slice() <= key);
        let (_, end) = &self.intervals[next.checked_sub(1)?];
        end.as_deref().is_none_or(|end| key < end).then_some(end)
    }
}

fn interval(range: KeyRange<'_>) -> (Vec<u8>, End) {
    match range {
        KeyRange::One(key) => (key.to_vec(), Some([key, &[0]].concat())),
        KeyRange::Span(first, end) => (first.to_vec(), Some(end.to_vec())),
        KeyRange::From(first) => (first.to_vec(), None),
    }
}

/// Whether no key is between this end and `first`.
fn reaches(end: &End, first: &[u8]) -> bool {
    end.as_deref().is_none_or(|end| first <= end)
}

fn later(one: End, other: End) -> End {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.max(other)),
        (None, _) | (_, None) => None,
    }
}
