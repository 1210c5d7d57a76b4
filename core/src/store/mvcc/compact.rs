//! Compaction makes old history unreadable immediately, and removes it incrementally.
//!
//! ```text
//!   compacted   ----------------------------|           reads and watches below it are rejected
//!   finished    ------------|                           there is nothing left to remove up to here
//!   changes     a3  b4  a5  |  b7  x8  a9   |  b12
//!                           |--- sweep ---->|           a9 replaced a5, and b7 replaced b4
//! ```
//!
//! Each key keeps its latest change at or below the compact revision, unless that is a tombstone
//! below it (KV-25). All changes *at* the compact revision stay, including tombstones, so that a
//! watch starting there sees them.
//!
//! Only superseded records and tombstones are removed. A sweep therefore visits just the changes
//! since the last finished compaction and removes their predecessors. Unchanged keys cost nothing.
//!
//! Invariants:
//! - Reads at or above the compact revision do not depend on the progress of removal.
//! - A key's changes are removed oldest first.
//! - A pinned record is either not removed (`pins.rs`), or retained (`retained.rs`).
//!
//! `store/compact.rs` deletes the backend rows and handles requests that wait for removal.

use alloc::vec::Vec;
use core::iter;

use super::pins::Pins;
use super::{KeySpace, Kind, Record, Revision, Spill, Stored, blocking};
use crate::api::RequestError;

/// A step that may retain records ends once it has removed this many bytes, to bound the copying.
pub(crate) const MAX_SPILL_BYTES: usize = 4 << 20;

/// A record that a step has removed.
#[derive(Debug)]
pub(crate) struct Removed {
    pub at: Revision,
    pub stored: Stored,
    /// The first main revision at which it was no longer visible.
    pub superseded: i64,
}

/// The compact revision, and the progress of removal.
#[derive(Clone, Debug, Default)]
pub(crate) struct Removal {
    /// The compact revision, which limits reads.
    compacted: Option<i64>,
    /// The newest compact revision up to which removal is finished.
    finished: Option<i64>,
    /// The compact revision when the store was loaded. Its rows may come from the middle of a
    /// sweep, so any history below this may be missing.
    loaded: Option<i64>,
    /// The running sweep's target revision, and the next change to visit.
    sweep: Option<(i64, Revision)>,
    /// The readers that delay removal.
    pub pins: Pins,
}

/// The work that remains after a removal step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Left {
    /// All compacted history is removed.
    Nothing,
    /// Another step can run now.
    More,
    /// Removal is blocked until a pin or freeze is dropped.
    Pinned,
}

impl Removal {
    /// Restores the state after a restart. An unfinished removal starts over (KV-28).
    pub(crate) fn at(compacted: Option<i64>, finished: Option<i64>) -> Self {
        assert!(finished <= compacted, "removed up to {finished:?}, compacted at {compacted:?}");
        let mut removal = Self { compacted, finished, loaded: compacted, ..Self::default() };
        if let Some(compacted) = compacted.filter(|compacted| finished < Some(*compacted)) {
            removal.pins.seal(compacted);
        }
        removal
    }

    pub(crate) fn compacted(&self) -> Option<i64> {
        self.compacted
    }

    pub(crate) fn finished(&self) -> Option<i64> {
        self.finished
    }

    /// The compact revision up to which removal may have begun.
    fn begun(&self) -> Option<i64> {
        self.sweep.map(|(target, _)| target).or(self.finished).max(self.loaded)
    }

    /// Whether all records that were live at revision `at` are still stored.
    pub(crate) fn keeps(&self, at: i64) -> bool {
        self.begun().is_none_or(|begun| begun <= at)
    }

    /// Returns the remaining work, if readers allow removal up to `limit`.
    fn left(&self, limit: Option<i64>) -> Left {
        match self.sweep {
            None if self.finished == self.compacted => Left::Nothing,
            None if limit <= self.finished => Left::Pinned,
            Some((target, _)) if limit < Some(target) => Left::Pinned,
            Some(_) | None => Left::More,
        }
    }
}

