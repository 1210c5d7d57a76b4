//! Upstream watchers, and how watches are coalesced onto them.
//!
//! ```text
//!   keys a..c, with prev_kv
//!     watcher 3   next 51     synced: has no undelivered events     <-- all watches move here
//!     watcher 8   next 1001   synced, just created for a new watch  --> moves immediately
//!     watcher 9   next 20     catching up on history                --> moves at 51
//! ```
//! The synced watcher with the lowest `next` takes over each watch as soon as that needs nothing
//! before `next`. Events that a moved watch has already received are filtered out.
//!
//! A historical watcher can catch up without any event to show it, in which case a progress
//! notification does. It is trusted only for this choice, because etcd before 3.5.8 sends it too
//! early.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Watches;
use crate::api::etcdserverpb::WatchCreateRequest;
use crate::watch::{StreamId, WatchId};

/// Identifies a watch by its stream and client-side ID.
pub type WatchKey = (StreamId, WatchId);

/// The range and options of a watch. Only watches with equal specs share a watcher.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Wish {
    key: Bytes,
    range_end: Bytes,
    filters: Vec<i32>,
    previous: bool,
}

/// A watcher at the member.
#[derive(Debug)]
pub struct Share {
    /// What it delivers.
    pub wish: Wish,
    /// The next revision that it may deliver, or `None` until the member has chosen it. A negative
    /// value comes from the client, and the member will reject it.
    pub next: Option<i64>,
    /// Whether the member has confirmed its creation.
    pub is_answered: bool,
    /// Whether it has caught up. This may become true too early.
    pub is_synced: bool,
    /// Whether it starts before the first revision that any of its watches needs.
    pub is_early: bool,
    /// The member's revision at creation. The watcher is synced once it has delivered this.
    pub goal: i64,
    /// The client whose create request awaits this watcher.
    pub creator: Option<StreamId>,
    /// The watches that receive its events.
    pub watches: BTreeSet<WatchKey>,
}

/// The watchers that have the same spec.
#[derive(Debug, Default)]
pub struct Alike {
    /// All watchers in the group, including `main`.
    pub all: BTreeSet<WatchId>,
    /// The only synced watcher, which takes over the others' watches.
    main: Option<WatchId>,
}

impl Alike {
    /// Whether the main watcher is the only one.
    fn is_settled(&self) -> bool {
        self.main.is_some() && self.all.len() == 1
    }
}

impl Wish {
    /// Copies the spec from a request, so that it does not pin the receive buffer.
    pub fn of(create: &WatchCreateRequest) -> Self {
        let mut filters = create.filters.clone();
        filters.sort_unstable();
        filters.dedup();
        Self {
            key: Bytes::copy_from_slice(&create.key),
            range_end: Bytes::copy_from_slice(&create.range_end),
            filters,
            previous: create.prev_kv,
        }
    }
}

impl Share {
    /// Creates a watcher that starts at revision `start`, or at the next one if that is 0.
    pub fn new(wish: Wish, start: i64) -> Self {
        let next = Some(start).filter(|start| *start != 0);
        let (is_answered, is_synced, creator) = (false, false, None);
        let watches = BTreeSet::new();
        Self { wish, next, is_answered, is_synced, is_early: false, goal: 0, creator, watches }
    }

    /// Builds the upstream create request.
    pub fn request(&self, id: WatchId) -> WatchCreateRequest {
        WatchCreateRequest {
            key: self.wish.key.clone(),
            range_end: self.wish.range_end.clone(),
            start_revision: self.next.unwrap_or(0),
            // Progress notifications advance `next`, so that an idle watcher's position is not
            // compacted.
            progress_notify: true,
            filters: self.wish.filters.clone(),
            prev_kv: self.wish.previous,
            watch_id: id.0,
            fragment: false,
        }
    }

    /// Records that everything before `next` was delivered.
    pub fn advance(&mut self, next: i64) {
        self.next = self.next.max(Some(next));
        self.is_synced |= self.is_answered && next > self.goal;
    }
}

impl Watches {
    pub(super) fn add_share(&mut self, share: Share) -> WatchId {
        self.last += 1;
        let id = WatchId(self.last);
        self.shares.insert(id, share);
        self.ask(id);
        id
    }

