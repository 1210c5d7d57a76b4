//! The replicated log of one node, and how far its entries have come (Raft paper §5.3).
//!
//! ```text
//!    base      applying   durable    committed      last
//!  ----+----------+----------+-----------+-----------+
//!      | in the   | handed   | on my     | on a      | received
//!      | store    | to the   | disk      | quorum's  |
//!      |          | store    |           | disks     |
//! ```
//! `durable` and `committed` overtake each other freely: a follower may learn that an entry is
//! committed before its own disk has it, and a leader's disk may be ahead of the quorum's. The
//! store is handed only what is both.
//!
//! Invariants:
//! - L1. Entries follow each other without a gap, and their terms never go down.
//! - L2. The commit index never goes back, and nothing committed is ever replaced.
//! - L3. `durable` covers only entries that are in the log. If an entry is replaced while its write
//!   is under way, the completed write does not make the new entry at that index durable.
//! - L4. Only what the store was handed, as entries or as a snapshot, is discarded.
//! - L5. In force is the newest configuration in the log, committed or not (thesis §4.1). If its
//!   entry is replaced, the one before it is in force again.
//! - L6. Only applied entries lose their commands, and nobody gets a copy of such an entry.
//!
//! Not here: who may append, and when an entry is committed (`replication.rs`).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::planted;
use crate::planted::Bug;
use crate::quorum::Configuration;
use crate::raft::Entry;
use crate::types::{Index, LogId, NodeId, Term};

/// The log of one node.
#[derive(Clone, Debug)]
pub struct Log {
    /// The entry before the first one kept.
    base: LogId,
    entries: VecDeque<Entry>,
    /// Bytes of commands up to the end of each entry, counted from some entry before the base.
    ends: VecDeque<u64>,
    /// The same count at the base.
    start: u64,
    /// The commands up to this entry are on the disk alone (L6).
    unloaded: Index,
    committed: Index,
    durable: Index,
    /// Writes under way: a write's number and the last index that it makes durable.
    writing: VecDeque<(u64, Index)>,
    /// The first entry that no write holds yet.
    unwritten: Index,
    /// The last entry handed to the store.
    applying: Index,
    /// The configurations that are or may still be in force, each with the index of its entry. The
    /// first one is committed.
    configurations: Vec<(Index, Configuration)>,
    planted: Option<Bug>,
}

impl Log {
    /// The log that a restart read back. All of it is durable; what is applied is committed, and has
    /// led to `configuration`.
    #[must_use]
    pub fn new(
        base: LogId,
        entries: Vec<Entry>,
        applied: LogId,
        configuration: Configuration,
    ) -> Self {
        let mut log = Self {
            base,
            entries: VecDeque::with_capacity(entries.len()),
            ends: VecDeque::with_capacity(entries.len()),
            start: 0,
            unloaded: Index(0),
            committed: applied.index,
            durable: base.index,
            writing: VecDeque::new(),
            unwritten: base.index.next(),
            applying: applied.index,
            configurations: Vec::from([(applied.index, configuration)]),
            planted: None,
        };
        entries.into_iter().for_each(|entry| log.push(entry));
        log.durable = log.last().index;
        log.unwritten = log.durable.next();
        assert!(base.index <= applied.index, "L4: store at {applied} lacks entries up to {base}");
        assert_eq!(log.term_at(applied.index), Some(applied.term), "applied {applied} not in log");
        log.check_order();
        log
    }

    /// The same with a planted bug, if any.
    #[must_use]
    pub fn with_planted(self, planted: Option<Bug>) -> Self {
        Self { planted, ..self }
    }

    /// Where the log ends.
    #[must_use]
    pub fn last(&self) -> LogId {
        self.entries.back().map_or(self.base, Entry::id)
    }

    /// The entry before the first one kept.
    #[must_use]
    pub fn base(&self) -> LogId {
        self.base
    }

    /// The entry behind which the log can be sent: the base, or the last one without its command.
    #[must_use]
    pub fn memory_base(&self) -> Index {
        self.base.index.max(self.unloaded)
    }

