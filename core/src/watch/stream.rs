//! One client's stream: its watchers by id, and the bytes that its client has not read yet.
//!
//! ```text
//!   Send --> queued grows ... the client reads ... Drained --> queued shrinks
//!            at `limit`: full, its watchers lag     at half of it: they go on
//! ```
//! The watchers go on only when half of the limit is free, so that a slow client gets many events
//! at a time. Many streams have smaller limits, so that clients that never read take a bounded part
//! of the memory together.
//!
//! Not here: watchers of a full stream (`lagging.rs`), how ids are chosen (`ids.rs`).

use alloc::collections::{BTreeMap, BTreeSet};

use super::ids::Ids;
use super::request::Refused;
use super::{WatchId, WatcherId};
use crate::api::Subject;
use crate::types::Ticks;

/// One stream.
#[derive(Debug, Default)]
pub struct Stream {
    /// The watchers, by the id that the client knows.
    pub watchers: BTreeMap<WatchId, WatcherId>,
    /// Which ids may still be chosen.
    ids: Ids,
    /// How many of the watchers are not synced.
    pub behind: usize,
    /// The watchers that are lagging, by the next revision that they need.
    pub lagging: BTreeSet<(i64, WatcherId)>,
    /// Whether it waits for its turn to let those go on.
    pub is_resuming: bool,
    /// The highest start revision that any of its watchers has ever asked for.
    pub latest_start: Option<i64>,
    /// Bytes that were sent and not read.
    queued: usize,
    /// Bytes of the last message.
    last_message: usize,
    /// How many requests came since the stream is full.
    requests: usize,
    /// Whether the stream ends when there is no leader for long (NL-2).
    pub needs_leader: bool,
    /// Who its client is.
    pub subject: Subject,
    /// When the next round of progress messages is due; none if no watcher wants them.
    pub due: Option<Ticks>,
}

impl Stream {
    /// A stream without watchers.
    pub fn new(needs_leader: bool, subject: Subject) -> Self {
        Self { needs_leader, subject, ..Self::default() }
    }

    /// Returns the id for a new watcher: the requested one, or the next free one.
    pub fn name(&mut self, requested: Option<WatchId>) -> Result<WatchId, Refused> {
        self.ids.name(requested, |id| self.watchers.contains_key(&id))
    }

    /// Removes a watcher that its client has not canceled.
    pub fn end(&mut self, name: WatchId) {
        self.watchers.remove(&name);
        self.ids.note_ended(name);
    }

    /// Notes a request. Returns how many came since the stream is full.
    pub fn count_request(&mut self, limit: usize) -> usize {
        self.requests = if self.is_full(limit) { self.requests + 1 } else { 0 };
        self.requests
    }

    /// Notes that a message was sent.
    pub fn send(&mut self, bytes: usize) {
        self.queued += bytes;
        self.last_message = bytes;
    }

    /// Notes what the client has read.
    pub fn drain(&mut self, bytes: usize) {
        let left = self.queued.checked_sub(bytes);
        self.queued = left.expect("a client reads no more than it was sent");
    }

    /// Whether events must wait.
    pub fn is_full(&self, limit: usize) -> bool {
        self.queued >= limit
    }

    /// Whether lagging watchers may go on.
    pub fn has_room(&self, limit: usize) -> bool {
        self.queued <= limit / 2
    }

    /// How many messages like the last one it takes until it is full.
    pub fn messages_until_full(&self, limit: usize) -> usize {
        limit.saturating_sub(self.queued).div_ceil(self.last_message.max(1))
    }

    /// Bytes that were sent and not read.
    pub fn queued(&self) -> usize {
        self.queued
    }
}
