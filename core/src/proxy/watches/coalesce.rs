//! Upstream watchers, and how watches are coalesced onto them.
//!
//! ```text
//!   keys a..c, with prev_kv
//!     watcher 3   next 51     synced: has no undelivered events     <-- all watches move here
//!     watcher 8   next 1001   synced, just created for a new watch  --> moves immediately
//!     watcher 9   next 20     catching up on history                --> moves at 51
//! ```
//! The synced watcher with the lowest `next` takes over each watch once the watch has received all
//! its events before `next`. Events that a moved watch has already received are filtered out.
//!
//! If no event shows that a watcher has caught up, a progress notification marks it as synced. That
//! mark is used only to choose the main watcher, because etcd before 3.5.8 sends the notification
//! too early.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Watches;
use crate::api::etcdserverpb::WatchCreateRequest;
use crate::watch::{StreamId, WatchId};

/// Identifies a watch by its stream and client-side ID.
pub(crate) type WatchKey = (StreamId, WatchId);

/// The range and options of a watch. Only watches with equal specs share a watcher.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct WatchSpec {
    key: Bytes,
    range_end: Bytes,
    filters: Vec<i32>,
    prev_kv: bool,
}

/// A watcher at the member.
#[derive(Debug)]
pub(crate) struct UpstreamWatcher {
    /// What it delivers.
    pub spec: WatchSpec,
    /// The next revision that it may deliver, or `None` until the member has chosen it. A negative
    /// value comes from the client, and the member will reject it.
    pub next: Option<i64>,
    /// Whether the member has confirmed its creation.
    pub is_created: bool,
    /// Whether it has caught up. This may become true too early.
    pub is_synced: bool,
    /// Whether it starts before the first revision that any of its watches needs.
    pub is_early: bool,
    /// The member's revision at creation. The watcher is synced once it has delivered this.
    pub sync_revision: i64,
    /// The client whose create request awaits this watcher.
    pub creator: Option<StreamId>,
    /// The watches that receive its events.
    pub watches: BTreeSet<WatchKey>,
}

/// The watchers that have the same spec.
#[derive(Debug, Default)]
pub(crate) struct WatcherGroup {
    /// All watchers in the group, including `main`.
    pub all: BTreeSet<WatchId>,
    /// The only synced watcher, which takes over the others' watches.
    main: Option<WatchId>,
}

impl WatcherGroup {
    /// Whether the main watcher is the only one.
    fn is_settled(&self) -> bool {
        self.main.is_some() && self.all.len() == 1
    }
}

impl WatchSpec {
    /// Copies the spec from a request, so that it does not pin the receive buffer.
    pub(crate) fn of(create: &WatchCreateRequest) -> Self {
        let mut filters = create.filters.clone();
        filters.sort_unstable();
        filters.dedup();
        Self {
            key: Bytes::copy_from_slice(&create.key),
            range_end: Bytes::copy_from_slice(&create.range_end),
            filters,
            prev_kv: create.prev_kv,
        }
    }
}

impl UpstreamWatcher {
    /// Creates a watcher that starts at revision `start`, or at the next one if that is 0.
    pub(crate) fn new(spec: WatchSpec, start: i64) -> Self {
        let next = Some(start).filter(|start| *start != 0);
        let (is_created, is_synced, creator) = (false, false, None);
        let watches = BTreeSet::new();
        Self {
            spec,
            next,
            is_created,
            is_synced,
            is_early: false,
            sync_revision: 0,
            creator,
            watches,
        }
    }

    /// Builds the upstream create request.
    pub(crate) fn request(&self, id: WatchId) -> WatchCreateRequest {
        WatchCreateRequest {
            key: self.spec.key.clone(),
            range_end: self.spec.range_end.clone(),
            start_revision: self.next.unwrap_or(0),
            // Progress notifications advance `next`, so that an idle watcher's position is not
            // compacted.
            progress_notify: true,
            filters: self.spec.filters.clone(),
            prev_kv: self.spec.prev_kv,
            watch_id: id.0,
            fragment: false,
        }
    }

    /// Records that everything before `next` was delivered.
    pub(crate) fn advance(&mut self, next: i64) {
        self.next = self.next.max(Some(next));
        self.is_synced |= self.is_created && next > self.sync_revision;
    }
}

impl Watches {
    pub(super) fn add_watcher(&mut self, watcher: UpstreamWatcher) -> WatchId {
        self.last_id += 1;
        let id = WatchId(self.last_id);
        self.watchers.insert(id, watcher);
        self.create_upstream(id);
        id
    }

