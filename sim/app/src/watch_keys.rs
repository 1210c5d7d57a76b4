//! The keys of a read or a watch, and the watches of a stream.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::WatchResponse;

/// A report shows this many bytes of a key.
const SHOWN_BYTES: usize = 100;

/// The keys from `start` up to, but not including, `end`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Keys {
    start: Bytes,
    /// `None` for all keys from `start` on.
    end: Option<Bytes>,
}

impl Keys {
    /// Copies the `key` and `range_end` of a request.
    pub(crate) fn new(key: &[u8], range_end: &[u8]) -> Self {
        let end = match range_end {
            [] => Some([key, &[0]].concat().into()),
            [0] => None,
            end => Some(Bytes::copy_from_slice(end)),
        };
        Self { start: Bytes::copy_from_slice(key), end }
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && self.end.as_deref().is_none_or(|end| key < end)
    }

    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let first = (&self.start).max(&other.start);
        self.contains(first) && other.contains(first)
    }
}

impl fmt::Display for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |key: &[u8]| key[..key.len().min(SHOWN_BYTES)].escape_ascii().to_string();
        let start = shown(&self.start);
        match self.end.as_deref() {
            None => write!(f, "the keys from \"{start}\""),
            Some([key @ .., 0]) if *key == *self.start => write!(f, "\"{start}\""),
            Some(end) => write!(f, "the keys from \"{start}\" to \"{}\"", shown(end)),
        }
    }
}

/// A value for each watch of a stream. Watches are created in the order of their requests.
pub(crate) struct StreamWatches<T> {
    requested: VecDeque<T>,
    by_id: BTreeMap<i64, T>,
}

impl<T> Default for StreamWatches<T> {
    fn default() -> Self {
        Self { requested: VecDeque::new(), by_id: BTreeMap::new() }
    }
}

impl<T> StreamWatches<T> {
    pub(crate) fn on_create(&mut self, watch: T) {
        self.requested.push_back(watch);
    }

    /// Returns the watch that this response cancels or rejects, if any.
    pub(crate) fn on_response(&mut self, response: &WatchResponse) -> Option<T> {
        match (response.created, response.canceled) {
            (true, true) => self.requested.pop_front(),
            (true, false) => {
                self.by_id.extend(self.requested.pop_front().map(|it| (response.watch_id, it)));
                None
            }
            (false, true) => self.by_id.remove(&response.watch_id),
            (false, false) => None,
        }
    }

    pub(crate) fn get_mut(&mut self, id: i64) -> Option<&mut T> {
        self.by_id.get_mut(&id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.by_id.values().chain(&self.requested)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_overlap_if_they_share_a_key() {
        let keys = |(key, end): (&str, &str)| Keys::new(key.as_bytes(), end.as_bytes());
        for (one, other, overlap) in [
            (("a", ""), ("a", ""), true),
            (("a", ""), ("ab", ""), false),
            (("a/", "a0"), ("a/x", ""), true),
            (("a/", "a0"), ("a0", "b"), false),
            (("\0", "\0"), ("z", ""), true),
            (("m", "\0"), ("a", "m"), false),
            (("c", "a"), ("\0", "\0"), false),
        ] {
            assert_eq!(keys(one).overlaps(&keys(other)), overlap, "{one:?} {other:?}");
            assert_eq!(keys(other).overlaps(&keys(one)), overlap, "{other:?} {one:?}");
        }
    }
}
