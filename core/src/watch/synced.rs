//! Delivers each published batch to the synced watchers.
//!
//! ```text
//!   batch --> interests with changed keys --> their watchers --> stream not full: send
//!                                                            --> full: lagging, from the first
//!                                                                revision that was not sent
//! ```
//!
//! Only watchers with matching events are visited. The others stay synced implicitly, because their
//! position is defined by `published`.

use super::events::{Batch, ChunkCache};
use super::group::Watcher;
use super::index::Hit;
use super::message::{Events, Message};
use super::{Filter, Hub, StreamId, WatcherId};
use crate::api::etcdserverpb::WatchResponse;
use crate::store::{OmittedPrevious, Record, Revision, Written};

impl Hub {
    /// Publishes `changes`, which must cover every revision after `published` up to `revision`.
    pub(super) fn publish(&mut self, changes: &[Written], revision: i64) {
        let first = self.published + 1;
        check_batch(changes.iter().map(|change| change.at), first, revision);
        self.published = revision;
        let mut omitted = OmittedPrevious::default();
        while let Some(more) = self.omitted.pop_front_if(|it| it.ends_by(revision)) {
            omitted.append(more);
        }
        let mut batch = Batch::new(changes, omitted);
        for Hit { positions, members } in self.synced.hits(keys(changes)) {
            let mut cache = ChunkCache::new(&positions, self.message_limit());
            for id in members {
                let selection = (first, self.watchers[&id].filter);
                if let Some(missed) = self.deliver(id, selection, &mut cache, &mut batch) {
                    self.regroup(id, missed);
                }
            }
        }
        self.regroup_future();
    }

    /// Sends chunks to a watcher until its stream is full. Returns the first unsent revision, if
    /// any.
    pub(super) fn deliver(
        &mut self,
        id: WatcherId,
        (from, filter): (i64, Filter),
        cache: &mut ChunkCache<'_>,
        batch: &mut Batch<'_>,
    ) -> Option<i64> {
        let limit = self.queue_limit();
        let has_capacity = || !self.streams[&self.watchers[&id].stream].is_full(limit);
        let Some(chunks) = cache.chunks(batch, (from, filter), has_capacity) else {
            return cache.first(batch, from, filter);
        };
        for chunk in chunks {
            let watcher = self.watchers.get_mut(&id).expect("an indexed watcher exists");
            let stream = &self.streams[&watcher.stream];
            if stream.is_full(limit) {
                return Some(chunk.first);
            }
            watcher.had_events = true;
            self.send_events(id, &chunk.events, batch);
        }
        None
    }

    /// Sends one message, fragmented if it is too large and the watcher allows it.
    fn send_events(&mut self, id: WatcherId, events: &Events, batch: &Batch<'_>) {
        let Watcher { stream, watch_id, fragment, .. } = self.watchers[&id];
        let head = WatchResponse { watch_id: watch_id.0, ..self.response(self.published) };
        let whole = Message::with_events(head.clone(), events.clone());
        let limit = self.settings.fragment;
        if !fragment || events.len() == 1 || whole.encoded_len() < limit {
            return self.send(stream, whole);
        }
        self.send_fragments(stream, &head, events, batch);
    }

    fn send_fragments(
        &mut self,
        stream: StreamId,
        head: &WatchResponse,
        events: &Events,
        batch: &Batch<'_>,
    ) {
        let head = WatchResponse { fragment: true, ..head.clone() };
        let capacity = self
            .settings
            .fragment
            .saturating_sub(Message::without_events(head.clone()).encoded_len());
        let parts = events.split(capacity, || batch.pin());
        let last = parts.len() - 1;
        for (at, part) in parts.into_iter().enumerate() {
            let head = WatchResponse { fragment: at < last, ..head.clone() };
            self.send(stream, Message::with_events(head, part));
        }
    }

    /// Regroups the future watchers whose start revision is at most `published + 1`.
    pub(super) fn regroup_future(&mut self) {
        while let Some((next, id)) = self.future.first().copied() {
            if next > self.published + 1 {
                break;
            }
            self.regroup(id, next);
        }
    }
}

pub(crate) fn keys(changes: &[Written]) -> impl Iterator<Item = &[u8]> {
    changes.iter().map(|change| Record::key(&change.record))
}

/// Checks that a batch has all changes of the revisions from `first` to `last`, in order.
pub(crate) fn check_batch(
    changes: impl DoubleEndedIterator<Item = Revision> + Clone,
    first: i64,
    last: i64,
) {
    let mains = || changes.clone().map(|at| at.main);
    let (begin, end) = (mains().next().unwrap_or(first), mains().next_back().unwrap_or(first - 1));
    assert!(
        begin == first && end == last,
        "got revisions {begin}..={end} instead of {first}..={last}"
    );
    let gap = changes.clone().zip(changes.skip(1)).find(|(a, b)| !a.precedes(*b));
    assert!(gap.is_none(), "a gap in a batch: {gap:?}");
}
