//! The changes since a revision, in bounded steps, for watchers that catch up.
//!
//! ```text
//!   records   ... 7.0  8.0 8.1 8.2  9.0  10.0 ...
//!                      |--------------|              from 8, budget 2: 8.0 8.1 8.2, next is 9.0
//! ```
//! Each change comes with the previous pair, as of the revision before it (WA-9). Revisions below
//! the compact revision cannot be read any more, so a change at the compact revision itself has no
//! previous pair.
//!
//! Invariants:
//! - V1. Every change from `from` on is returned once, in order.
//! - V2. The result depends on the compact revision, never on the progress of removal.
//!
//! Not here: the watchers (`watch/`).

use alloc::vec::Vec;

use super::{KeySpace, Kind, Record, Revision, Written};
use crate::api::Refusal;

/// The result of a step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Events {
    /// The changes, in order.
    pub changes: Vec<Written>,
    /// The next change, where a later step must begin; none if there is none.
    pub next: Option<Revision>,
}

impl KeySpace {
    /// The changes of all main revisions in `from..=to`, never a part of one. Ends with the
    /// revision in which it reaches `budget` changes.
    pub fn events(&self, from: i64, to: i64, budget: usize) -> Result<Events, Refusal> {
        if from < self.compacted() {
            return Err(Refusal::Compacted);
        }
        let (mut changes, mut reader): (Vec<Written>, _) = (Vec::new(), self.reader());
        for (at, stored) in self.records.since(Revision { main: from, sub: 0 }) {
            if at.main > to {
                break;
            }
            if changes.len() >= budget && changes.last().is_some_and(|last| last.at.main < at.main)
            {
                return Ok(Events { changes, next: Some(at) });
            }
            changes.push(self.as_written(at, reader.load(at, stored).into_owned()));
        }
        Ok(Events { changes, next: None })
    }

    fn as_written(&self, at: Revision, record: Record) -> Written {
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
