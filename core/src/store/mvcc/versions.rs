//! Lists the stored records key by key, including those of deleted keys.

use super::history::History;
use super::{KeySpace, Revision, Stored};
use crate::api::KeyRange;

/// The stored records of one key.
pub(crate) struct Versions<'a> {
    space: &'a KeySpace,
    history: &'a History,
}

impl KeySpace {
    /// Iterates in order over the keys from `first` on that have any record.
    pub(in crate::store) fn versions_from<'a>(
        &'a self,
        first: &'a [u8],
    ) -> impl Iterator<Item = Versions<'a>> {
        let histories = self.index.changed_after(KeyRange::From(first), 0);
        histories.map(move |history| Versions { space: self, history })
    }
}

impl<'a> Versions<'a> {
    pub(crate) fn key(&self) -> &'a [u8] {
        self.space.key_of(self.history)
    }

    /// Returns the revision of the version visible at `main`, if the key was live then.
    pub(crate) fn live_at(&self, main: i64) -> Option<Revision> {
        self.history.at(main)
    }

    /// Returns the records at or after `from`, oldest first.
    pub(crate) fn since(&self, from: Revision) -> impl Iterator<Item = (Revision, &'a Stored)> {
        self.history.since(from).map(|at| (at, self.space.records.get(at)))
    }
}
