//! Resumes lagging watchers as their client drains the stream.
//!
//! ```text
//!   Drained --> half of the queue is free --> the most lagging become unsynced
//!                                             more follow with each fetch, while capacity lasts
//! ```
//!
//! If all watchers of a large stream resumed at once, most would find it full again after every
//! drain, and the work of reading and encoding their events would be wasted.
//!
//! Invariant: a stream with lagging watchers is queued to resume, or has unread messages.

use alloc::vec::Vec;

use super::{Hub, StreamId};

impl Hub {
    /// Records that a client read `bytes`, and resumes watchers if enough capacity is free.
    pub(super) fn on_drained(&mut self, id: StreamId, bytes: usize) {
        let limit = self.queue_limit();
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.drain(bytes);
        if stream.has_capacity(limit) && !stream.is_resuming {
            self.resume(id);
        }
    }

    /// Resumes queued streams round-robin, each at most once, until a step has enough watchers.
    pub(super) fn resume_next(&mut self) {
        let (mut turns, mut resumed) = (self.resuming.len(), 0);
        while turns > 0 && resumed < self.settings.watchers_per_step {
            resumed += self.resuming.pop_front().map_or(0, |id| self.resume(id));
            turns -= 1;
        }
    }

    /// Resumes as many watchers as the stream has capacity for, and returns their number.
    fn resume(&mut self, id: StreamId) -> usize {
        let limit = self.queue_limit();
        let Some(stream) = self.streams.get_mut(&id) else { return 0 };
        let max = stream.messages_until_full(limit).min(self.settings.watchers_per_step);
        let batch: Vec<_> = stream.lagging.iter().take(max).copied().collect();
        stream.is_resuming = (1..stream.lagging.len()).contains(&batch.len());
        if stream.is_resuming {
            self.resuming.push_back(id);
        }
        batch.iter().for_each(|(next, watcher)| self.regroup(*watcher, *next));
        batch.len()
    }
}
