//! The revisions at which one key changed.
//!
//! ```text
//!   changes      3.0   5.0   8.2x  11.0  12.1x          x: a tombstone
//!                |--------------|  |---------|          two generations
//!   at(2) = none   at(6) = 5.0   at(8) = none   at(11) = 11.0   at(99) = none
//! ```
//!
//! A generation runs from a put to the next tombstone. The key is *live* at a revision if its
//! latest change up to then is a put. Records store the create revision and version, so a history
//! needs only revisions. Most keys have a single change, which needs no allocation.
//!
//! Invariants:
//! - Revisions strictly increase. Several changes may share a main revision (KV-6).
//! - A tombstone follows a put (KV-5), unless compaction has removed that put.
//! - Compaction removes the oldest changes first, and drops empty histories from the index.

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use super::Revision;

/// One change of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Change {
    // Embedding a `Revision` would add 8 bytes of padding per key.
    main: i64,
    sub: u32,
    tombstone: bool,
}

/// The changes of one key, oldest first. Never empty.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum History {
    /// The common case, without an allocation.
    One(Change),
    /// A deque, because compaction pops from the front. Boxed to keep the enum small.
    #[expect(clippy::box_collection, reason = "16 bytes instead of 32 for every key")]
    Many(Box<VecDeque<Change>>),
}

#[cfg(target_pointer_width = "64")]
const _: () = assert!(size_of::<History>() == 16, "every key pays for it");

impl Change {
    pub(crate) fn put(at: Revision) -> Self {
        Self { main: at.main, sub: at.sub, tombstone: false }
    }

    pub(crate) fn delete(at: Revision) -> Self {
        Self { main: at.main, sub: at.sub, tombstone: true }
    }

    pub(crate) fn is_delete(&self) -> bool {
        self.tombstone
    }

    pub(crate) fn at(&self) -> Revision {
        Revision { main: self.main, sub: self.sub }
    }

    /// Returns the revision of this change, unless it is a tombstone.
    fn exists(&self) -> Option<Revision> {
        (!self.tombstone).then_some(self.at())
    }
}

impl History {
    pub(crate) fn push(&mut self, change: Change) {
        let last = self.last();
        assert!(
            change.at() > last.at(),
            "revisions must increase: {} after {}",
            change.at(),
            last.at()
        );
        assert!(
            !(change.tombstone && last.tombstone),
            "the tombstone {} deletes nothing",
            change.at()
        );
        match self {
            Self::One(first) => *self = Self::Many(Box::new([*first, change].into())),
            Self::Many(changes) => changes.push_back(change),
        }
    }

    pub(crate) fn last(&self) -> Change {
        self.get(self.len() - 1)
    }

    /// Returns the revision of the current version, if the key is live.
    pub(crate) fn live(&self) -> Option<Revision> {
        self.last().exists()
    }

    /// Returns the revision of the version visible at `main`, if the key was live then.
    pub(crate) fn at(&self, main: i64) -> Option<Revision> {
        let later = self.count_while(|change| change.main <= main);
        self.get(later.checked_sub(1)?).exists()
    }

    /// Returns the revision of the version that the change at `at` replaced, if the key was live.
    pub(crate) fn replaced_by(&self, at: Revision) -> Option<Revision> {
        let earlier = self.count_while(|change| change.at() < at);
        self.get(earlier.checked_sub(1)?).exists()
    }

    /// Returns the first change after revision `main`.
    pub(crate) fn first_after(&self, main: i64) -> Option<Revision> {
        let earlier = self.count_while(|change| change.main <= main);
        (earlier < self.len()).then(|| self.get(earlier).at())
    }

    /// Returns the changes before `at.main`, oldest first. `itself` extends that through `at`.
    pub(crate) fn until(&self, at: Revision, itself: bool) -> impl Iterator<Item = Revision> {
        let before =
            self.count_while(|change| change.main < at.main || (itself && change.at() <= at));
        (0..before).map(|position| self.get(position).at())
    }

    /// Returns the changes at or after `from`, oldest first.
    pub(crate) fn since(&self, from: Revision) -> impl Iterator<Item = Revision> {
        let earlier = self.count_while(|change| change.at() < from);
        (earlier..self.len()).map(|position| self.get(position).at())
    }

    /// Drops the first `oldest` changes. Returns false if none remain, in which case the caller
    /// must remove the history.
    pub(crate) fn forget(&mut self, oldest: usize) -> bool {
        let left = self.len() - oldest;
        match self {
            Self::One(_) => {}
            Self::Many(_) if left == 1 => *self = Self::One(self.last()),
            Self::Many(changes) => {
                changes.drain(..oldest);
                // Shrinking copies the remaining changes, so amortize it.
                if changes.capacity() > 3 * left {
                    changes.shrink_to(left + left / 2);
                }
            }
        }
        left > 0
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::One(_) => 1,
            Self::Many(changes) => changes.len(),
        }
    }

    fn get(&self, position: usize) -> Change {
        match self {
            Self::One(change) => *change,
            Self::Many(changes) => changes[position],
        }
    }

    /// Returns the number of leading changes that satisfy `early`.
    fn count_while(&self, early: impl Fn(&Change) -> bool) -> usize {
        match self {
            Self::One(change) => usize::from(early(change)),
            Self::Many(changes) => changes.partition_point(early),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removing_old_changes_rarely_moves_the_rest() {
        let put = |main| Change::put(Revision { main, sub: 0 });
        let mut history = History::One(put(1));
        (2..=4096).for_each(|main| history.push(put(main)));
        let newest = |history: &History| match history {
            History::One(change) => core::ptr::from_ref(change),
            History::Many(changes) => core::ptr::from_ref(&changes[changes.len() - 1]),
        };
        let mut moves = 0;
        for gone in 1..4096 {
            let before = newest(&history);
            assert!(history.forget(1));
            moves += usize::from(newest(&history) != before);
            assert_eq!((history.at(gone), history.at(gone + 1)), (None, Some(put(gone + 1).at())));
        }
        assert!(moves <= 12, "{moves} moves");
    }
}
