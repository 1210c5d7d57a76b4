//! The groups of watchers.
//!
//! ```text
//!   next revision       <= published              = published + 1      > published + 1
//!   group               unsynced or swept, or     synced               future
//!                       lagging if its stream is full
//! ```
//! The group of a watcher follows from its next revision and its stream, unless it goes along with a sweep. Every
//! change goes through this file, so the sets of the hub, the indexes and the counts of the streams always agree (T1).
//!
//! Not here: when the next revision of a watcher changes (`synced.rs`, `catchup.rs`).

use super::index::InterestId;
use super::request::{CreateRequest, Filter, Keys};
use super::{Hub, StreamId, WatchId, WatcherId};

/// One watcher.
#[derive(Debug)]
pub struct Watcher {
    /// Its stream.
    pub stream: StreamId,
    /// Its id there.
    pub name: WatchId,
    /// What it watches.
    pub keys: Keys,
    /// Which changes it gets.
    pub filter: Filter,
    /// The requested start revision, if there was one.
    start: Option<i64>,
    /// Whether it wants long messages in fragments.
    pub fragment: bool,
    /// Whether it wants progress messages.
    pub progress: bool,
    /// Whether it got events since the last round of them.
    pub had_events: bool,
    /// Its group; none only during a change.
    group: Option<Group>,
}

/// The group of a watcher, with the next revision that it needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Group {
    /// Gets each batch as it is published.
    Synced(InterestId),
    /// Waits until its first revision is published.
    Future(i64),
    /// Waits for its turn to catch up from the history.
    Unsynced(i64),
    /// Gets each piece of the history as the sweep reads it.
    Swept(InterestId),
    /// Waits until its client has read.
    Lagging(i64),
}

impl Watcher {
    /// A watcher that is in no group yet.
    pub fn new(stream: StreamId, name: WatchId, request: CreateRequest) -> Self {
        let CreateRequest { keys, filter, start, fragment, progress, .. } = request;
        Self {
            stream,
            name,
            keys,
            filter,
            start,
            fragment,
            progress,
            had_events: false,
            group: None,
        }
    }

    /// Whether its start revision is published. Before that, it gets no progress messages: they
    /// would be about revisions that it did not ask for (WA-15, WA-16).
    pub fn has_begun(&self, published: i64) -> bool {
        self.start.is_none_or(|start| start <= published)
    }

    /// Its group.
    pub fn group(&self) -> Group {
        self.group.expect("T1: a watcher is in a group")
    }
}

impl Hub {
    /// Adds a new watcher that gets all events from revision `next` on.
    pub(super) fn add_watcher(&mut self, id: WatcherId, watcher: Watcher, next: i64) {
        let stream = self.streams.get_mut(&watcher.stream).expect("a watcher's stream is open");
        stream.watchers.insert(watcher.name, id);
        stream.latest_start = stream.latest_start.max(watcher.start);
        self.watchers.insert(id, watcher);
        self.join(id, next);
    }

    /// Moves a watcher to the group for the next revision `next`.
    pub(super) fn regroup(&mut self, id: WatcherId, next: i64) {
        self.leave(id);
        self.join(id, next);
    }

    /// Lets a watcher go along with the sweep, whose front is its next revision.
    pub(super) fn sweep_along(&mut self, id: WatcherId) {
        self.leave(id);
        let watcher = &self.watchers[&id];
        let interest = self.swept.insert(&watcher.keys, id);
        self.swept_with_previous += usize::from(watcher.filter.previous);
        self.enter(id, Group::Swept(interest));
    }

    /// Removes a watcher. Its stream does not have it any more.
    pub(super) fn remove_watcher(&mut self, id: WatcherId) {
        self.leave(id);
        self.watchers.remove(&id);
    }

    fn join(&mut self, id: WatcherId, next: i64) {
        let watcher = &self.watchers[&id];
        let group = if next == self.published + 1 {
            Group::Synced(self.synced.insert(&watcher.keys, id))
        } else if next > self.published {
            self.future.insert((next, id));
            Group::Future(next)
        } else if self.streams[&watcher.stream].is_full(self.queue_limit()) {
            self.lagging.insert((next, id));
            Group::Lagging(next)
        } else {
            self.unsynced.insert((next, id));
            Group::Unsynced(next)
        };
        self.enter(id, group);
    }

    /// Tells a watcher and its stream of the group that has taken it.
    fn enter(&mut self, id: WatcherId, group: Group) {
        let watcher = self.watchers.get_mut(&id).expect("the watcher exists");
        let before = watcher.group.replace(group);
        assert!(before.is_none(), "T1: {id:?} is in {before:?} already");
        let stream = self.streams.get_mut(&watcher.stream).expect("a watcher's stream is open");
        stream.behind += usize::from(!matches!(group, Group::Synced(_)));
        if let Group::Lagging(next) = group {
            stream.lagging.insert((next, id));
        }
    }

    fn leave(&mut self, id: WatcherId) {
        let watcher = self.watchers.get_mut(&id).expect("the watcher exists");
        let group = watcher.group.take().expect("T1: a watcher is in a group");
        let stream = self.streams.get_mut(&watcher.stream).expect("a watcher's stream is open");
        let there = match group {
            Group::Synced(interest) => self.synced.remove(interest, id),
            Group::Swept(interest) => {
                self.swept_with_previous -= usize::from(watcher.filter.previous);
                self.swept.remove(interest, id)
            }
            Group::Future(next) => self.future.remove(&(next, id)),
            Group::Unsynced(next) => self.unsynced.remove(&(next, id)),
            Group::Lagging(next) => {
                self.lagging.remove(&(next, id)) && stream.lagging.remove(&(next, id))
            }
        };
        assert!(there, "T1: {id:?} is not in {group:?}");
        stream.behind -= usize::from(!matches!(group, Group::Synced(_)));
    }
}
