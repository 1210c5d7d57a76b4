//! Tracks the bounds of the Raft log and the first entry of each term.
//!
//! ```text
//!   index  1 .. 4   5   6   7   8   9  10
//!   term   dropped  2   2   2   5   5   6        base 4@2, last 10@6, terms [3@2, 8@5, 10@6]
//! ```
//!
//! This is enough for the planner to assert that the log stays valid. Recovery validates what it
//! reads with the same functions.
//!
//! After old segments are removed, recovery may not see the first entries after the base. They are
//! *unknown*, and exempt from checks, until a discard mark covers them.
//!
//! Invariant: the log has no gaps, its terms never decrease, and nothing up to the base ever
//! changes (Raft §5.3, §7).

use alloc::vec::Vec;

use crate::types::{Index, LogId, Term};

/// The indexes and terms of a log, without its commands.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Outline {
    base: LogId,
    last: LogId,
    /// The first known entry of each term, in order. No entry after `terms[0]` is unknown.
    terms: Vec<LogId>,
}

impl Outline {
    /// Creates an outline in which the entries between `base` and `last` are unknown.
    pub(super) fn new(base: LogId, last: LogId) -> Self {
        Self { base, last, terms: Vec::new() }
    }

    /// Returns the last discarded entry.
    pub(super) fn base(&self) -> LogId {
        self.base
    }

    pub(super) fn last(&self) -> LogId {
        self.last
    }

    /// Whether `id` can be written at its index without leaving a gap, lowering the term or
    /// replacing a discarded entry.
    pub(super) fn accepts(&self, id: LogId) -> bool {
        id.index > self.base.index
            && id.index.prev() <= self.last.index
            && id.term > Term(0)
            && self.term_at(id.index.prev()).is_none_or(|term| term <= id.term)
    }

    /// Truncates the log at `id.index` and appends `id`.
    pub(super) fn push(&mut self, id: LogId) {
        assert!(
            self.accepts(id),
            "cannot append {id} to the log from {} to {}",
            self.base,
            self.last
        );
        while self.terms.pop_if(|start| start.index >= id.index).is_some() {}
        if self.terms.last().is_none_or(|start| start.term != id.term) {
            self.terms.push(id);
        }
        self.last = id;
    }

    /// Whether the log contains `mark`, so that later entries may be retained (Raft §7). An unknown
    /// entry is assumed to match.
    pub(super) fn contains(&self, mark: LogId) -> bool {
        mark.index > self.base.index
            && mark.index <= self.last.index
            && self.term_at(mark.index).is_none_or(|term| term == mark.term)
    }

    /// Discards the entries up to `mark`, which the log must contain.
    pub(super) fn discard(&mut self, mark: LogId) {
        assert!(
            self.contains(mark),
            "{mark} is not in the log from {} to {}",
            self.base,
            self.last
        );
        self.base = mark;
        // Keep the mark's term, which may continue after it.
        let covering = self.terms.iter().rposition(|start| start.index <= mark.index);
        self.terms.drain(..covering.unwrap_or(0));
    }

    /// Discards the entire log and restarts it after `mark` (Raft §7).
    pub(super) fn restart(&mut self, mark: LogId) {
        assert!(self.base.index < mark.index, "the log cannot restart at {mark}");
        *self = Self::new(mark, mark);
    }

    /// Returns the term of the entry at `index`, if it exists and is known.
    fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        if index == self.last.index {
            return Some(self.last.term);
        }
        let known = self.terms.iter().rev().find(|start| start.index <= index);
        known.filter(|_| index < self.last.index).map(|start| start.term)
    }
}
