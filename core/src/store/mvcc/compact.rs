//! Compaction: history below a revision becomes unreadable at once, and is removed in steps.
//!
//! ```text
//!   compacted   ----------------------------|           reads and watches below it are refused
//!   finished    ------------|                           there is nothing left to remove up to here
//!   changes     a3  b4  a5  |  b7  x8  a9   |  b12
//!                           |--- sweep ---->|           a9 replaced a5, and b7 replaced b4
//! ```
//! Of the changes up to the compact revision, the newest one of each key is kept, unless it is a
//! tombstone from before that revision (KV-25). A tombstone *at* the compact revision is kept: a
//! watch from there still sees that delete.
//!
//! A record is removed because of a later change of its key, or because it is a tombstone. So a
//! sweep only visits the changes since the last finished compaction, and removes the older ones of
//! their keys. Keys that did not change cost nothing.
//!
//! Invariants:
//! - Z1. What can be read at the compact revision and above does not depend on the progress of
//!   removal.
//! - Z2. The oldest changes of a key are removed first.
//! - Z3. Nothing is removed that a pin keeps (`pins.rs`).
//!
//! Not here: the rows of removed records, and answers that wait for removal (`store/compact.rs`).

use alloc::borrow::Cow;
use alloc::vec::Vec;

use super::pins::Pins;
use super::records::Stored;
use super::{KeySpace, Kind, Record, Revision};
use crate::api::Refusal;

/// The compact revision, and the progress of removal.
#[derive(Clone, Debug, Default)]
pub struct Removal {
    /// The compact revision, which limits reads.
    compacted: Option<i64>,
    /// The newest compact revision up to which removal is finished.
    finished: Option<i64>,
    /// The compact revision up to which a sweep removes, and the next change to visit.
    sweep: Option<(i64, Revision)>,
    /// The readers that still need history compacted since.
    pub pins: Pins,
}

/// What is left to do after a step of removal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Left {
    /// Nothing: all compacted history is removed.
    Nothing,
    /// More steps.
    More,
    /// More steps, but not before a pin or freeze is dropped.
    Pinned,
}

impl Removal {
    /// The state after a restart. A removal that was not finished begins again (KV-28).
    pub fn at(compacted: Option<i64>, finished: Option<i64>) -> Self {
        assert!(
            finished <= compacted,
            "Z1: removed up to {finished:?}, compacted at {compacted:?}"
        );
        let mut removal = Self { compacted, finished, ..Self::default() };
        if let Some(compacted) = compacted.filter(|compacted| finished < Some(*compacted)) {
            removal.pins.seal(compacted);
        }
        removal
    }

    /// The compact revision.
    pub fn compacted(&self) -> Option<i64> {
        self.compacted
    }

    /// The newest compact revision up to which removal is finished.
    pub fn finished(&self) -> Option<i64> {
        self.finished
    }

    /// The compact revision up to which removal has begun.
    fn begun(&self) -> Option<i64> {
        self.sweep.map(|(target, _)| target).or(self.finished)
    }

    /// Whether the pairs that existed at a revision are still there.
    pub fn keeps(&self, at: i64) -> bool {
        self.begun().is_none_or(|begun| begun <= at)
    }

    fn left(&self) -> Left {
        match self.sweep {
            None if self.finished == self.compacted => Left::Nothing,
            Some(_) | None if self.pins.is_frozen() => Left::Pinned,
            None if self.pins.hold() => Left::Pinned,
            Some(_) | None => Left::More,
        }
    }
}

impl KeySpace {
    /// Sets the compact revision (KV-24, KV-27).
    pub fn compact(&mut self, revision: i64) -> Result<(), Refusal> {
        if revision <= self.window().compacted() {
            return Err(Refusal::Compacted);
        }
        if revision > self.revision() {
            return Err(Refusal::FutureRevision);
        }
        self.removal.compacted = Some(revision);
        self.removal.pins.seal(revision);
        Ok(())
    }

    /// Removes a part of the compacted history, and visits at most `budget` changes.
    pub fn sweep(&mut self, budget: usize) -> (Vec<(Revision, Stored)>, Left) {
        if self.removal.pins.is_frozen() {
            return (Vec::new(), self.removal.left());
        }
        let begin = Revision { main: self.removal.finished.unwrap_or(0), sub: 0 };
        if self.removal.sweep.is_none() {
            self.removal.sweep = self.removal.pins.release().map(|target| (target, begin));
        }
        let Some((target, next)) = self.removal.sweep else {
            return (Vec::new(), self.removal.left());
        };
        let changes = self.records.since(next).take_while(|(at, _)| at.main <= target);
        let changes: Vec<Revision> = changes.take(budget).map(|(at, _)| at).collect();
        match changes.last() {
            Some(last) if changes.len() == budget => {
                let next = Revision { sub: last.sub + 1, ..*last };
                self.removal.sweep = Some((target, next));
            }
            Some(_) | None => {
                (self.removal.sweep, self.removal.finished) = (None, Some(target));
            }
        }
        let mut removed = Vec::new();
        for at in changes {
            self.drop_before(at, target, &mut removed);
        }
        (removed, self.removal.left())
    }

    /// Removes the changes of a key before `at`, and also the one at `at` unless removal up to `target`
    /// keeps it (Z2).
    fn drop_before(&mut self, at: Revision, target: i64, removed: &mut Vec<(Revision, Stored)>) {
        let stored = self.records.get(at);
        let stays = stored.kind() == Kind::Put || at.main == target;
        let history = self.index.get(stored.key()).expect("M3: a record has a history");
        let revisions: Vec<Revision> = history.until(at, !stays).collect();
        if revisions.is_empty() {
            return; // The common case: the key has no other change.
        }
        self.index.forget(stored.key(), revisions.len());
        for at in revisions {
            let stored = self.records.remove(at);
            if let Some(archiving) = &mut self.archiving {
                archiving.forget(at, stored.len());
            }
            removed.push((at, stored));
        }
    }

    /// The records that are left when removal is finished, oldest first.
    pub fn kept(&self) -> impl Iterator<Item = (Revision, Cow<'_, Record>)> {
        let kept = self.records.iter().filter(|(at, stored)| self.is_kept(*at, stored.key()));
        let mut reader = self.reader();
        kept.map(move |(at, stored)| (at, reader.load(at, stored)))
    }

    /// Whether removal keeps a record (KV-25).
    fn is_kept(&self, at: Revision, key: &[u8]) -> bool {
        let compacted = self.compacted();
        if at.main >= compacted {
            return true; // At the compact revision itself, every record is the newest of its key.
        }
        let history = self.index.get(key).expect("M3: a record has a history");
        history.at(compacted) == Some(at)
    }
}
