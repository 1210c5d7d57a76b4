//! Catches up unsynced watchers from the store's history, many at a time.
//!
//! ```text
//!   revision    5 .. 40      41 .. 90                          published
//!   unsynced    w1 w7        w3                  w2                |
//!               |------- one fetch: 5..=60 -----|                  |
//!               w1, w7 from 5, w3 from 41: all are swept, from 61  |
//!   sweep       ----------------------------------------> ceiling -+
//! ```
//!
//! A *sweep* visits the unsynced watchers in order of their next revision, and each fetch serves
//! all that need part of it. The sweep stops at the revision that was published when it started,
//! and the next one starts from the lowest again. No watcher starves, however far others lag and
//! however fast events arrive.
//!
//! Once served, a watcher joins the sweep and shares its next revision, the *front*. Like a synced
//! watcher, it is then visited only for its events, so the cost is history plus watchers rather
//! than their product. If a chunk has more recipients than one step allows, it is fetched again
//! while the front waits.
//!
//! A watcher whose stream fills up becomes lagging (`lagging.rs`). A watcher whose next revision is
//! compacted is canceled (WA-7).
//!
//! Invariants:
//! - At most one fetch is in progress.
//! - A fetch covers only published revisions, since unsynced watchers need no others.
//! - While any watcher is swept, a fetch either starts at the front or ends before it.

use alloc::collections::BTreeMap;
use alloc::collections::btree_set::Range;
use alloc::vec::Vec;
use core::iter::Copied;

use super::events::{Batch, ChunkCache};
use super::group::Group;
use super::index::{Hit, Index};
use super::message::Message;
use super::synced::keys;
use super::{Fetch, HistoryChunk, Hub, WatchOutput, WatcherId};
use crate::api::etcdserverpb::WatchResponse;

/// The progress of a sweep.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sweep {
    /// The next watcher to serve is the first one at or after this.
    cursor: (i64, WatcherId),
    /// The next revision of the swept watchers, if there are any.
    front: i64,
    /// The last revision of the sweep.
    ceiling: i64,
    fetching: bool,
}

const START: (i64, WatcherId) = (0, WatcherId(0));

impl Default for Sweep {
    fn default() -> Self {
        Self { cursor: START, front: 0, ceiling: 0, fetching: false }
    }
}

/// Watchers, and the next revision that each one needs.
type NextRevisions = BTreeMap<WatcherId, i64>;

impl Hub {
    /// Returns the next revision of the swept watchers, if there are any.
    pub(super) fn front(&self) -> Option<i64> {
        (self.swept.len() > 0).then_some(self.sweep.front)
    }

    /// Requests the next chunk of history, if a watcher needs one.
    pub(super) fn fetch(&mut self) {
        if self.sweep.fetching {
            return;
        }
        self.resume_next();
        let (Sweep { ceiling, .. }, front) = (self.sweep, self.front());
        let ahead = self.unsynced.range(self.sweep.cursor..).next();
        let ahead = ahead.filter(|(next, _)| *next <= ceiling).copied();
        let ahead = ahead.into_iter().chain(front.map(|front| (front, START.1))).min();
        let Some(at) = ahead.or_else(|| self.unsynced.first().copied()) else { return };
        if ahead.is_none() {
            self.sweep.ceiling = self.published;
        }
        self.sweep.cursor = at;
        self.sweep.fetching = true;
        let to = front.filter(|front| at.0 < *front).map_or(self.published, |front| front - 1);
        self.out.push(WatchOutput::Fetch(Fetch { from: at.0, to, budget: self.settings.fetch }));
    }

    /// Delivers a fetched chunk and advances the sweep.
    pub(super) fn on_history(&mut self, chunk: &HistoryChunk) {
        let (HistoryChunk { from, changes, to }, next) = (chunk, chunk.to + 1);
        assert!(
            self.sweep.fetching && self.sweep.cursor.0 == *from,
            "history from {from} was not requested"
        );
        assert!(*to <= self.published, "revision {to} is not published");
        self.sweep.fetching = false;
        let mut batch = Batch::new(changes, core::mem::take(&mut self.fetched_omitted));
        let next_revisions = self.next_unsynced(*to);
        if self.front().is_none_or(|front| front == *from) {
            let hits = self.swept.hits(keys(changes));
            self.deliver_history(&mut batch, hits, |_| *from);
            self.sweep.front = next;
        }
        assert!(next <= self.sweep.front, "chunk {from}..={to} passes the front");
        let mut index = Index::default();
        next_revisions.keys().for_each(|id| _ = index.insert(&self.watchers[id].keys, *id));
        self.deliver_history(&mut batch, index.hits(keys(changes)), |id| next_revisions[&id]);
        let continues = self.sweep.front <= self.sweep.ceiling;
        for id in next_revisions.into_keys() {
            match self.watchers[&id].group() {
                Group::Unsynced(_) if continues && next == self.sweep.front => self.join_sweep(id),
                Group::Unsynced(_) => self.regroup(id, next),
                Group::Lagging(_) | Group::Synced(_) | Group::Future(_) | Group::Swept(_) => {}
            }
        }
        if !continues {
            self.release_swept();
        }
        self.cancel_compacted();
    }

