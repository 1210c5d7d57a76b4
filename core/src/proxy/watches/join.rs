//! The watchers at the member, and which watches share one.
//!
//! ```text
//!   wish: keys a..c, with previous pairs
//!     watcher 3   next 51     synced: knows of nothing that it has not delivered       <-- all go here
//!     watcher 8   next 1001   synced, just created for a new watch                     --> moves at once
//!     watcher 9   next 20     catches up from the history                              --> moves at 51
//! ```
//! The synced watcher with the lowest `next` takes the watches of all others, each as soon as it
//! needs nothing before that `next` (P2). What a moved watch has had already is left out for it.
//!
//! A watcher that began in the past may have caught up without an event to show it. Then a progress
//! message does. That is only believed for this choice: members before etcd 3.5.8 send one too early.
//!
//! Not here: what is delivered (`tell.rs`).

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Watches;
use crate::api::etcdserverpb::WatchCreateRequest;
use crate::watch::{StreamId, WatchId};

/// A watch by its client and the client's id for it.
pub type WatchKey = (StreamId, WatchId);

/// What a watcher is to deliver. Only watches with the same wishes share one.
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
    /// The first revision that it may still deliver; none before the member has chosen it. Below 0:
    /// the client's own, which the member will refuse.
    pub next: Option<i64>,
    /// Whether the member has answered.
    pub is_answered: bool,
    /// Whether it has delivered all there was. Wrong only in that it may be true too early.
    pub is_synced: bool,
    /// Whether none of its watches needs the revision at which it was to begin.
    pub is_early: bool,
    /// The member's revision when it was made: it is synced when it has delivered this.
    pub goal: i64,
    /// Whose new watch it is made for, until the member has answered.
    pub creator: Option<StreamId>,
    /// Whose watches get its events.
    pub watches: BTreeSet<WatchKey>,
}

/// The watchers with one wish.
#[derive(Debug, Default)]
pub struct Alike {
    /// All of them.
    pub all: BTreeSet<WatchId>,
    /// The one that takes the watches of the others: the only one that is synced.
    main: Option<WatchId>,
}

impl Alike {
    /// Whether the main watcher is the only one.
    fn is_settled(&self) -> bool {
        self.main.is_some() && self.all.len() == 1
    }
}

impl Wish {
    /// In memory of its own, so that the buffer of the request can go.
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
    /// One that is to begin at a revision; 0: at the next one.
    pub fn new(wish: Wish, start: i64) -> Self {
        let next = Some(start).filter(|start| *start != 0);
        let (is_answered, is_synced, creator) = (false, false, None);
        let watches = BTreeSet::new();
        Self { wish, next, is_answered, is_synced, is_early: false, goal: 0, creator, watches }
    }

    /// What the member is asked for.
    pub fn request(&self, id: WatchId) -> WatchCreateRequest {
        WatchCreateRequest {
            key: self.wish.key.clone(),
            range_end: self.wish.range_end.clone(),
            start_revision: self.next.unwrap_or(0),
            // Progress keeps `next` young, so that it is not compacted while there are no events.
            progress_notify: true,
            filters: self.wish.filters.clone(),
            prev_kv: self.wish.previous,
            watch_id: id.0,
            fragment: false,
        }
    }

    /// Everything before this revision was delivered.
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

    /// Forgets a watcher. The member may still speak of it.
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

    /// A watch does not need its watcher any more.
    pub(super) fn leave(&mut self, share: Option<WatchId>, watch: WatchKey) {
        let Some(id) = share else { return };
        let share = self.shares.get_mut(&id).expect("a watch has its watcher");
        assert!(share.watches.remove(&watch), "a watcher has its watches");
        if share.watches.is_empty() {
            self.cancel_share(id);
        }
    }

    /// Gives a watch without a watcher one of its own, from the revision on that it needs.
    pub(super) fn resume(&mut self, (stream, name): WatchKey) {
        let watch = self.clients.get(&stream).and_then(|client| client.watches.get(&name));
        let watch = watch.expect("it was not canceled");
        let mut share = Share::new(watch.wish.clone(), watch.from);
        share.watches.insert((stream, name));
        let id = self.add_share(share);
        self.watch_mut((stream, name)).share = Some(id);
    }

    /// Replaces a watcher that begins in the future by one that begins at this revision. Until it had begun, the
    /// member would answer no request for progress on the stream, whichever client has made it (WA-16).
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

    /// A watcher has come further: moves its watches to the one that all can share, or those of all others to it.
    pub(super) fn join(&mut self, id: WatchId) {
        let Some(share) = self.shares.get(&id).filter(|share| share.is_answered) else { return };
        let alike = self.alike.get_mut(&share.wish).expect("an answered one is known by its wish");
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
            // Perhaps one has caught up, and nobody has noticed.
            self.ask_progress_once();
        }
    }

    /// All watchers are synced. Those furthest behind come first, so that no watch is moved twice.
    pub(super) fn join_all(&mut self) {
        let all = self.alike.values().filter(|it| !it.is_settled()).flat_map(|alike| &alike.all);
        let mut all: Vec<_> = all.map(|id| (self.shares[id].next, *id)).collect();
        all.sort_unstable();
        all.into_iter().for_each(|(_, id)| self.join(id));
    }

    /// Moves those that need nothing before the next revision of the other watcher.
    fn move_watches(&mut self, from: WatchId, to: WatchId) {
        let share = &self.shares[&from];
        let [delivered, next] =
            [share, &self.shares[&to]].map(|it| it.next.expect("it is answered"));
        let watches: Vec<WatchKey> = share.watches.iter().copied().collect();
        for key in watches {
            let watch = self.watch_mut(key);
            let needs = watch.from.max(delivered);
            if needs < next {
                continue;
            }
            (watch.from, watch.share) = (needs, Some(to));
            self.shares.get_mut(&to).expect("it takes them").watches.insert(key);
            self.leave(Some(from), key);
        }
    }

    pub(super) fn watch_mut(&mut self, (stream, name): WatchKey) -> &mut super::client::Watch {
        let client = self.clients.get_mut(&stream).expect("a watch has its client");
        client.watches.get_mut(&name).expect("a watcher knows only watches that are there")
    }
}
