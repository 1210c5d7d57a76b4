//! A node's copy of the replicated log, held in memory (§5.3).
//!
//! ```text
//!          base         applying       durable      commit_index     last
//!   ---------+--------------+-------------+--------------+-------------+
//!   compacted| passed to the| on this     | committed    | appended    |
//!            | state machine| node's disk |              |             |
//! ```
//!
//! `durable` and `commit_index` can be in either order, because a quorum need not include this
//! node. An entry is applied only when it is both committed and durable.
//!
//! Indexes are consecutive, terms never decrease, and a committed entry is never replaced.

mod sizes;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use self::sizes::Sizes;
use crate::{Entry, Index, LogEntry, LogId, NodeId, Quorum, Term};

/// A node's log, and how much of it is durable, committed and applied.
///
/// [`Node::log`](crate::Node::log) gives read-only access. The methods that change a log are the
/// algorithm's own steps, and panic rather than violate its invariants.
#[derive(Clone, Debug)]
pub struct Log<E: LogEntry = Entry> {
    base: LogId,
    entries: VecDeque<E>,
    commit_index: Index,
    durable: Index,
    applying: Index,
    /// The first entry that is not part of any write yet.
    unwritten: Index,
    /// The number and last index of each unconfirmed write.
    pending_writes: VecDeque<(u64, Index)>,
    /// A committed membership followed by all later ones, each with the index of its entry.
    memberships: Vec<(Index, E::Membership)>,
    /// Commands through this index have been dropped from memory.
    evicted: Index,
    sizes: Sizes,
}

impl<E: LogEntry> Log<E> {
    /// Restores a log from storage. The arguments are as in [`InitialState`](crate::InitialState).
    pub fn new(base: LogId, entries: Vec<E>, applied: LogId, membership: E::Membership) -> Self {
        let last = entries.last().map_or(base, E::id).index;
        let mut log = Self {
            base,
            entries: VecDeque::with_capacity(entries.len()),
            commit_index: applied.index,
            durable: last,
            applying: applied.index,
            unwritten: last.next(),
            pending_writes: VecDeque::new(),
            memberships: Vec::from([(applied.index, membership)]),
            evicted: Index(0),
            sizes: Sizes::with_capacity(entries.len()),
        };
        entries.into_iter().for_each(|entry| log.push(entry));
        assert!(base.index <= applied.index, "entries between {applied} and {base} are missing");
        assert!(log.contains(applied), "applied entry {applied} is not in the log");
        log.assert_ordered();
        log
    }

    /// Returns the last entry removed by compaction, or `0@0`.
    pub fn base(&self) -> LogId {
        self.base
    }

    /// Returns the last entry, or the base if the log is empty.
    pub fn last(&self) -> LogId {
        self.entries.back().map_or(self.base, E::id)
    }

    /// Returns the index and term of every entry after the base.
    pub fn ids(&self) -> impl DoubleEndedIterator<Item = LogId> {
        self.entries.iter().map(E::id)
    }

