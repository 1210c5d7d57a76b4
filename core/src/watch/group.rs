//! Assigns each watcher to a group.
//!
//! ```text
//!   next revision       <= published              = published + 1      > published + 1
//!   group               unsynced or swept, or     synced               future
//!                       lagging if its stream is full
//! ```
//!
//! Unless a watcher has joined a sweep, its next revision and its stream determine its group. All
//! transitions go through this file, which keeps the hub's sets and indexes consistent with the
//! streams' counters.

use super::index::InterestId;
use super::request::{CreateRequest, Filter, Keys};
use super::{Hub, StreamId, WatchId, WatcherId};

/// One watcher.
#[derive(Debug)]
pub(crate) struct Watcher {
    pub stream: StreamId,
    /// The client-visible ID, unique within the stream.
    pub watch_id: WatchId,
    pub keys: Keys,
    pub filter: Filter,
    /// The requested start revision, if there was one.
    start: Option<i64>,
    /// Whether large responses are fragmented.
    pub fragment: bool,
    /// Whether the client requested periodic progress notifications.
    pub progress: bool,
    /// Whether events were sent since the last notification round.
    pub had_events: bool,
    /// `None` only during a transition.
    group: Option<Group>,
}

/// The group of a watcher, with the next revision that it needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Group {
    /// Gets each batch as it is published.
    Synced(InterestId),
    /// Waits until its first revision is published.
    Future(i64),
    /// Waits for its turn to catch up from the history.
    Unsynced(i64),
    /// Receives each chunk of history that the sweep reads.
    Swept(InterestId),
    /// Waits for its client to drain the stream.
    Lagging(i64),
}

/// A watcher, as a debugging tool shows it.
#[derive(Clone, Copy, Debug)]
pub struct WatcherView<'a> {
    /// Its stream.
    pub stream: StreamId,
    /// The ID that its client knows.
    pub id: WatchId,
    /// The watched keys.
    pub keys: &'a Keys,
    /// The name of its group, such as `synced`.
    pub group: &'static str,
    /// The next revision that it needs.
    pub next_revision: i64,
}

impl Watcher {
    /// Creates a watcher that is not in a group yet.
    pub(crate) fn new(stream: StreamId, watch_id: WatchId, request: CreateRequest) -> Self {
        let CreateRequest { keys, filter, start, fragment, progress, .. } = request;
        Self {
            stream,
            watch_id,
            keys,
            filter,
            start,
            fragment,
            progress,
            had_events: false,
            group: None,
        }
    }

    /// Whether the start revision is published. Until then, a progress notification would report a
    /// revision that the client did not request (WA-15, WA-16).
    pub(crate) fn has_started(&self, published: i64) -> bool {
        self.start.is_none_or(|start| start <= published)
    }

    pub(crate) fn group(&self) -> Group {
        self.group.expect("a watcher is in a group")
    }
}

impl Hub {
    /// Returns all watchers, oldest first.
    pub fn watchers(&self) -> impl Iterator<Item = WatcherView<'_>> {
        self.watchers.values().map(|watcher| {
            let (group, next_revision) = match watcher.group() {
                Group::Synced(_) => ("synced", self.published + 1),
                Group::Future(next) => ("waiting for its start revision", next),
                Group::Unsynced(next) => ("unsynced", next),
                Group::Swept(_) => {
                    ("catching up", self.front().expect("a sweep with a watcher has a front"))
                }
                Group::Lagging(next) => ("lagging", next),
            };
            let Watcher { stream, watch_id, keys, .. } = watcher;
            WatcherView { stream: *stream, id: *watch_id, keys, group, next_revision }
        })
    }

    /// Adds a new watcher that gets all events from revision `next` on.
    pub(super) fn add_watcher(&mut self, id: WatcherId, watcher: Watcher, next: i64) {
        let stream = self.streams.get_mut(&watcher.stream).expect("a watcher's stream is open");
        stream.watchers.insert(watcher.watch_id, id);
        stream.latest_start = stream.latest_start.max(watcher.start);
        self.watchers.insert(id, watcher);
        self.join(id, next);
    }

    /// Moves a watcher to the group for the next revision `next`.
    pub(super) fn regroup(&mut self, id: WatcherId, next: i64) {
        self.leave(id);
        self.join(id, next);
    }

    /// Adds a watcher to the sweep. Its next revision must be the front.
    pub(super) fn join_sweep(&mut self, id: WatcherId) {
        self.leave(id);
        let watcher = &self.watchers[&id];
        let interest = self.swept.insert(&watcher.keys, id);
        if watcher.filter.previous {
            self.swept_with_previous.insert(&watcher.keys, id);
        }
        self.enter(id, Group::Swept(interest));
    }

    /// Removes a watcher that the caller has already removed from its stream.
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

    /// Records the new group in the watcher and its stream.
    fn enter(&mut self, id: WatcherId, group: Group) {
        let watcher = self.watchers.get_mut(&id).expect("the watcher exists");
        let before = watcher.group.replace(group);
        assert!(before.is_none(), "{id:?} is in {before:?} already");
        let stream = self.streams.get_mut(&watcher.stream).expect("a watcher's stream is open");
        stream.behind += usize::from(!matches!(group, Group::Synced(_)));
        if let Group::Lagging(next) = group {
            stream.lagging.insert((next, id));
        }
    }

    fn leave(&mut self, id: WatcherId) {
        let watcher = self.watchers.get_mut(&id).expect("the watcher exists");
        let group = watcher.group.take().expect("a watcher is in a group");
        let stream = self.streams.get_mut(&watcher.stream).expect("a watcher's stream is open");
        let removed = match group {
            Group::Synced(interest) => self.synced.remove(interest, id),
            Group::Swept(interest) => {
                if let Some(interest) = self.swept_with_previous.interest(&watcher.keys) {
                    self.swept_with_previous.remove(interest, id);
                }
                self.swept.remove(interest, id)
            }
            Group::Future(next) => self.future.remove(&(next, id)),
            Group::Unsynced(next) => self.unsynced.remove(&(next, id)),
            Group::Lagging(next) => {
                self.lagging.remove(&(next, id)) && stream.lagging.remove(&(next, id))
            }
        };
        assert!(removed, "{id:?} is not in {group:?}");
        stream.behind -= usize::from(!matches!(group, Group::Synced(_)));
    }

    pub(super) fn audit_streams(&self) {
        for (id, stream) in &self.streams {
            let groups = stream.watchers.values().map(|watcher| self.watchers[watcher].group());
            let behind = groups.clone().filter(|group| !matches!(group, Group::Synced(_)));
            assert_eq!(stream.behind, behind.count(), "the watchers of {id} that are not synced");
            let lagging = groups.filter(|group| matches!(group, Group::Lagging(_)));
            assert_eq!(stream.lagging.len(), lagging.count(), "the lagging watchers of {id}");
            assert_eq!(stream.is_resuming, self.resuming.contains(id), "whether {id} resumes");
            let will_resume = stream.is_resuming || stream.queued() > 0;
            assert!(stream.lagging.is_empty() || will_resume, "the watchers of {id} never resume");
            if let Some(due) = stream.progress_due {
                assert!(self.progress_rounds.contains(&(due, *id)), "{id} has no progress round");
            }
        }
        let listed: usize = self.streams.values().map(|stream| stream.watchers.len()).sum();
        assert_eq!(listed, self.watchers.len(), "each watcher belongs to one stream");
    }
}
