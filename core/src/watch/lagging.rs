//! Lagging watchers go on when their client has read: of each stream, as many at a time as one step serves.
//!
//! ```text
//!   Drained --> half of the queue is free --> those furthest behind are unsynced
//!                                             the others wait: a portion for each fetch, while the stream has room
//! ```
//! If all of a large stream went on at once, most would find it full again, each time that its client has read.
//!
//! Invariants:
//! - L1. A stream with lagging watchers waits for its turn, or its client has something to read.
//!
//! Not here: how they catch up (`catchup.rs`).

use alloc::vec::Vec;

use super::{Hub, StreamId};

impl Hub {
    /// A client has read.
    pub(super) fn on_drained(&mut self, id: StreamId, bytes: usize) {
        let limit = self.queue_limit();
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.drain(bytes);
        if stream.has_room(limit) && !stream.is_resuming {
            self.resume(id);
        }
    }

    /// Gives their turn to streams that wait, until the watchers of one go on.
    pub(super) fn resume_next(&mut self) {
        while let Some(id) = self.resuming.pop_front()
            && !self.resume(id)
        {}
    }

    /// Lets a portion of a stream's watchers go on, unless it is full. Returns whether there were any.
    fn resume(&mut self, id: StreamId) -> bool {
        let limit = self.queue_limit();
        let Some(stream) = self.streams.get_mut(&id) else { return false };
        let most = if stream.is_full(limit) { 0 } else { self.settings.watchers_per_step };
        let portion: Vec<_> = stream.lagging.iter().take(most).copied().collect();
        stream.is_resuming = (1..stream.lagging.len()).contains(&portion.len());
        if stream.is_resuming {
            self.resuming.push_back(id);
        }
        portion.iter().for_each(|(next, watcher)| self.regroup(*watcher, *next));
        !portion.is_empty()
    }
}