    /// Forgets a watcher. Responses for it may still arrive.
    pub(super) fn remove_watcher(&mut self, id: WatchId) -> Option<UpstreamWatcher> {
        let watcher = self.watchers.remove(&id)?;
        if let Some(group) = self.groups.get_mut(&watcher.spec) {
            group.all.remove(&id);
            group.main.take_if(|main| *main == id);
            if group.all.is_empty() {
                self.groups.remove(&watcher.spec);
            }
        }
        Some(watcher)
    }

    pub(super) fn cancel_watcher(&mut self, id: WatchId) {
        if self.remove_watcher(id).is_some() {
            self.cancel_upstream(id);
        }
    }

    /// Detaches a watch from its watcher, and cancels the watcher if it has no others.
    pub(super) fn detach(&mut self, watcher: Option<WatchId>, watch: WatchKey) {
        let Some(id) = watcher else { return };
        let watcher = self.watchers.get_mut(&id).expect("a watch has its watcher");
        assert!(watcher.watches.remove(&watch), "a watcher has its watches");
        if watcher.watches.is_empty() {
            self.cancel_watcher(id);
        }
    }

    /// Gives a detached watch its own watcher, starting at the revision that it needs.
    pub(super) fn resume(&mut self, (stream, watch_id): WatchKey) {
        let watch = self.clients.get(&stream).and_then(|client| client.watches.get(&watch_id));
        let watch = watch.expect("it was not canceled");
        let mut watcher = UpstreamWatcher::new(watch.spec.clone(), watch.from);
        watcher.watches.insert((stream, watch_id));
        let id = self.add_watcher(watcher);
        self.watch_mut((stream, watch_id)).watcher = Some(id);
    }

    /// Replaces a watcher with a future start revision by one that starts at `revision`. Otherwise
    /// the member would ignore all clients' progress requests on the stream until then (WA-16).
    pub(super) fn begin_earlier(&mut self, id: WatchId, revision: i64) {
        let Some(UpstreamWatcher { spec, next, watches, .. }) = self.remove_watcher(id) else {
            return;
        };
        self.cancel_upstream(id);
        let watcher = UpstreamWatcher {
            watches: watches.clone(),
            is_early: true,
            ..UpstreamWatcher::new(spec, revision)
        };
        let earlier = self.add_watcher(watcher);
        for key in watches {
            let watch = self.watch_mut(key);
            (watch.from, watch.watcher) = (watch.from.max(next.unwrap_or(0)), Some(earlier));
        }
    }

    /// Moves the watches of a watcher that has advanced to its group's main watcher, or makes it
    /// the main one.
    pub(super) fn coalesce(&mut self, id: WatchId) {
        let Some(watcher) = self.watchers.get(&id).filter(|watcher| watcher.is_created) else {
            return;
        };
        let group = self.groups.get_mut(&watcher.spec).expect("a created watcher has a group");
        if group.is_settled() {
            return;
        }
        let spec = watcher.spec.clone();
        if watcher.is_synced
            && group.main.is_none_or(|main| watcher.next < self.watchers[&main].next)
        {
            group.main = Some(id);
            let others: Vec<WatchId> = group.all.iter().copied().filter(|it| *it != id).collect();
            others.into_iter().for_each(|other| self.move_watches(other, id));
        } else if let Some(main) = group.main.filter(|main| *main != id) {
            self.move_watches(id, main);
        }
        if self.groups[&spec].all.len() > 1 {
            // Another watcher may have caught up without an event.
            self.probe_progress();
        }
    }

    /// Coalesces all watchers once they are synced. The lowest `next` goes first, so that no watch
    /// moves twice.
    pub(super) fn coalesce_all(&mut self) {
        let all = self.groups.values().filter(|it| !it.is_settled()).flat_map(|group| &group.all);
        let mut all: Vec<_> = all.map(|id| (self.watchers[id].next, *id)).collect();
        all.sort_unstable();
        all.into_iter().for_each(|(_, id)| self.coalesce(id));
    }

    /// Moves the watches of `from` that need nothing before the next revision of `to`.
    fn move_watches(&mut self, from: WatchId, to: WatchId) {
        let watcher = &self.watchers[&from];
        let [delivered, next] =
            [watcher, &self.watchers[&to]].map(|it| it.next.expect("it was created"));
        let watches: Vec<WatchKey> = watcher.watches.iter().copied().collect();
        for key in watches {
            let watch = self.watch_mut(key);
            let needs = watch.from.max(delivered);
            if needs < next {
                continue;
            }
            (watch.from, watch.watcher) = (needs, Some(to));
            self.watchers.get_mut(&to).expect("the target exists").watches.insert(key);
            self.detach(Some(from), key);
        }
    }

    pub(super) fn watch_mut(&mut self, (stream, watch_id): WatchKey) -> &mut super::client::Watch {
        let client = self.clients.get_mut(&stream).expect("a watch has its client");
        client.watches.get_mut(&watch_id).expect("a watcher knows only watches that are there")
    }
}
