//! The changes since a revision, in bounded steps, for watchers that catch up.
//!
//! ```text
//!   records   ... 7.0  8.0 8.1 8.2  9.0  10.0 ...
//!                      |--------------|              from 8, budget 2: 8.0 8.1 8.2, next is 9.0
//! ```
//! A change may come with the previous pair, as of the revision before it (WA-9). Revisions below
//! the compact revision cannot be read any more, so a change at the compact revision itself has no
//! previous pair.
//!
//! Invariants:
//! - V1. Every change from `from` on is visited once, in order, and returned if it is needed.
//! - V2. The result depends on the compact revision, never on the progress of removal.
//!
//! Not here: the watchers (`watch/`).

use alloc::vec::Vec;

use super::{BYTES_PER_CHANGE, KeySpace, Kind, Record, Revision, Written};
use crate::api::Refusal;

/// The result of a step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Events {
    /// The changes, in order.
    pub changes: Vec<Written>,
    /// The next change, where a later step must begin; none if there is none.
    pub next: Option<Revision>,
}

/// How much of a change is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Detail {
    /// Its own record.
    Alone,
    /// Also the pair that it has replaced.
    WithPrevious,
}

impl KeySpace {
    /// What somebody `needs` of the changes of all main revisions in `from..=to`, never a part of one. Ends with the
    /// revision in which it has visited `budget` changes; a large one counts as many ([`BYTES_PER_CHANGE`]).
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

    fn with_previous(&self, at: Revision, record: Record) -> Written {
        let before = at.main - 1;
        let history = self.index.get(record.key()).expect("M3: a record has a history");
        let previous = history.at(before).filter(|_| before >= self.compacted());
        let previous = previous.map(|at| self.record(at).into_owned());
        assert!(
            record.kind() == Kind::Put || previous.is_some() || before < self.compacted(),
            "M2: {at} deletes nothing",
        );
        Written { at, record, previous }
    }
}
