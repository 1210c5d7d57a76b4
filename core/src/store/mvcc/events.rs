//! Reads the changes since a revision in bounded steps, for watchers that are catching up.
//!
//! ```text
//!   records   ... 7.0  8.0 8.1 8.2  9.0  10.0 ...
//!                      |--------------|              from 8, budget 2: 8.0 8.1 8.2, next is 9.0
//! ```
//!
//! A change can include the key-value as of the preceding revision (WA-9). A change at the compact
//! revision has none, because the preceding revision is no longer readable. Nor has a creation, even
//! if the same transaction deleted the key.
//!
//! Invariants:
//! - V1. Every change from `from` on is visited once, in order, and returned if the caller needs
//!   it.
//! - V2. The result depends on the compact revision, never on the progress of removal.

use alloc::vec::Vec;

use super::{BYTES_PER_CHANGE, KeySpace, Kind, Record, Revision, Written};
use crate::api::Refusal;

/// The changes read in one step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Events {
    /// The changes, in order.
    pub changes: Vec<Written>,
    /// Where the next step starts, or `None` if the read is complete.
    pub next: Option<Revision>,
}

/// How much of a change is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Detail {
    /// Only the new record.
    Alone,
    /// The new record and the previous key-value.
    WithPrevious,
}

impl KeySpace {
    /// Returns the changes in `from..=to` that `needs` selects. Stops at the first main revision
    /// boundary after `budget` changes. Large changes cost extra ([`BYTES_PER_CHANGE`]).
    pub fn events(
        &self,
        from: i64,
        to: i64,
        budget: usize,
        mut needs: impl FnMut(Revision, &[u8]) -> Option<Detail>,
    ) -> Result<Events, Refusal> {
        if from < self.compacted() {
            return Err(Refusal::Compacted);
        }
        let (mut changes, mut reader, mut last) = (Vec::new(), self.reader(), to);
        let records = self.records.since(Revision { main: from, sub: 0 });
        let mut spent = 0;
        for (at, stored) in records.take_while(|(at, _)| at.main <= to) {
            if spent >= budget && last < at.main {
                return Ok(Events { changes, next: Some(at) });
            }
            (last, spent) = (at.main, spent + 1);
            let Some(detail) = needs(at, stored.key()) else { continue };
            let record = reader.load(at, stored).into_owned();
            let change = match detail {
                Detail::Alone => Written { at, record, previous: None },
                Detail::WithPrevious => self.with_previous(at, record),
            };
            spent += change.bytes() / BYTES_PER_CHANGE;
            changes.push(change);
        }
        Ok(Events { changes, next: None })
    }

    /// Converts a deletion by the current transaction to its watch event. They differ if that
    /// transaction also put the key.
    pub fn deletion_event(&self, written: Written) -> Written {
        let is_own = |previous: &Record| previous.view().modified == written.at.main;
        if written.previous.as_ref().is_some_and(is_own) {
            return self.with_previous(written.at, written.record);
        }
        written
    }

    fn with_previous(&self, at: Revision, record: Record) -> Written {
        let before = at.main - 1;
        let history = self.index.get(record.key()).expect("M3: a record has a history");
        let has_replaced = history.replaced_by(at).is_some();
        let previous = history.at(before).filter(|_| has_replaced && before >= self.compacted());
        let previous = previous.map(|at| self.record(at).into_owned());
        assert!(
            record.kind() == Kind::Put || has_replaced || before < self.compacted(),
            "M2: {at} deletes nothing",
        );
        Written { at, record, previous }
    }
}
