//! Allocates the watch IDs of one stream, for a member or a proxy (WA-3).
//!
//! ```text
//!   0 1 2 3 4 5 6 7 8 9 10
//!   chosen  |     x   x        x: chosen by the client, canceled by the server
//!         next    |---|        skipped
//! ```
//!
//! Only the lowest and highest server-canceled IDs are stored, because their number is unbounded.
//!
//! Invariants:
//! - An ID identifies one watcher on the stream, and is never allocated twice.
//! - The ID of a server-canceled watcher is not allocated either, because the client's own cancel
//!   request may still be in flight.

use super::{WatchId, WatchRejection};

/// Canceled IDs from here on are not skipped, so that the counter cannot overflow.
const MAX_SKIPPED_ID: i64 = i64::MAX / 2;

/// A watch ID allocator.
#[derive(Debug, Default)]
pub(crate) struct Ids {
    /// The lowest ID that may be free.
    next: i64,
    /// The inclusive range of server-canceled IDs that is still to be skipped.
    canceled: Option<(i64, i64)>,
}

impl Ids {
    /// Returns the ID for a new watcher: the requested one, or the next free one.
    pub(crate) fn allocate(
        &mut self,
        requested: Option<WatchId>,
        is_taken: impl Fn(WatchId) -> bool,
    ) -> Result<WatchId, WatchRejection> {
        if let Some(id) = requested {
            return if is_taken(id) { Err(WatchRejection::DuplicateId) } else { Ok(id) };
        }
        loop {
            let id = WatchId(self.next);
            self.next += 1;
            match self.canceled.take_if(|(lowest, _)| *lowest == id.0) {
                Some((_, highest)) => self.next = highest + 1,
                None if is_taken(id) => {}
                None => return Ok(id),
            }
        }
    }

    /// Records that the server canceled a watcher on its own initiative.
    pub(crate) fn record_canceled(&mut self, WatchId(id): WatchId) {
        if (self.next..MAX_SKIPPED_ID).contains(&id) {
            let (lowest, highest) = self.canceled.unwrap_or((id, id));
            self.canceled = Some((lowest.min(id), highest.max(id)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canceled_ids_are_skipped_but_can_be_requested() {
        let mut ids = Ids::default();
        [5, 3, 4, -7, i64::MAX].into_iter().for_each(|id| ids.record_canceled(WatchId(id)));
        let chosen =
            [(); 4].map(|()| ids.allocate(None, |id| id.0 == 1 || id.0 == 6).map(|id| id.0));
        assert_eq!(chosen, [0, 2, 7, 8].map(Ok));
        assert_eq!(ids.allocate(Some(WatchId(4)), |_| false), Ok(WatchId(4)));
    }
}
