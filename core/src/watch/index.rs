//! Finds the watchers of a key.
//!
//! ```text
//!   key "a" changes --> exact:     "a" -----------> interest 3: watchers 1, 4, 9 ...
//!                   \-> intervals: those containing "a" -> interest 7: watchers 2, 8
//! ```
//! All watchers of the same keys or range are one *interest*: a thousand of them cost one look-up,
//! and share the encoded events. Finding the interests of a key costs O(log n) for each of them.
//!
//! Invariants:
//! - X1. Every interest has a watcher. No two have the same keys.
//!
//! Not here: the encoded events (`events.rs`).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::WatcherId;
use super::intervals::Intervals;
use super::request::Keys;

/// The watchers of the same keys in one index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct InterestId(pub u64);

/// Watchers by their keys.
#[derive(Debug, Default)]
pub struct Index {
    exact: BTreeMap<Arc<[u8]>, InterestId>,
    intervals: Intervals,
    interests: BTreeMap<InterestId, Interest>,
    last: u64,
    watchers: usize,
}

#[derive(Debug)]
struct Interest {
    keys: Keys,
    members: BTreeSet<WatcherId>,
}

/// An interest in some keys of a list.
pub struct Hit {
    /// The places of these keys in the list, rising.
    pub places: Vec<usize>,
    /// Its watchers, in the order of their creation.
    pub members: Vec<WatcherId>,
}

impl Index {
    /// Adds a watcher.
    pub fn insert(&mut self, keys: &Keys, watcher: WatcherId) -> InterestId {
        let known = match keys {
            Keys::One(key) => self.exact.get(key).copied(),
            Keys::Interval(interval) => self.intervals.get(interval),
        };
        let id = known.unwrap_or_else(|| self.add_interest(keys));
        let interest = self.interests.get_mut(&id).expect("X1: the interest is known");
        let fresh = interest.members.insert(watcher);
        assert!(fresh, "X1: {watcher:?} is there already");
        self.watchers += 1;
        id
    }

    /// Removes a watcher. Returns whether it was there.
    pub fn remove(&mut self, id: InterestId, watcher: WatcherId) -> bool {
        let interest = self.interests.get_mut(&id).expect("X1: the interest is known");
        let there = interest.members.remove(&watcher);
        self.watchers -= usize::from(there);
        if !interest.members.is_empty() {
            return there;
        }
        match &interest.keys {
            Keys::One(key) => drop(self.exact.remove(key)),
            Keys::Interval(interval) => self.intervals.remove(interval),
        }
        self.interests.remove(&id);
        assert!(self.interests.len() <= self.watchers, "X1: an interest without a watcher");
        there
    }

    /// How many watchers there are.
    pub fn len(&self) -> usize {
        self.watchers
    }

    /// All watchers.
    pub fn all(&self) -> impl Iterator<Item = WatcherId> {
        self.interests.values().flat_map(|interest| &interest.members).copied()
    }

    /// Whether somebody watches a key.
    pub fn has(&self, key: &[u8]) -> bool {
        self.exact.contains_key(key) || self.intervals.has(key)
    }

    /// The interests that have some of these keys.
    pub fn hits<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) -> Vec<Hit> {
        if self.interests.is_empty() {
            return Vec::new();
        }
        let mut hits: BTreeMap<InterestId, Vec<usize>> = BTreeMap::new();
        for (place, key) in keys.enumerate() {
            let mut hit = |id: InterestId| hits.entry(id).or_default().push(place);
            self.exact.get(key).into_iter().for_each(|id| hit(*id));
            self.intervals.containing(key, &mut hit);
        }
        let members = |id| self.interests[&id].members.iter().copied().collect();
        hits.into_iter().map(|(id, places)| Hit { places, members: members(id) }).collect()
    }

    fn add_interest(&mut self, keys: &Keys) -> InterestId {
        self.last += 1;
        let id = InterestId(self.last);
        match keys {
            Keys::One(key) => drop(self.exact.insert(Arc::clone(key), id)),
            Keys::Interval(interval) => self.intervals.insert(interval.clone(), id),
        }
        self.interests.insert(id, Interest { keys: keys.clone(), members: BTreeSet::new() });
        id
    }
}