    /// Returns the term at `index`, if that is the base or an entry in the log.
    pub fn term(&self, index: Index) -> Option<Term> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        Some(self.entries.get(self.position(index)?)?.id().term)
    }

    /// Whether the log has an entry with this index and term.
    pub fn contains(&self, id: LogId) -> bool {
        self.term(id.index) == Some(id.term)
    }

    /// Returns the last entry whose index and term are both at most those of `other`, or else the
    /// base. A log that contains `other` matches none of our entries between the two.
    pub fn last_possible_match(&self, other: LogId) -> LogId {
        let by_term = self.entries.partition_point(|entry| entry.id().term <= other.term);
        let count = by_term.min(self.count_through(other.index));
        count.checked_sub(1).map_or(self.base, |position| self.entries[position].id())
    }

    /// Returns entries starting at `first`, up to `max_bytes`. The first may exceed the limit.
    /// Returns none unless `first` is after [`Self::memory_base`].
    pub fn slice(&self, first: Index, max_bytes: usize) -> Vec<E> {
        let Some(position) = self.position(first).filter(|_| first > self.evicted) else {
            return Vec::new();
        };
        let mut bytes = 0;
        let fits = |entry: &&E| {
            let fits = bytes == 0 || bytes + entry.size() <= max_bytes;
            bytes += entry.size() + 1;
            fits
        };
        let later = self.entries.range(position.min(self.entries.len())..);
        // With a known length, the result is allocated only once.
        let count = later.clone().take_while(fits).count();
        later.take(count).cloned().collect()
    }

    /// Appends a leader's new entry, which `entry` builds from the ID assigned to it.
    pub fn append(&mut self, term: Term, entry: impl FnOnce(LogId) -> E) -> LogId {
        let last = self.last();
        assert!(term >= last.term, "an entry of term {term} cannot follow {last}");
        let id = LogId { index: last.index.next(), term };
        self.push(entry(id));
        id
    }

    /// Adds the leader's `entries` after `prev_log`, which the log must contain. Returns the last
    /// index that is now known to match the leader's log.
    pub fn merge(&mut self, prev_log: LogId, entries: Vec<E>) -> Index {
        assert!(self.contains(prev_log), "the log does not contain {prev_log}");
        let match_index = Index(prev_log.index.0 + entries.len() as u64);
        self.truncate_conflicts(&entries);
        // Append any new entries not already in the log.
        let last = self.last().index;
        for entry in entries.into_iter().skip_while(|entry| entry.id().index <= last) {
            self.push(entry);
        }
        self.assert_ordered();
        match_index
    }

    /// If an existing entry conflicts with one of the leader's `entries` (same index but different
    /// terms), deletes the existing entry and all that follow it (§5.3).
    ///
    /// Deletes nothing otherwise. The request may be a delayed duplicate, and this node may have
    /// acknowledged later entries since. See [`Self::term`] and [`Self::truncate`].
    fn truncate_conflicts(&mut self, entries: &[E]) {
        let conflicts = |new: &LogId| self.term(new.index).is_some_and(|term| term != new.term);
        if let Some(conflict) = entries.iter().map(E::id).find(conflicts) {
            self.truncate(conflict.index);
        }
    }

    /// Deletes the entry at `from` and all that follow it.
    pub(crate) fn truncate(&mut self, from: Index) {
        assert!(from > self.commit_index, "entry {from} is committed and cannot be replaced");
        let last = from.prev();
        let count = self.count_through(last);
        self.entries.truncate(count);
        self.sizes.truncate(count);
        self.memberships.retain(|(index, _)| *index < from);
        // A write of the deleted entries, finished or not, does not persist their replacements.
        self.durable = self.durable.min(last);
        self.unwritten = self.unwritten.min(from);
        for (_, written) in &mut self.pending_writes {
            *written = last.min(*written);
        }
    }

    /// Returns `commitIndex`: the highest entry known to be committed.
    pub fn commit_index(&self) -> Index {
        self.commit_index
    }

    /// Raises the commit index to `index`. A lower value has no effect.
    pub fn commit_to(&mut self, index: Index) {
        assert!(index <= self.last().index, "cannot commit entry {index}: it is not in the log");
        self.commit_index = self.commit_index.max(index);
    }

    fn push(&mut self, entry: E) {
        let index = entry.id().index;
        if index > self.applying
            && let Some(membership) = entry.membership()
        {
            self.memberships.push((index, membership));
        }
        self.sizes.push(entry.size());
        self.entries.push_back(entry);
    }

    fn position(&self, index: Index) -> Option<usize> {
        usize::try_from(index.0.checked_sub(self.base.index.0 + 1)?).ok()
    }

    /// Returns the number of entries at or before `index`.
    fn count_through(&self, index: Index) -> usize {
        index.0.saturating_sub(self.base.index.0).min(self.entries.len() as u64) as usize
    }

    fn assert_ordered(&self) {
        let last = self.last();
        assert_eq!(last.index.0, self.base.index.0 + self.entries.len() as u64, "a gap in the log");
        if let Some(previous) = self.entries.iter().nth_back(1).map(E::id) {
            assert!(previous.term <= last.term, "entry {last} cannot follow {previous}");
        }
    }
}

/// # Persisting and applying
impl<E: LogEntry> Log<E> {
    /// Returns the last index on this node's stable storage.
    pub fn durable_index(&self) -> Index {
        self.durable
    }

    /// Whether any entry is not part of a write yet.
    pub fn has_unwritten(&self) -> bool {
        self.unwritten <= self.last().index
    }

    /// Assigns all unwritten entries to write `number` and returns them.
    pub fn take_unwritten(&mut self, number: u64) -> Vec<E> {
        let entries = self.slice(self.unwritten, usize::MAX);
        self.unwritten = self.last().index.next();
        self.pending_writes.push_back((number, self.last().index));
        entries
    }

    /// Records that all writes through `number` are durable.
    pub fn persisted(&mut self, number: u64) {
        while let Some((_, last)) = self.pending_writes.pop_front_if(|write| write.0 <= number) {
            self.durable = self.durable.max(last);
        }
    }

    /// Returns the last index passed to the state machine.
    pub fn applying_index(&self) -> Index {
        self.applying
    }

    /// Whether any entry is ready to be passed to the state machine.
    pub fn has_applicable(&self) -> bool {
        self.applying < self.commit_index.min(self.durable)
    }

