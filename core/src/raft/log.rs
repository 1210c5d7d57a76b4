//! [`quorate_raft::Log`] under the method names of this crate's API.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_raft::LogEntry;
use ref_cast::RefCast;

use crate::entry::Entry;
use crate::planted::Bug;
use crate::quorum::Configuration;
use crate::types::{Index, LogId, NodeId, Term};

/// A member's Raft log.
#[derive(Clone, Debug, RefCast)]
#[repr(transparent)]
pub struct Log(quorate_raft::Log<Entry>);

impl Log {
    /// See [`quorate_raft::Log::new`].
    #[must_use]
    pub fn new(base: LogId, entries: Vec<Entry>, applied: LogId, voters: Configuration) -> Self {
        Self(quorate_raft::Log::new(base, entries, applied, voters))
    }

    /// Has no effect. Planted bugs are edits in `sim/bugs/`.
    #[must_use]
    pub fn with_planted(self, _: Option<Bug>) -> Self {
        self
    }

    /// Appends a leader's new command.
    pub fn append(&mut self, term: Term, command: Bytes) -> LogId {
        self.0.append(term, |id| Entry::new(id, command))
    }

    /// Returns the size of the uncommitted commands.
    #[must_use]
    pub fn uncommitted_bytes(&self) -> u64 {
        self.bytes_between(self.committed(), self.last().index)
    }

    forward! { &Self, Log, (.0):
        last() -> LogId = last;
        base() -> LogId = base;
        memory_base() -> Index = memory_base;
        committed() -> Index = commit_index;
        durable() -> Index = durable_index;
        applying() -> Index = applying_index;
        configuration() -> &Configuration = membership;
        may_count(node: NodeId) -> bool = may_be_voter;
        configured_at() -> Index = membership_index;
        bytes_between(after: Index, last: Index) -> u64 = bytes_between;
        tail(last: Index, bytes: u64) -> Index = tail;
        term_at(index: Index) -> Option<Term> = term;
        holds(id: LogId) -> bool = contains;
        newest_not_above(other: LogId) -> LogId = last_possible_match;
        slice(first: Index, max_bytes: usize) -> Vec<Entry> = slice;
        has_unwritten() -> bool = has_unwritten;
        has_applicable() -> bool = has_applicable;
    }

    forward! { &mut Self, Log, (.0):
        merge(prev_log: LogId, entries: Vec<Entry>) -> Index = merge;
        commit_to(index: Index) = commit_to;
        take_unwritten(number: u64) -> Vec<Entry> = take_unwritten;
        written(number: u64) = persisted;
        take_applicable(limit: u64) -> Vec<Entry> = take_applicable;
        unload(index: Index) = evict;
        discard(index: Index) -> LogId = compact;
        begin_behind(snapshot: LogId, configuration: Configuration) = restore;
    }
}