impl KeySpace {
    /// Sets the compact revision (KV-24, KV-27).
    pub(crate) fn compact(&mut self, revision: i64) -> Result<(), RequestError> {
        if revision <= self.window().compacted() {
            return Err(RequestError::Compacted);
        }
        if revision > self.revision() {
            return Err(RequestError::FutureRevision);
        }
        self.begin_compaction_hash(revision);
        self.removal.compacted = Some(revision);
        self.removal.pins.seal(revision);
        Ok(())
    }

    /// Runs one removal step over at most `budget` changes, and returns the removed records.
    /// Without a `spill`, it waits for claims instead of retaining their records.
    pub(crate) fn remove_compacted(
        &mut self,
        budget: usize,
        spill: Option<&mut Spill>,
    ) -> (Vec<Removed>, Left) {
        let (limit, mut claims) = self.removal.pins.limit(spill.is_some());
        let left = self.removal.left(limit);
        let (Left::More, Some(newest)) = (left, limit) else { return (Vec::new(), left) };
        let begin = Revision { main: self.removal.finished.unwrap_or(0), sub: 0 };
        let (target, mut next) = self.removal.sweep.unwrap_or((newest, begin));
        self.removal.pins.release(target);
        claims.retain(|claim| claim.compacted < Some(target));
        let changes = self.records.since(next).take_while(|(at, _)| at.main <= target);
        let changes: Vec<Revision> = changes.take(budget).map(|(at, _)| at).collect();
        let (mut removed, mut bytes, mut is_done) = (Vec::new(), 0, changes.len() < budget);
        for at in changes {
            if bytes >= MAX_SPILL_BYTES && !claims.is_empty() {
                is_done = false;
                break;
            }
            let before = removed.len();
            self.drop_before(at, target, &mut removed);
            bytes += removed[before..].iter().map(|it| it.stored.len()).sum::<usize>();
            next = at.successor();
        }
        self.removal.sweep = Some((target, next));
        if is_done {
            (self.removal.sweep, self.removal.finished) = (None, Some(target));
        }
        if let Some(spill) = spill.filter(|_| !claims.is_empty()) {
            self.retain(&removed, &claims, spill);
        }
        self.check_invariants();
        (removed, self.removal.left(limit))
    }

    /// Removes the predecessors of the change at `at`, and the change itself if it is a
    /// tombstone below `target`.
    fn drop_before(&mut self, at: Revision, target: i64, removed: &mut Vec<Removed>) {
        let stored = self.records.get(at);
        let stays = stored.kind() == Kind::Put || at.main == target;
        let history = self.index.get(stored.key()).expect("a record has a history");
        let revisions: Vec<Revision> = history.until(at, !stays).collect();
        if revisions.is_empty() {
            return; // The common case: the key has no other change.
        }
        self.index.forget(stored.key(), revisions.len());
        let superseded = at.main; // The visits of earlier changes removed their predecessors.
        for at in revisions {
            let stored = self.records.remove(at);
            if let Some(archiving) = &mut self.archiving {
                archiving.forget(at, stored.len());
            }
            removed.push(Removed { at, stored, superseded });
        }
    }

    /// Returns the records that survive compaction, oldest first.
    pub(crate) fn kept(&self) -> impl Iterator<Item = (Revision, Record)> {
        let committed = self.records.iter().take_while(|(at, _)| at.main <= self.revision);
        let kept = committed.filter(|(at, stored)| self.is_kept(*at, stored.key()));
        kept.map(|found| {
            (
                found.0,
                blocking(|values| self.read(found, iter::empty, 1, values).map(Record::clone)),
            )
        })
    }

    /// Whether a record survives compaction (KV-25).
    fn is_kept(&self, at: Revision, key: &[u8]) -> bool {
        let compacted = self.compacted();
        if at.main >= compacted {
            return true;
        }
        let history = self.index.get(key).expect("a record has a history");
        history.at(compacted) == Some(at)
    }
}
