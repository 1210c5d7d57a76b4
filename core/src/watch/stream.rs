//! A watch stream's watchers and flow control.
//!
//! ```text
//!   Send --> queued grows ... the client reads ... Drained --> queued shrinks
//!            at `limit`: full, its watchers lag     at half of it: they resume
//! ```
//!
//! Watchers resume only once half the queue is free, so a slow client receives events in large
//! batches. The limit shrinks as the number of streams grows, to bound the total memory held by
//! clients that never read.

use alloc::collections::{BTreeMap, BTreeSet};

use super::ids::Ids;
use super::request::WatchRejection;
use super::{WatchId, WatcherId};
use crate::api::Subject;
use crate::types::Ticks;

/// One stream.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    /// The watchers, by the ID that the client knows.
    pub watchers: BTreeMap<WatchId, WatcherId>,
    ids: Ids,
    /// The number of watchers that are not synced.
    pub behind: usize,
    /// The watchers that are lagging, by the next revision that they need.
    pub lagging: BTreeSet<(i64, WatcherId)>,
    /// Whether the stream is in the hub's `resuming` queue.
    pub is_resuming: bool,
    /// The highest start revision ever requested on this stream.
    pub latest_start: Option<i64>,
    /// Bytes that were sent and not read.
    queued: usize,
    /// The size of the last message in bytes.
    last_message: usize,
    /// The number of requests received since the stream became full.
    requests: usize,
    /// Whether to close the stream after a prolonged loss of the leader (NL-2).
    pub needs_leader: bool,
    /// The client's identity.
    pub subject: Subject,
    /// When the next progress notifications are due, if any watcher has requested them.
    pub progress_due: Option<Ticks>,
}

impl Stream {
    pub(crate) fn new(needs_leader: bool, subject: Subject) -> Self {
        Self { needs_leader, subject, ..Self::default() }
    }

    /// Returns the ID for a new watcher: the requested one, or the next free one.
    pub(crate) fn allocate_id(
        &mut self,
        requested: Option<WatchId>,
    ) -> Result<WatchId, WatchRejection> {
        self.ids.allocate(requested, |id| self.watchers.contains_key(&id))
    }

    /// Removes a watcher that the server canceled.
    pub(crate) fn remove_canceled(&mut self, watch_id: WatchId) {
        self.watchers.remove(&watch_id);
        self.ids.record_canceled(watch_id);
    }

    /// Counts a request, and returns how many have arrived since the stream became full.
    pub(crate) fn count_request(&mut self, limit: usize) -> usize {
        self.requests = if self.is_full(limit) { self.requests + 1 } else { 0 };
        self.requests
    }

    /// Accounts for a queued message.
    pub(crate) fn send(&mut self, bytes: usize) {
        self.queued += bytes;
        self.last_message = bytes;
    }

    /// Accounts for bytes that the client has read.
    pub(crate) fn drain(&mut self, bytes: usize) {
        let left = self.queued.checked_sub(bytes);
        self.queued = left.expect("a client reads no more than it was sent");
    }

    /// Whether events must wait.
    pub(crate) fn is_full(&self, limit: usize) -> bool {
        self.queued >= limit
    }

    /// Whether lagging watchers may resume.
    pub(crate) fn has_capacity(&self, limit: usize) -> bool {
        self.queued <= limit / 2
    }

    /// Estimates how many more messages fit, from the size of the last one.
    pub(crate) fn messages_until_full(&self, limit: usize) -> usize {
        limit.saturating_sub(self.queued).div_ceil(self.last_message.max(1))
    }

    pub(crate) fn queued(&self) -> usize {
        self.queued
    }
}
