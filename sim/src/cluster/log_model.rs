//! A model of one member's log and hard state, as the Raft checker sees them: terms and hashes, no
//! commands.
//!
//! The Raft checker applies every write that a member requests to this model, so it knows what the
//! member's disk must contain without reading it.

use std::collections::VecDeque;

use quorate_core::raft::Entry;
use quorate_core::types::{HardState, Index, LogId, Term};
use quorate_core::wal::Write;

use crate::base::keyed_rng::fold;

/// Identifies an entry: two entries at the same index are equal if their digests are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EntryDigest {
    /// Its term.
    pub term: Term,
    /// The hash of its command.
    pub hash: u64,
}

impl EntryDigest {
    /// Computes the digest of an entry.
    #[must_use]
    pub(crate) fn of(entry: &Entry) -> Self {
        Self { term: entry.term, hash: fold(&entry.command) }
    }
}

/// A write to the log, with digests instead of entries.
#[derive(Clone, Debug)]
pub(crate) struct LogWrite {
    /// The write's number.
    pub number: u64,
    /// The hard state after it.
    pub hard: HardState,
    /// The index of the first entry.
    pub first: Index,
    /// The entries.
    pub entries: Vec<EntryDigest>,
    /// The entry up to which the log may be discarded.
    pub discard: Option<LogId>,
}

impl LogWrite {
    /// Converts a WAL write of the core.
    #[must_use]
    pub(crate) fn of(write: &Write) -> Self {
        Self {
            number: write.number,
            hard: write.hard_state,
            first: write.entries.first().map_or(Index(0), |entry| entry.index),
            entries: write.entries.iter().map(EntryDigest::of).collect(),
            discard: write.compact_through,
        }
    }
}

/// One state of a member's log and hard state.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogModel {
    /// Term and vote.
    pub hard: HardState,
    /// The entry that precedes the first retained one.
    pub base: LogId,
    entries: VecDeque<EntryDigest>,
}

impl LogModel {
    /// Creates a model from the state that a restart recovered.
    #[must_use]
    pub(crate) fn new(hard: HardState, base: LogId, entries: &[Entry]) -> Self {
        Self { hard, base, entries: entries.iter().map(EntryDigest::of).collect() }
    }

    /// The last index.
    #[must_use]
    pub(crate) fn last(&self) -> Index {
        Index(self.base.index.0 + self.entries.len() as u64)
    }

    /// The last entry.
    #[must_use]
    pub(crate) fn last_id(&self) -> LogId {
        let index = self.last();
        LogId { index, term: self.term_at(index).unwrap_or_default() }
    }

    /// Returns the entry at `index`, or `None` at the base or outside the log.
    #[must_use]
    pub(crate) fn at(&self, index: Index) -> Option<EntryDigest> {
        let offset = index.0.checked_sub(self.base.index.0 + 1)?;
        self.entries.get(offset as usize).copied()
    }

    /// Returns the term at `index`, which may be the base.
    #[must_use]
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        self.at(index).map(|digest| digest.term)
    }

    /// Whether it holds an entry of this term at this index, or has discarded it.
    #[must_use]
    pub(crate) fn covers(&self, index: Index, term: Term) -> bool {
        index <= self.base.index || self.term_at(index) == Some(term)
    }

    /// Applies a write. Returns how many entries it has replaced.
    pub(crate) fn apply(&mut self, change: &LogWrite) -> usize {
        self.hard = change.hard;
        let mut replaced = 0;
        if let Some(discard) = change.discard {
            self.discard(discard);
        }
        if !change.entries.is_empty() {
            let keep = change.first.0.saturating_sub(self.base.index.0 + 1) as usize;
            replaced = self.entries.len().saturating_sub(keep);
            self.entries.truncate(keep);
            self.entries.extend(&change.entries);
        }
        replaced
    }

    /// Discards the log up to an entry. If it does not hold that entry, a snapshot has replaced all
    /// of it.
    fn discard(&mut self, discard: LogId) {
        if self.term_at(discard.index) == Some(discard.term) {
            let gone = discard.index.0.saturating_sub(self.base.index.0) as usize;
            self.entries.drain(..gone);
        } else {
            self.entries.clear();
        }
        self.base = discard;
    }

    /// Whether `rest` equals this state, except for a prefix that it omits because the store covers
    /// it.
    #[must_use]
    pub(crate) fn ends_with(&self, rest: &Self) -> bool {
        let from = self.base.index.max(rest.base.index).0 + 1;
        rest.hard == self.hard
            && rest.last() == self.last()
            && (from..=self.last().0).all(|index| rest.at(Index(index)) == self.at(Index(index)))
    }

    /// Whether a recovered log matches this state. It may start earlier, because discarded entries
    /// need not be removed immediately.
    #[must_use]
    pub(crate) fn matches_recovered(&self, recovered: &Self) -> bool {
        let from = self.base.index.0 + 1;
        recovered.hard == self.hard
            && recovered.last() == self.last()
            && recovered.base.index <= self.base.index
            && (from..=self.last().0)
                .all(|index| recovered.at(Index(index)) == self.at(Index(index)))
    }
}
