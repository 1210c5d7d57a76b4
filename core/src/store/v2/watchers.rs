//! Finds the v2 watchers that an event concerns, without visiting the others.
//!
//! A watcher reads its events from the history. Between them, it sleeps. The history may drop any
//! number of unrelated events meanwhile, so a wakeup has the index at which the watcher resumes.

use alloc::collections::BTreeMap;
use alloc::string::String;
use core::ops::Bound::{Included, Unbounded};

use super::history::{index, matches_watch};
use super::tree::prefix;
use crate::api::wire::V2Event;
use crate::store::Store;

/// Identifies a registered watcher.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct V2WatcherId {
    path: String,
    is_recursive: bool,
    number: u64,
}

/// The v2 watchers of one member. `T` lets the driver wake one.
#[derive(Debug)]
pub struct V2Watchers<T> {
    /// By path and number. The second map has the recursive watchers.
    watchers: [BTreeMap<String, BTreeMap<u64, T>>; 2],
    registered: u64,
    /// The index of the last event for which watchers were woken.
    announced: u64,
}

impl<T> Default for V2Watchers<T> {
    fn default() -> Self {
        Self { watchers: Default::default(), registered: 0, announced: 0 }
    }
}

impl<T> V2Watchers<T> {
    /// Registers a watcher. It must read the history afterward, so that it misses no event.
    pub fn add(&mut self, path: &str, is_recursive: bool, waker: T) -> V2WatcherId {
        self.registered += 1;
        let at_path = self.watchers[usize::from(is_recursive)].entry(path.into()).or_default();
        at_path.insert(self.registered, waker);
        V2WatcherId { path: path.into(), is_recursive, number: self.registered }
    }

    /// Removes a watcher.
    pub fn remove(&mut self, id: &V2WatcherId) {
        let watchers = &mut self.watchers[usize::from(id.is_recursive)];
        let at_path = watchers.get_mut(&id.path).expect("the watcher is registered");
        at_path.remove(&id.number);
        if at_path.is_empty() {
            watchers.remove(&id.path);
        }
    }

    /// Returns all watchers.
    pub fn wakers(&self) -> impl Iterator<Item = &T> {
        self.watchers.iter().flat_map(BTreeMap::values).flat_map(BTreeMap::values)
    }

    /// Wakes the watchers of each new event, in order. Since its previous wakeup, no event before
    /// the given index has concerned a watcher.
    pub fn announce(&mut self, store: &Store, mut wake: impl FnMut(&T, u64)) {
        let first = self.announced + 1;
        self.announced = store.v2_index();
        let Ok(events) = store.v2.history.since(first) else {
            // Events are missing, as after a snapshot, and may have concerned any watcher.
            return self.wakers().for_each(|waker| wake(waker, first));
        };
        for event in events {
            for is_recursive in [false, true] {
                self.for_each_watcher(event, is_recursive, |waker| wake(waker, index(event)));
            }
        }
    }

    /// Looks at the event's path, at its ancestors, and, for a directory, at its descendants.
    fn for_each_watcher(&self, event: &V2Event, is_recursive: bool, mut visit: impl FnMut(&T)) {
        let watchers = &self.watchers[usize::from(is_recursive)];
        let Some(node) = &event.node else { return };
        let mut visit_if_matching = |(path, at_path): (&String, &BTreeMap<u64, T>)| {
            if matches_watch(event, path, &prefix(path), is_recursive) {
                at_path.values().for_each(&mut visit);
            }
        };
        let ancestors = node.path.match_indices('/').map(|(slash, _)| &node.path[..slash.max(1)]);
        let paths = ancestors.chain([node.path.as_str()]);
        paths.filter_map(|path| watchers.get_key_value(path)).for_each(&mut visit_if_matching);
        if node.dir {
            let dir = prefix(&node.path);
            let later = watchers.range::<str, _>((Included(dir.as_str()), Unbounded));
            later.take_while(|(path, _)| path.starts_with(&dir)).for_each(visit_if_matching);
        }
    }
}
