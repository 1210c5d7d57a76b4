//! The history of one key: the revisions of its changes, in order, and its generations.
//!
//! ```text
//!   changes      3.0   5.0   8.2x  11.0  12.1x          x: a tombstone
//!                |--------------|  |---------|          two generations
//!   at(2) = none   at(6) = 5.0   at(8) = none   at(11) = 11.0   at(99) = none
//! ```
//! A generation begins with the first put and ends with a tombstone. The key exists at a revision
//! if its newest change up to that one is a put. Create revision and version are in the records, so
//! a history needs only revisions. Most keys have a single change, which needs no allocation.
//!
//! Invariants:
//! - H1. The changes have strictly rising main revisions: a key changes at most once in each
//!   (KV-6).
//! - H2. A tombstone follows a put (KV-5), unless that was removed by compaction.
//! - H3. Compaction removes the oldest changes first; a history without changes is removed from the
//!   index.
//!
//! Not here: the keys (`key_index.rs`), the written pairs (`record.rs`).

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use super::Revision;

/// One change of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Change {
    // With a `Revision` as a field, padding would cost every key 8 bytes more.
    main: i64,
    sub: u32,
    tombstone: bool,
}

/// All changes of one key, oldest first; at least one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum History {
    /// The common case, without an allocation.
    One(Change),
    /// Compaction takes them from the front one by one. Boxed: otherwise every history would be as large as a queue.
    #[expect(clippy::box_collection, reason = "16 bytes instead of 32 for every key")]
    Many(Box<VecDeque<Change>>),
}

#[cfg(target_pointer_width = "64")]
const _: () = assert!(size_of::<History>() == 16, "every key pays for it");

impl Change {
    /// A put.
    pub fn put(at: Revision) -> Self {
        Self { main: at.main, sub: at.sub, tombstone: false }
    }

    /// A delete.
    pub fn delete(at: Revision) -> Self {
        Self { main: at.main, sub: at.sub, tombstone: true }
    }

    /// Whether it ends a generation.
    pub fn is_delete(&self) -> bool {
        self.tombstone
    }

    /// Its revision.
    pub fn at(&self) -> Revision {
        Revision { main: self.main, sub: self.sub }
    }

    /// The revision of the key's pair after this change, if the key exists then.
    fn exists(&self) -> Option<Revision> {
        (!self.tombstone).then_some(self.at())
    }
}

impl History {
    /// Appends a change.
    pub fn push(&mut self, change: Change) {
        let last = self.last();
        assert!(change.main > last.main, "H1: {} after {}", change.at(), last.at());
        assert!(!(change.tombstone && last.tombstone), "H2: {} deletes nothing", change.at());
        match self {
            Self::One(first) => *self = Self::Many(Box::new([*first, change].into())),
            Self::Many(changes) => changes.push_back(change),
        }
    }

    /// The newest change.
    pub fn last(&self) -> Change {
        self.get(self.len() - 1)
    }

    /// The revision of the present pair, if the key exists.
    pub fn live(&self) -> Option<Revision> {
        self.last().exists()
    }

    /// The revision of the pair at a main revision, if the key existed then.
    pub fn at(&self, main: i64) -> Option<Revision> {
        let later = self.count_while(|change| change.main <= main);
        self.get(later.checked_sub(1)?).exists()
    }

    /// The changes before the main revision of `at`, oldest first; with `itself`, also the one in
    /// it.
    pub fn until(&self, at: Revision, itself: bool) -> impl Iterator<Item = Revision> {
        let before =
            self.count_while(|change| change.main < at.main || (itself && change.main == at.main));
        (0..before).map(|place| self.get(place).at())
    }

    /// Drops the oldest changes. Returns whether any is left; if not, the history must be removed.
    pub fn forget(&mut self, oldest: usize) -> bool {
        let left = self.len() - oldest;
        match self {
            Self::One(_) => {}
            Self::Many(_) if left == 1 => *self = Self::One(self.last()),
            Self::Many(changes) => {
                changes.drain(..oldest);
                // Not each time: that moves all which are left.
                if changes.capacity() > 3 * left {
                    changes.shrink_to(left + left / 2);
                }
            }
        }
        left > 0
    }

    fn len(&self) -> usize {
        match self {
            Self::One(_) => 1,
            Self::Many(changes) => changes.len(),
        }
    }

    fn get(&self, place: usize) -> Change {
        match self {
            Self::One(change) => *change,
            Self::Many(changes) => changes[place],
        }
    }

    /// How many changes there are before the first one that is not `early`.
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
    fn the_changes_that_stay_are_seldom_moved_while_older_ones_go() {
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
