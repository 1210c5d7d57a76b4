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
//! - Every change from `from` on is visited once, in order, and returned if the caller needs
//!   it.
//! - The result depends on the compact revision, never on the progress of removal.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::iter;
use core::task::{Poll, ready};

use super::{
    Archive, BYTES_PER_CHANGE, KeySpace, Kind, Reference, Revision, Stored, Values, Written,
};
use crate::api::RequestError;
use crate::store::OmittedPrevious;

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

/// The changes chosen for one read, before their values are loaded. A read covers whole revisions,
/// which can be of any size, so choosing takes steps of its own.
#[derive(Debug)]
pub(crate) struct Selection {
    from: i64,
    to: i64,
    budget: usize,
    /// The last change visited.
    last: Option<Revision>,
    /// The first change that is left to the next read.
    next: Option<Revision>,
    /// Each change with its previous key-value.
    changes: Vec<(Version, Option<Version>)>,
    archive: Option<Arc<dyn Archive>>,
}

type Version = (Revision, Stored);

impl Selection {
    /// Selects from `from..=to`, up to the first main revision boundary after `budget` changes.
    /// Large changes cost extra ([`BYTES_PER_CHANGE`]).
    pub(crate) fn new(from: i64, to: i64, budget: usize) -> Self {
        Self { from, to, budget, last: None, next: None, changes: Vec::new(), archive: None }
    }

    /// Leaves the previous key-values beyond the first `bytes` in the store.
    pub(crate) fn omit_previous(&mut self, bytes: usize) -> OmittedPrevious {
        let (mut omitted, mut total) = (OmittedPrevious::default(), 0);
        for ((change, _), previous) in &mut self.changes {
            total += previous.as_ref().map_or(0, |(_, stored)| stored.len());
            if let Some((at, stored)) = previous.take_if(|_| total > bytes) {
                omitted.push(*change, Reference::new(at, stored.len()));
            }
        }
        omitted
    }

    /// Returns the events, without needing the store. After a deferred load, select them again.
    pub(crate) fn read(self, values: &mut Values) -> Poll<Events> {
        let all = self.changes.iter().flat_map(|(new, previous)| iter::once(new).chain(previous));
        ready!(values.fetch(self.archive.as_ref(), None, all.map(|(at, stored)| (*at, stored))));
        let record = |(at, stored): Version| match stored {
            Stored::Held(record) => record,
            Stored::Archived(_) => values.record(at, &stored).clone(),
        };
        let changes = self.changes.into_iter().map(|(new, previous)| Written {
            at: new.0,
            record: record(new),
            previous: previous.map(record),
        });
        Poll::Ready(Events { changes: changes.collect(), next: self.next })
    }
}

impl KeySpace {
    /// Visits up to `max` changes, and selects those that the caller `needs`. Returns whether the
    /// selection is complete.
    pub(crate) fn select(
        &self,
        selection: &mut Selection,
        max: usize,
        mut needs: impl FnMut(Revision, &[u8]) -> Option<Detail>,
    ) -> Result<bool, RequestError> {
        let Selection { from, to, budget, last, next, changes, archive } = selection;
        if *from < self.compacted() {
            return Err(RequestError::Compacted);
        }
        *archive = self.backend().cloned();
        let start = last.map_or(Revision { main: *from, sub: 0 }, Revision::successor);
        let to = self.revision.min(*to);
        let records = self.records.since(start).take_while(|(at, _)| at.main <= to);
        for (visited, (at, stored)) in records.enumerate() {
            if *budget == 0 && last.is_some_and(|last| last.main < at.main) {
                *next = Some(at);
                break;
            }
            if visited == max {
                return Ok(false);
            }
            (*last, *budget) = (Some(at), budget.saturating_sub(1));
            let previous = match needs(at, stored.key()) {
                None => continue,
                Some(Detail::Alone) => None,
                Some(Detail::WithPrevious) => self.previous(at, stored),
            };
            let bytes = stored.len() + previous.as_ref().map_or(0, |(_, stored)| stored.len());
            *budget = budget.saturating_sub(bytes / BYTES_PER_CHANGE);
            changes.push(((at, stored.clone()), previous));
        }
        Ok(true)
    }

    fn previous(&self, at: Revision, stored: &Stored) -> Option<Version> {
        let before = at.main - 1;
        let history = self.index.get(stored.key()).expect("a record has a history");
        let has_replaced = history.replaced_by(at).is_some();
        assert!(
            stored.kind() == Kind::Put || has_replaced || before < self.compacted(),
            "the tombstone {at} deletes nothing",
        );
        let previous = history.at(before).filter(|_| has_replaced && before >= self.compacted());
        previous.map(|at| (at, self.records.get(at).clone()))
    }
}