    /// Forgets a watcher. Responses for it may still arrive.
    pub(super) fn remove_share(&mut self, id: WatchId) -> Option<Share> {
        let share = self.shares.remove(&id)?;
        if let Some(alike) = self.alike.get_mut(&share.wish) {
            alike.all.remove(&id);
            alike.main.take_if(|main| *main == id);
            if alike.all.is_empty() {
                self.alike.remove(&share.wish);
            }
        }
        Some(share)
    }

    pub(super) fn cancel_share(&mut self, id: WatchId) {
        if self.remove_share(id).is_some() {
            self.cancel_at_member(id);
        }
    }

    /// Detaches a watch from its watcher, and cancels the watcher if it has no others.
    pub(super) fn leave(&mut self, share: Option<WatchId>, watch: WatchKey) {
        let Some(id) = share else { return };
        let share = self.shares.get_mut(&id).expect("a watch has its watcher");
        assert!(share.watches.remove(&watch), "a watcher has its watches");
        if share.watches.is_empty() {
            self.cancel_share(id);
        }
    }

    /// Gives a detached watch its own watcher, starting at the revision that it needs.
    pub(super) fn resume(&mut self, (stream, name): WatchKey) {
        let watch = self.clients.get(&stream).and_then(|client| client.watches.get(&name));
        let watch = watch.expect("it was not canceled");
        let mut share = Share::new(watch.wish.clone(), watch.from);
        share.watches.insert((stream, name));
        let id = self.add_share(share);
        self.watch_mut((stream, name)).share = Some(id);
    }

    /// Replaces a watcher with a future start revision by one that starts at `revision`. Otherwise
    /// the member would ignore all clients' progress requests on the stream until then (WA-16).
    pub(super) fn begin_earlier(&mut self, id: WatchId, revision: i64) {
        let Some(Share { wish, next, watches, .. }) = self.remove_share(id) else { return };
        self.cancel_at_member(id);
        let share =
            Share { watches: watches.clone(), is_early: true, ..Share::new(wish, revision) };
        let earlier = self.add_share(share);
        for key in watches {
            let watch = self.watch_mut(key);
            (watch.from, watch.share) = (watch.from.max(next.unwrap_or(0)), Some(earlier));
        }
    }

    /// Moves the watches of a watcher that has advanced to its group's main watcher, or makes it
    /// the main one.
    pub(super) fn join(&mut self, id: WatchId) {
        let Some(share) = self.shares.get(&id).filter(|share| share.is_answered) else { return };
        let alike = self.alike.get_mut(&share.wish).expect("a created watcher has a group");
        if alike.is_settled() {
            return;
        }
        let wish = share.wish.clone();
        if share.is_synced && alike.main.is_none_or(|main| share.next < self.shares[&main].next) {
            alike.main = Some(id);
            let others: Vec<WatchId> = alike.all.iter().copied().filter(|it| *it != id).collect();
            others.into_iter().for_each(|other| self.move_watches(other, id));
        } else if let Some(main) = alike.main.filter(|main| *main != id) {
            self.move_watches(id, main);
        }
        if self.alike[&wish].all.len() > 1 {
            // Another watcher may have caught up without an event.
            self.ask_progress_once();
        }
    }

    /// Coalesces all watchers once they are synced. The lowest `next` goes first, so that no watch
    /// moves twice.
    pub(super) fn join_all(&mut self) {
        let all = self.alike.values().filter(|it| !it.is_settled()).flat_map(|alike| &alike.all);
        let mut all: Vec<_> = all.map(|id| (self.shares[id].next, *id)).collect();
        all.sort_unstable();
        all.into_iter().for_each(|(_, id)| self.join(id));
    }

    /// Moves the watches of `from` that need nothing before the next revision of `to`.
    fn move_watches(&mut self, from: WatchId, to: WatchId) {
        let share = &self.shares[&from];
        let [delivered, next] =
            [share, &self.shares[&to]].map(|it| it.next.expect("it was created"));
        let watches: Vec<WatchKey> = share.watches.iter().copied().collect();
        for key in watches {
            let watch = self.watch_mut(key);
            let needs = watch.from.max(delivered);
            if needs < next {
                continue;
            }
            (watch.from, watch.share) = (needs, Some(to));
            self.shares.get_mut(&to).expect("the target exists").watches.insert(key);
            self.leave(Some(from), key);
        }
    }

    pub(super) fn watch_mut(&mut self, (stream, name): WatchKey) -> &mut super::client::Watch {
        let client = self.clients.get_mut(&stream).expect("a watch has its client");
        client.watches.get_mut(&name).expect("a watcher knows only watches that are there")
    }
}
