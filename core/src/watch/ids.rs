//! The ids of the watchers of one stream, as a member or a proxy chooses them (WA-3).
//!
//! ```text
//!   0 1 2 3 4 5 6 7 8 9 10
//!   chosen  |     x   x        x: chosen by the client, ended by the server
//!         next    |---|        passed by
//! ```
//! Of the ended ones only the lowest and the highest are remembered: a client may have any number of them.
//!
//! Invariants:
//! - Q1. An id belongs to one watcher of the stream, and none is chosen twice.
//! - Q2. Nor is that of a watcher which the server has ended: the client may be canceling that one.
//!
//! Not here: the watchers (`stream.rs`).

use super::{Refused, WatchId};

/// Ended ids from this one on are not passed by, so that there is always room to count.
const TOO_HIGH: i64 = i64::MAX / 2;

/// Which ids may still be chosen.
#[derive(Debug, Default)]
pub struct Ids {
    /// The lowest one that may be free.
    next: i64,
    /// The lowest and the highest ended one that counting has not passed (Q2).
    ended: Option<(i64, i64)>,
}

impl Ids {
    /// Returns the id for a new watcher: the requested one, or the next free one.
    pub fn name(
        &mut self,
        requested: Option<WatchId>,
        is_taken: impl Fn(WatchId) -> bool,
    ) -> Result<WatchId, Refused> {
        if let Some(id) = requested {
            return if is_taken(id) { Err(Refused::DuplicateId) } else { Ok(id) };
        }
        loop {
            let id = WatchId(self.next);
            self.next += 1;
            match self.ended.take_if(|(lowest, _)| *lowest == id.0) {
                Some((_, highest)) => self.next = highest + 1,
                None if is_taken(id) => {}
                None => return Ok(id),
            }
        }
    }

    /// The server has ended a watcher that its client had not canceled.
    pub fn note_ended(&mut self, WatchId(id): WatchId) {
        if (self.next..TOO_HIGH).contains(&id) {
            let (lowest, highest) = self.ended.unwrap_or((id, id));
            self.ended = Some((lowest.min(id), highest.max(id)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ended_ids_are_passed_by_only_when_counting_comes_to_them() {
        let mut ids = Ids::default();
        [5, 3, 4, -7, i64::MAX].into_iter().for_each(|id| ids.note_ended(WatchId(id)));
        let chosen = [(); 4].map(|()| ids.name(None, |id| id.0 == 1 || id.0 == 6).map(|id| id.0));
        assert_eq!(chosen, [0, 2, 7, 8].map(Ok));
        assert_eq!(ids.name(Some(WatchId(4)), |_| false), Ok(WatchId(4)));
    }
}