    /// Delivers a batch to the watchers in `hits`. Those with full streams become lagging.
    fn deliver_history(
        &mut self,
        batch: &mut Batch<'_>,
        hits: Vec<Hit>,
        from: impl Fn(WatcherId) -> i64,
    ) {
        for Hit { positions, members } in hits {
            let mut lists = ChunkCache::new(&positions, self.message_limit());
            for id in members {
                let filter = self.watchers[&id].filter;
                if let Some(missed) = self.deliver(id, (from(id), filter), &mut lists, batch) {
                    self.regroup(id, missed);
                }
            }
        }
    }

    /// Selects up to `watchers_per_step` unsynced watchers whose next revision is at most `to`, and
    /// moves the sweep past them.
    fn next_unsynced(&mut self, to: i64) -> NextRevisions {
        let mut waiting = self.waiting(to);
        let served = waiting.by_ref().take(self.settings.watchers_per_step);
        let served = served.map(|(next, id)| (id, next)).collect();
        self.sweep.cursor = waiting.next().unwrap_or((to + 1, START.1));
        served
    }

    /// Iterates over the unsynced watchers from the sweep's position up to revision `to`.
    pub(super) fn waiting(&self, to: i64) -> Copied<Range<'_, (i64, WatcherId)>> {
        self.unsynced.range(self.sweep.cursor..(to + 1, START.1)).copied()
    }

    /// Regroups all swept watchers, with the front as their next revision.
    fn release_swept(&mut self) {
        let swept: Vec<WatcherId> = self.swept.all().collect();
        swept.into_iter().for_each(|id| self.regroup(id, self.sweep.front));
    }

    /// Handles a fetch that failed because its start was compacted.
    pub(super) fn on_compacted(&mut self, compacted: i64) {
        assert!(self.sweep.fetching, "no history was requested");
        assert!(
            compacted > self.sweep.cursor.0,
            "a compaction at {compacted} cannot have failed this fetch"
        );
        self.sweep.fetching = false;
        self.compact(compacted);
    }

    /// Records the compact revision and cancels the watchers below it.
    pub(super) fn compact(&mut self, compacted: i64) {
        self.compacted = self.compacted.max(compacted);
        self.cancel_compacted();
    }

    /// Cancels the watchers whose next revision is below the compact revision (WA-7).
    pub(super) fn cancel_compacted(&mut self) {
        if self.sweep.front < self.compacted {
            self.release_swept();
        }
        loop {
            let behind = [&self.unsynced, &self.lagging].map(|group| group.first().copied());
            let lowest = behind.into_iter().flatten().min();
            let Some((_, id)) = lowest.filter(|(next, _)| *next < self.compacted) else { break };
            self.cancel_as_compacted(id);
        }
    }

    pub(super) fn cancel_as_compacted(&mut self, id: WatcherId) {
        let (stream, watch_id) = (self.watchers[&id].stream, self.watchers[&id].watch_id);
        let open = self.streams.get_mut(&stream).expect("a watcher's stream is open");
        open.remove_canceled(watch_id);
        self.remove_watcher(id);
        // The header revision is 0, because the client needs only `compact_revision`.
        let response = WatchResponse {
            watch_id: watch_id.0,
            canceled: true,
            compact_revision: self.compacted,
            ..self.response(0)
        };
        self.send(stream, Message::without_events(response));
    }

    /// Handles a jump to a newer store. Synced watchers catch up from the first revision that was
    /// never published (WA-21).
    pub(super) fn install(&mut self, revision: i64, compacted: i64) {
        assert!(revision >= self.published, "the store went back to {revision}");
        let next = self.published + 1;
        self.published = revision;
        let synced = |(id, watcher): (&WatcherId, &super::Watcher)| {
            matches!(watcher.group(), Group::Synced(_)).then_some(*id)
        };
        let seen: Vec<WatcherId> = self.watchers.iter().filter_map(synced).collect();
        seen.into_iter().for_each(|id| self.regroup(id, next));
        self.regroup_future();
        self.compact(compacted);
    }
}
