//! Finds the watchers of a key.
//!
//! ```text
//!   key "a" changes --> exact:     "a" -----------> interest 3: watchers 1, 4, 9 ...
//!                   \-> intervals: those containing "a" -> interest 7: watchers 2, 8
//! ```
//!
//! All watchers of the same key or range form one *interest*, and share one lookup and the encoded
//! events. A lookup costs O(log n) per matching interest.
//!
//! Every interest has a watcher, and no two interests have the same keys.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::WatcherId;
use super::intervals::Intervals;
use super::request::Keys;

/// Identifies an interest within one index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct InterestId(pub u64);

/// Watchers by their keys.
#[derive(Debug, Default)]
pub(crate) struct Index {
    exact: BTreeMap<Arc<[u8]>, InterestId>,
    intervals: Intervals,
    interests: BTreeMap<InterestId, Interest>,
    last_id: u64,
    watchers: usize,
}

#[derive(Debug)]
struct Interest {
    keys: Keys,
    members: BTreeSet<WatcherId>,
}

/// An interest that matches some keys of a batch.
pub(crate) struct Hit {
    /// The positions of the matching keys, in ascending order.
    pub positions: Vec<usize>,
    /// The interest's watchers, oldest first.
    pub members: Vec<WatcherId>,
}

impl Index {
    pub(crate) fn insert(&mut self, keys: &Keys, watcher: WatcherId) -> InterestId {
        let id = self.interest(keys).unwrap_or_else(|| self.add_interest(keys));
        let interest = self.interests.get_mut(&id).expect("the interest is known");
        let fresh = interest.members.insert(watcher);
        assert!(fresh, "{watcher:?} is already indexed");
        self.watchers += 1;
        id
    }

    pub(crate) fn interest(&self, keys: &Keys) -> Option<InterestId> {
        match keys {
            Keys::One(key) => self.exact.get(key).copied(),
            Keys::Interval(interval) => self.intervals.get(interval),
        }
    }

    /// Removes a watcher. Returns whether it was there.
    pub(crate) fn remove(&mut self, id: InterestId, watcher: WatcherId) -> bool {
        let interest = self.interests.get_mut(&id).expect("the interest is known");
        let removed = interest.members.remove(&watcher);
        self.watchers -= usize::from(removed);
        if !interest.members.is_empty() {
            return removed;
        }
        match &interest.keys {
            Keys::One(key) => drop(self.exact.remove(key)),
            Keys::Interval(interval) => self.intervals.remove(interval),
        }
        self.interests.remove(&id);
        assert!(self.interests.len() <= self.watchers, "an interest without a watcher");
        removed
    }

    /// Returns the number of watchers.
    pub(crate) fn len(&self) -> usize {
        self.watchers
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = WatcherId> {
        self.interests.values().flat_map(|interest| &interest.members).copied()
    }

    /// Whether any watcher covers `key`.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.exact.contains_key(key) || self.intervals.covers(key)
    }

    /// Returns the interests that match any of `keys`.
    pub(crate) fn hits<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) -> Vec<Hit> {
        if self.interests.is_empty() {
            return Vec::new();
        }
        let mut hits: BTreeMap<InterestId, Vec<usize>> = BTreeMap::new();
        for (position, key) in keys.enumerate() {
            let mut hit = |id: InterestId| hits.entry(id).or_default().push(position);
            self.exact.get(key).into_iter().for_each(|id| hit(*id));
            self.intervals.containing(key, &mut hit);
        }
        let members = |id| self.interests[&id].members.iter().copied().collect();
        hits.into_iter().map(|(id, positions)| Hit { positions, members: members(id) }).collect()
    }

    fn add_interest(&mut self, keys: &Keys) -> InterestId {
        self.last_id += 1;
        let id = InterestId(self.last_id);
        match keys {
            Keys::One(key) => drop(self.exact.insert(Arc::clone(key), id)),
            Keys::Interval(interval) => self.intervals.insert(interval.clone(), id),
        }
        self.interests.insert(id, Interest { keys: keys.clone(), members: BTreeSet::new() });
        id
    }

    pub(super) fn audit(&self) {
        for (id, interest) in &self.interests {
            assert_eq!(self.interest(&interest.keys), Some(*id), "the interest of some keys");
            assert!(!interest.members.is_empty(), "{id:?} has no watcher");
        }
        assert_eq!(self.watchers, self.all().count(), "the number of indexed watchers");
        let indexed = self.exact.len() + self.intervals.audit();
        assert_eq!(indexed, self.interests.len(), "the number of indexed interests");
    }
}
