//! Lagging watchers go on when their client has read: of each stream, as many at a time as it has room for.
//!
//! ```text
//!   Drained --> half of the queue is free --> those furthest behind are unsynced
//!                                             the others wait: a portion for each fetch, while the stream has room
//! ```
//! If all of a large stream went on at once, most would find it full again, each time that its client has read, and their
//! events would be read and encoded in vain.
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

    /// Gives their turn to streams that wait, each at most once, until there are enough watchers for a step.
    pub(super) fn resume_next(&mut self) {
        let (mut turns, mut resumed) = (self.resuming.len(), 0);
        while turns > 0 && resumed < self.settings.watchers_per_step {
            resumed += self.resuming.pop_front().map_or(0, |id| self.resume(id));
            turns -= 1;
        }
    }

    /// Lets a portion of a stream's watchers go on, unless it is full. Returns how many.
    fn resume(&mut self, id: StreamId) -> usize {
        let limit = self.queue_limit();
        let Some(stream) = self.streams.get_mut(&id) else { return 0 };
        let most = stream.messages_until_full(limit).min(self.settings.watchers_per_step);
        let portion: Vec<_> = stream.lagging.iter().take(most).copied().collect();
        stream.is_resuming = (1..stream.lagging.len()).contains(&portion.len());
        if stream.is_resuming {
            self.resuming.push_back(id);
        }
        portion.iter().for_each(|(next, watcher)| self.regroup(*watcher, *next));
        portion.len()
    }
}