    /// The last entry that a quorum holds, as far as this node knows.
    #[must_use]
    pub fn committed(&self) -> Index {
        self.committed
    }

    /// The last entry on this node's disk.
    #[must_use]
    pub fn durable(&self) -> Index {
        self.durable
    }

    /// The last entry that was handed to the store.
    #[must_use]
    pub fn applying(&self) -> Index {
        self.applying
    }

    /// Who counts in quorums (L5).
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        let late = planted!(self.planted, Bug::ConfigurationAtApply);
        // The founding one is in force, or nobody could ever apply anything.
        let applied = self.applying.max(Index(1));
        let in_force = |(index, _): &&(Index, Configuration)| !late || *index <= applied;
        let newest = self.configurations.iter().rev().find(in_force);
        newest.map(|(_, newest)| newest).expect("there is always one")
    }

    /// Whether a node counts in the configuration in force, or in one that may come back into force: the
    /// newest committed one, and those behind it.
    #[must_use]
    pub fn may_count(&self, node: NodeId) -> bool {
        let committed = self.configurations.partition_point(|(at, _)| *at <= self.committed);
        let open = &self.configurations[committed.saturating_sub(1)..];
        open.iter().any(|(_, configuration)| configuration.counts(node))
    }

    /// The entry that brought it into force; 0 if that was before the log.
    #[must_use]
    pub fn configured_at(&self) -> Index {
        self.configurations.last().map_or(Index(0), |(index, _)| *index)
    }

    /// Bytes of commands that are not committed.
    #[must_use]
    pub fn uncommitted_bytes(&self) -> u64 {
        self.bytes_between(self.committed, self.last().index)
    }

    /// Bytes of commands in the entries behind `behind`, up to and with `last`.
    #[must_use]
    pub fn bytes_between(&self, behind: Index, last: Index) -> u64 {
        self.end_of(last).saturating_sub(self.end_of(behind))
    }

    /// The earliest entry behind which at most `bytes` of commands follow, up to and with `last`.
    #[must_use]
    pub fn tail(&self, last: Index, bytes: u64) -> Index {
        let from = self.end_of(last).saturating_sub(bytes);
        if from <= self.start {
            return self.base.index;
        }
        let before = self.ends.partition_point(|end| *end < from);
        Index(self.base.index.0 + 1 + before as u64)
    }

    /// The term of the entry at `index`; none outside the log. The base still has one.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        self.position(index).and_then(|at| self.entries.get(at)).map(|entry| entry.term)
    }

    /// Whether the log holds exactly this entry.
    #[must_use]
    pub fn holds(&self, id: LogId) -> bool {
        self.term_at(id.index) == Some(id.term)
    }

    /// The newest entry at or before `limit.index` whose term is at most `limit.term`: the last one
    /// that a log which holds `limit` could share with this one (paper §5.3, conflict hints).
    #[must_use]
    pub fn newest_not_above(&self, limit: LogId) -> LogId {
        // Terms never go down (L1), so a binary search finds it.
        let low_terms = self.entries.partition_point(|entry| entry.term <= limit.term);
        let within = self.position(limit.index.next()).unwrap_or(0).min(low_terms);
        let newest = within.checked_sub(1).and_then(|at| self.entries.get(at));
        newest.map_or(self.base, Entry::id)
    }

    /// Copies of the entries from `first` on, up to `max_bytes` of commands but at least one.
    #[must_use]
    pub fn slice(&self, first: Index, max_bytes: usize) -> Vec<Entry> {
        let Some(at) = self.position(first) else { return Vec::new() };
        assert!(first > self.unloaded, "L6: the command of {first} is not in memory");
        let mut bytes = 0;
        let within = |entry: &&Entry| {
            let fits = bytes == 0 || bytes + entry.command.len() <= max_bytes;
            bytes += entry.command.len() + 1;
            fits
        };
        self.entries.range(at.min(self.entries.len())..).take_while(within).cloned().collect()
    }

    /// A leader's new entry.
    pub fn append(&mut self, term: Term, command: Bytes) -> LogId {
        let index = self.last().index.next();
        assert!(term >= self.last().term, "L1: term {term} behind {}", self.last());
        self.push(Entry { index, term, command });
        LogId { index, term }
    }

    /// A follower's new entries, behind `prev`, which the log holds. Entries that are there
    /// already stay; from the first conflict on the old ones go. Returns the last index that is
    /// now known to equal the leader's.
    pub fn merge(&mut self, prev: LogId, entries: Vec<Entry>) -> Index {
        assert!(self.holds(prev), "the log does not hold {prev}");
        let matched = Index(prev.index.0 + entries.len() as u64);
        let known = entries.iter().take_while(|entry| self.holds(entry.id())).count();
        let mut fresh = entries.into_iter().skip(known).peekable();
        if let Some(first) = fresh.peek() {
            self.truncate(first.index);
        }
        fresh.for_each(|entry| self.push(entry));
        self.check_order();
        matched
    }

    /// Marks all entries up to `index` as committed.
    pub fn commit_to(&mut self, index: Index) {
        assert!(index <= self.last().index, "L2: {index} is not in the log, which ends earlier");
        self.committed = self.committed.max(index);
    }

    /// The entries that no write holds yet. They belong to write `number` from here on.
    pub fn take_unwritten(&mut self, number: u64) -> Vec<Entry> {
        let entries = self.slice(self.unwritten, usize::MAX);
        self.unwritten = self.last().index.next();
        self.writing.push_back((number, self.last().index));
        entries
    }

    /// Whether some entry is in no write yet.
    #[must_use]
    pub fn has_unwritten(&self) -> bool {
        self.unwritten <= self.last().index
    }

    /// Every write up to `number` has completed.
    pub fn written(&mut self, number: u64) {
        while let Some(&(write, last)) = self.writing.front()
            && write <= number
        {
            self.durable = self.durable.max(last);
            self.writing.pop_front();
        }
    }

    /// The next entries for the store: committed and on this node's disk, at most `most`.
    pub fn take_applicable(&mut self, most: u64) -> Vec<Entry> {
        let until = self.committed.min(self.durable).min(Index(self.applying.0 + most));
        let Some(from) = self.position(self.applying.next()) else { return Vec::new() };
        let Some(to) = self.position(until.next()) else { return Vec::new() };
        if from >= to {
            return Vec::new();
        }
        self.applying = until;
        self.entries.range(from..to).cloned().collect()
    }

    /// Whether entries could go to the store that have not.
    pub fn has_applicable(&self) -> bool {
        self.applying < self.committed.min(self.durable)
    }

    /// Frees the commands up to `index`. Their entries stay in the log, and count with their bytes.
    pub fn unload(&mut self, index: Index) {
        assert!(index <= self.applying, "L6: {index} was not handed to the store");
        let (base, from) = (self.base.index.0, self.memory_base().0);
        if from < index.0 {
            let entries = self.entries.range_mut((from - base) as usize..(index.0 - base) as usize);
            entries.for_each(|entry| entry.command = Bytes::new());
            self.unloaded = index;
        }
    }

    /// Forgets the entries up to `index`. Returns the new base.
    pub fn discard(&mut self, index: Index) -> LogId {
        assert!(index <= self.applying, "L4: {index} was not handed to the store");
        if let (Some(at), Some(term)) = (self.position(index), self.term_at(index)) {
            self.entries.drain(..=at);
            self.start = self.ends.drain(..=at).next_back().unwrap_or(self.start);
            self.base = LogId { index, term };
            let settled = self.configurations.partition_point(|(at, _)| *at <= index);
            self.configurations.drain(..settled.saturating_sub(1));
        }
        if self.entries.capacity() > 4 * self.entries.len() + 1024 {
            self.entries.shrink_to(2 * self.entries.len());
            self.ends.shrink_to(2 * self.ends.len());
        }
        self.base
    }

    /// Begins behind a snapshot, which the store gets instead of the entries before. Those behind it
    /// stay (S1). The new beginning is durable only with the write that records it.
    pub fn begin_behind(&mut self, snapshot: LogId, configuration: Configuration) {
        if !self.holds(snapshot) || planted!(self.planted, Bug::SnapshotOverNewerLog) {
            return self.reset(snapshot, configuration);
        }
        let skips = planted!(self.planted, Bug::RepairSkipsLog);
        self.commit_to(if skips { self.last().index } else { snapshot.index });
        self.applying = if skips { self.committed } else { snapshot.index };
        self.unwritten = self.unwritten.max(snapshot.index.next());
        self.discard(snapshot.index);
        self.configurations.retain(|(index, _)| *index > snapshot.index);
        self.configurations.insert(0, (snapshot.index, configuration));
    }

    /// Begins anew behind a snapshot whose last entry this log does not hold (paper §7, figure 13):
    /// its entries are older than the snapshot or conflict with it. The snapshot's members count from
    /// here on.
    fn reset(&mut self, snapshot: LogId, configuration: Configuration) {
        assert!(snapshot.index > self.committed, "L2: {snapshot} is older than what is committed");
        assert!(!self.holds(snapshot), "J2: the log holds {snapshot} and must stay");
        self.durable = self.durable.min(self.committed);
        self.base = snapshot;
        self.committed = snapshot.index;
        self.applying = snapshot.index;
        self.unwritten = snapshot.index.next();
        self.entries.clear();
        self.ends.clear();
        self.writing.clear(); // L3: what they make durable has been replaced.
        self.configurations = Vec::from([(snapshot.index, configuration)]);
    }

    pub(super) fn truncate(&mut self, from: Index) {
        assert!(from > self.committed, "L2: {from} is committed and cannot be replaced");
        let Some(at) = self.position(from) else { return };
        self.entries.truncate(at);
        self.ends.truncate(at);
        let end = from.prev();
        self.durable = self.durable.min(end);
        self.unwritten = self.unwritten.min(from);
        for (_, last) in &mut self.writing {
            *last = (*last).min(end);
        }
        self.configurations.retain(|(index, _)| *index < from); // L5
    }

    /// Bytes of commands up to the end of an entry. An index outside the log counts as the nearer
    /// end of the log.
    fn end_of(&self, index: Index) -> u64 {
        let at = self.position(index).map(|at| at.min(self.ends.len().saturating_sub(1)));
        *at.and_then(|at| self.ends.get(at)).unwrap_or(&self.start)
    }

    fn push(&mut self, entry: Entry) {
        if entry.index > self.applying
            && let Some(configuration) = Configuration::in_command(&entry.command)
        {
            self.configurations.push((entry.index, configuration));
        }
        let end = self.ends.back().unwrap_or(&self.start) + entry.command.len() as u64;
        self.ends.push_back(end);
        self.entries.push_back(entry);
    }

    fn position(&self, index: Index) -> Option<usize> {
        let offset = index.0.checked_sub(self.base.index.0 + 1)?;
        usize::try_from(offset).ok()
    }

    fn check_order(&self) {
        let last = self.last();
        assert_eq!(last.index.0, self.base.index.0 + self.entries.len() as u64, "L1: a gap");
        if let Some(before) = self.entries.len().checked_sub(2).and_then(|at| self.entries.get(at))
        {
            assert!(before.term <= last.term, "L1: {} before {last}", before.id());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_begins_where_as_many_bytes_follow_as_it_may_have() {
        let base = LogId { index: Index(5), term: Term(1) };
        let mut log = Log::new(base, Vec::new(), base, Configuration::default());
        for _ in 0..10 {
            log.append(Term(1), Bytes::from_static(&[0; 10]));
        }
        for (last, bytes, behind) in
            [(15, 100, 5), (15, 99, 6), (15, 35, 12), (15, 30, 12), (10, 15, 9), (10, 50, 5)]
        {
            assert_eq!(log.tail(Index(last), bytes), Index(behind), "{bytes} bytes up to {last}");
        }
    }
}