    /// Returns the next committed and durable entries for the state machine, at most `limit`.
    pub fn take_applicable(&mut self, limit: u64) -> Vec<E> {
        let limit = Index(self.applying.0.saturating_add(limit));
        let last = self.commit_index.min(self.durable).min(limit);
        if last <= self.applying {
            return Vec::new();
        }
        let range = self.count_through(self.applying)..self.count_through(last);
        self.applying = last;
        self.entries.range(range).cloned().collect()
    }
}

/// # Membership changes (§6)
impl<E: LogEntry> Log<E> {
    /// Returns the latest membership in the log, which is in effect even before it is committed.
    pub fn membership(&self) -> &E::Membership {
        &self.memberships.last().expect("the committed membership is never removed").1
    }

    /// Returns the index as of which the latest membership is known.
    pub fn membership_index(&self) -> Index {
        self.memberships.last().map_or(Index(0), |(index, _)| *index)
    }

    /// Whether `id` is a voter in the latest committed membership or in an uncommitted one.
    pub fn may_be_voter(&self, id: NodeId) -> bool {
        self.possible_memberships().any(|membership| membership.is_voter(id))
    }

    /// Returns the latest committed membership and all uncommitted ones.
    pub(crate) fn possible_memberships(&self) -> impl Iterator<Item = &E::Membership> {
        let possible = &self.memberships[self.membership_position(self.commit_index)..];
        possible.iter().map(|(_, membership)| membership)
    }

    /// Returns the position in `memberships` of the one in effect at `index`.
    fn membership_position(&self, index: Index) -> usize {
        self.memberships.partition_point(|(since, _)| *since <= index).saturating_sub(1)
    }
}

/// # Compaction (§7)
impl<E: LogEntry> Log<E> {
    /// Returns the last compacted or evicted index. Only later entries can be sent to a follower.
    pub fn memory_base(&self) -> Index {
        self.base.index.max(self.evicted)
    }

    /// Returns the size of the entries after `after`, through `last`. Evicted commands count.
    pub fn bytes_between(&self, after: Index, last: Index) -> u64 {
        let offset = |index| self.sizes.offset(self.count_through(index));
        offset(last).saturating_sub(offset(after))
    }

    /// Returns the lowest index from which there are at most `bytes` through `last`.
    pub fn tail(&self, last: Index, bytes: u64) -> Index {
        let offset = self.sizes.offset(self.count_through(last)).saturating_sub(bytes);
        Index(self.base.index.0 + self.sizes.count_to_reach(offset) as u64)
    }

    /// Drops the commands through `index` from memory. Their indexes and terms remain.
    pub fn evict(&mut self, index: Index) {
        assert!(index <= self.applying, "cannot evict entry {index} before it is applied");
        if self.memory_base() < index {
            let range = self.count_through(self.memory_base())..self.count_through(index);
            self.entries.range_mut(range).for_each(|entry| *entry = E::noop(entry.id()));
            self.evicted = index;
        }
    }

    /// Removes the entries through `index` and returns the new base.
    pub fn compact(&mut self, index: Index) -> LogId {
        assert!(index <= self.applying, "cannot compact entry {index} before it is applied");
        let count = self.count_through(index);
        let last_removed = self.entries.drain(..count).next_back();
        if let Some(entry) = last_removed {
            self.base = entry.id();
            self.sizes.remove_first(count);
            self.memberships.drain(..self.membership_position(index));
        }
        if self.entries.capacity() > 4 * self.entries.len() + 1024 {
            self.entries.shrink_to(2 * self.entries.len());
            self.sizes.shrink();
        }
        self.base
    }

    /// Makes a received snapshot the base of the log. If the log contains the snapshot's last
    /// entry, it retains the entries that follow; otherwise it discards everything (Figure 13).
    pub fn restore(&mut self, snapshot: LogId, membership: E::Membership) {
        if !self.contains(snapshot) {
            return self.reset(snapshot, membership);
        }
        self.commit_to(snapshot.index);
        self.applying = snapshot.index;
        self.unwritten = self.unwritten.max(snapshot.index.next());
        self.compact(snapshot.index);
        self.memberships.retain(|(index, _)| *index > snapshot.index);
        self.memberships.insert(0, (snapshot.index, membership));
    }

    fn reset(&mut self, snapshot: LogId, membership: E::Membership) {
        assert!(snapshot.index > self.commit_index, "snapshot {snapshot} lacks committed entries");
        assert!(!self.contains(snapshot), "a log that contains {snapshot} must be retained");
        self.durable = self.durable.min(self.commit_index);
        self.base = snapshot;
        self.commit_index = snapshot.index;
        self.applying = snapshot.index;
        self.unwritten = snapshot.index.next();
        self.entries.clear();
        self.sizes.truncate(0);
        self.pending_writes.clear();
        self.memberships = Vec::from([(snapshot.index, membership)]);
    }
}
