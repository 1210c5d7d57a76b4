//! Group commit: turns pending writes into one batch, one file write and one fsync.
//!
//! ```text
//! the batch fits        Write  Sync
//! new segment           Create .tmp  Write header and batch  Sync  SyncDir  Rename  SyncDir
//! preallocated segment  Write header and batch  Sync  Rename  SyncDir
//! obsolete segments     after the receipt, oldest first: Remove  SyncDir
//! ```
//!
//! After a restart, writing continues in the newest segment, where recovery has zeroed any torn
//! batch.
//!
//! A segment is removed once a durable discard mark reaches the log's last index at the time that
//! the segment was closed. Removal goes oldest first, and each is durable before the next, so a
//! crash never leaves a gap.
//!
//! The planner asserts the invariants in `mod.rs`.

use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::fields::DurableState;
use super::outline::Outline;
use super::preallocate::{self, NextSegment, Preallocated, Preallocation};
use super::record::{self, Head};
use super::repair_marker;
use super::sector::{Location, SECTOR, chain};
use super::segment::{self, Header, LogEnd};
use super::{FileOp, Identity, Layout, Receipt, Unsynced, Write};
use crate::entry::Entry;
use crate::types::{HardState, Index, LogId, Term};

/// Plans the file operations that persist Raft's writes.
#[derive(Debug)]
pub struct Wal {
    identity: Identity,
    layout: Layout,
    hard: HardState,
    outline: Outline,
    /// The sequence number of the newest segment, or 0 if there is none.
    sequence: u64,
    /// The end of the valid part of the newest segment.
    log_end: LogEnd,
    /// The segment being written, if any.
    open: Option<OpenSegment>,
    /// The preallocation state of the next segment.
    next: NextSegment,
    /// The closed segments, oldest first.
    closed: VecDeque<ClosedSegment>,
    /// The number of the last write planned by this process.
    planned: u64,
    /// The entry recorded in the repair marker `promised.wal`, while that file exists.
    lost_through: Option<LogId>,
}

/// The segment being written.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenSegment {
    pub(super) size: u64,
    pub(super) seed: u32,
    /// The number of the last batch in the previous segment.
    pub(super) previous_batch: u64,
}

/// A segment that is no longer written to, and the last index of the log when it was closed.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClosedSegment {
    pub(super) sequence: u64,
    pub(super) last: Index,
}

/// The next batch: the combined effect of the waiting writes.
#[derive(Default)]
struct Pending<'a> {
    head: Head,
    entries: Vec<&'a Entry>,
}

/// The state that recovery passes to the planner.
pub(super) struct ResumeState {
    pub(super) identity: Identity,
    pub(super) hard: HardState,
    pub(super) outline: Outline,
    pub(super) log_end: LogEnd,
    /// The newest segment and its sequence number.
    pub(super) open: Option<(u64, OpenSegment)>,
    /// The earlier segments, oldest first.
    pub(super) closed: VecDeque<ClosedSegment>,
    /// The entry recorded in `promised.wal`, unless the log has caught up with it.
    pub(super) lost_through: Option<LogId>,
}

impl Wal {
    /// Plans a new WAL with the bootstrap entry, in a directory where [`super::recover()`] found
    /// none. A crash leaves either no WAL or a complete one.
    pub fn create(identity: Identity, bootstrap: Entry, out: &mut Vec<FileOp>) {
        let first = LogId { index: Index(1), term: Term(1) };
        assert!(bootstrap.id() == first, "the bootstrap entry must be {first}, not {bootstrap}");
        let hard = HardState { term: first.term, vote: None };
        let write =
            Write { number: 1, hard_state: hard, entries: vec![bootstrap], compact_through: None };
        Self::begin(identity, 0, write, out);
    }

    /// Like [`Self::create`], but starts after `base`, which the store already covers.
    pub fn create_behind(identity: Identity, base: LogId, out: &mut Vec<FileOp>) {
        let hard = HardState { term: base.term, vote: None };
        let write =
            Write { number: 1, hard_state: hard, entries: Vec::new(), compact_through: Some(base) };
        Self::begin(identity, 0, write, out);
    }

    /// Like [`Self::create`], but with no entries, for a member that joins a running cluster.
    pub fn create_empty(identity: Identity, out: &mut Vec<FileOp>) {
        let hard = HardState::default();
        let write =
            Write { number: 1, hard_state: hard, entries: Vec::new(), compact_through: None };
        Self::begin(identity, 0, write, out);
    }

    /// Plans a new WAL that starts with `write`. `newest` is the last sequence number of the
    /// corrupt WAL that it replaces, or 0.
    pub(super) fn begin(identity: Identity, newest: u64, write: Write, out: &mut Vec<FileOp>) {
        let empty = ResumeState {
            identity,
            hard: HardState::default(),
            outline: Outline::default(),
            log_end: LogEnd::default(),
            open: None,
            closed: VecDeque::new(),
            lost_through: None,
        };
        // Recovery reads the new WAL and builds its own planner, so this one is dropped. A minimal
        // segment keeps bootstrap fast.
        let layout = Layout { segment_size: 0 };
        let _ = Self { sequence: newest, ..Self::resume(layout, empty) }.plan(&[write], out);
    }

    pub(super) fn resume(layout: Layout, state: ResumeState) -> Self {
        let ResumeState { identity, hard, outline, log_end, open, closed, lost_through } = state;
        let (sequence, open) = open.map_or((0, None), |(sequence, open)| (sequence, Some(open)));
        let next = NextSegment::default();
        let planned = 0;
        Self {
            identity,
            layout,
            hard,
            outline,
            sequence,
            log_end,
            open,
            next,
            closed,
            planned,
            lost_through,
        }
    }

    /// Returns a job for the preallocator, if one is due. The receipt proves that the newest
    /// segment has its final name.
    pub fn preallocate(&mut self, newest: &Receipt) -> Option<Preallocation> {
        assert!(newest.number == self.planned, "write {} is still in flight", self.planned);
        let used = self.log_end.offset;
        let due = self.open.is_some_and(|open| preallocate::is_due(used, open.size));
        if self.next != NextSegment::Absent || !due {
            return None;
        }
        self.next = NextSegment::Filling;
        Some(Preallocation::new(self.sequence + 1, self.segment_size(), self.should_zero_fill(0)))
    }

    /// Records the preallocator's result.
    pub fn preallocated(&mut self, result: &Preallocated) {
        let expected = self.next == NextSegment::Filling && result.sequence == self.sequence + 1;
        assert!(expected, "no preallocation is pending for segment {}", result.sequence);
        self.next = if result.created { NextSegment::Ready } else { NextSegment::Failed };
    }

    /// Whether `writes` may need the segment that is still being preallocated.
    #[must_use]
    pub fn must_wait(&self, writes: &[Write]) -> bool {
        if self.next != NextSegment::Filling {
            return false;
        }
        let entries: Vec<&Entry> = writes.iter().flat_map(|write| &write.entries).collect();
        !self.has_space((record::sectors(&entries) * SECTOR) as u64)
    }

    /// Plans `writes` as one batch and appends its operations to `out`, which must be empty. The
    /// receipt covers all the writes.
    pub fn plan(&mut self, writes: &[Write], out: &mut Vec<FileOp>) -> Unsynced {
        assert!(!writes.is_empty(), "a batch needs at least one write");
        let before = (self.outline.base(), self.durable());
        let mut pending = Pending::default();
        for write in writes {
            self.merge(write, &mut pending);
        }
        pending.head.durable = self.durable();
        let size = (record::sectors(&pending.entries) * SECTOR) as u64;
        match self.open {
            Some(open) if self.has_space(size) => self.append(open, pending, out),
            Some(_) | None => self.begin_segment(before, size, pending, out),
        }
        let operations = out.len();
        self.remove_discarded(out);
        self.remove_repair_marker(out);
        Unsynced { receipt: Receipt { number: self.planned }, operations }
    }

    fn has_space(&self, size: u64) -> bool {
        self.open.is_some_and(|open| self.log_end.offset + size <= open.size)
    }

    /// Whether to zero-fill the next segment, given the current one's batches and one more of
    /// `size` bytes.
    fn should_zero_fill(&self, size: u64) -> bool {
        let LogEnd { number, offset, .. } = self.log_end;
        let batches = number - self.open.map_or(number, |open| open.previous_batch);
        preallocate::should_zero_fill(batches + u64::from(size > 0), offset + size)
    }

    fn segment_size(&self) -> u64 {
        self.layout.segment_size.next_multiple_of(SECTOR as u64)
    }

    fn durable(&self) -> DurableState {
        DurableState { hard: self.hard, last: self.outline.last() }
    }

    fn merge<'a>(&mut self, write: &'a Write, pending: &mut Pending<'a>) {
        assert!(
            write.number > self.planned,
            "out of order: write {} after {}",
            write.number,
            self.planned
        );
        assert!(
            self.durable().allows(&write.hard_state),
            "hard state regressed: {} after {}",
            write.hard_state,
            self.hard
        );
        self.planned = write.number;
        self.hard = write.hard_state;
        if let Some(mark) = write.compact_through {
            self.discard(mark, pending);
        }
        for entry in &write.entries {
            assert!(entry.term <= self.hard.term, "{entry} has a later term than {}", self.hard);
            self.outline.push(entry.id());
        }
        if let Some(first) = write.entries.first() {
            let keep = pending.entries.partition_point(|entry| entry.index < first.index);
            pending.entries.truncate(keep);
        }
        pending.entries.extend(&write.entries);
    }

    fn discard(&mut self, mark: LogId, pending: &mut Pending<'_>) {
        if mark.index <= self.outline.base().index {
            return; // Already discarded.
        }
        assert!(mark.term <= self.hard.term, "{mark} has a later term than {}", self.hard);
        if self.outline.contains(mark) {
            self.outline.discard(mark);
        } else {
            self.outline.restart(mark);
            pending.head.restart = true;
        }
        if pending.head.restart {
            // Replay restarts the log before reading records, so drop those outside the new log.
            let (end, keep) = (self.outline.last().index, mark.index);
            pending.entries.retain(|entry| entry.index > keep && entry.index <= end);
        }
        pending.head.mark = Some(mark);
    }

    fn append(&mut self, open: OpenSegment, mut pending: Pending<'_>, out: &mut Vec<FileOp>) {
        let (name, offset) = (segment::name(self.sequence), self.log_end.offset);
        pending.head.chain = self.log_end.chain;
        let bytes = self.seal(&[], open.seed, &pending);
        out.push(FileOp::Write { name: name.clone(), offset, bytes });
        out.push(FileOp::Sync { name });
    }

    /// Starts a segment with this batch. The header and batch are synced before the rename, so a
    /// segment's first batch is never torn.
    fn begin_segment(
        &mut self,
        (base, durable): (LogId, DurableState),
        size: u64,
        mut pending: Pending<'_>,
        out: &mut Vec<FileOp>,
    ) {
        self.close_segment(durable.last.index);
        let (default_size, size) = (self.segment_size(), SECTOR as u64 + size);
        // A batch that fills its segment leaves nothing to zero.
        let zeros = if size < default_size { default_size } else { 0 };
        let filled = zeros == 0 || self.should_zero_fill(size);
        let size = size.max(default_size);
        let Self { identity, sequence, log_end, .. } = *self;
        let previous_batch = log_end.number;
        let (header, seed) = Header { identity, sequence, size, base, durable, log_end }.encode();
        pending.head.chain = seed;
        self.log_end = LogEnd { offset: SECTOR as u64, chain: seed, ..log_end };
        let bytes = self.seal(&header, seed, &pending);
        self.open = Some(OpenSegment { size, seed, previous_batch });
        self.install_segment((zeros, filled), bytes, out);
    }

    fn install_segment(
        &mut self,
        (size, filled): (u64, bool),
        bytes: Bytes,
        out: &mut Vec<FileOp>,
    ) {
        let (from, to) = (segment::temp_name(self.sequence), segment::name(self.sequence));
        let created = self.take_next();
        out.extend((!created).then(|| FileOp::Create { name: from.clone(), size, filled }));
        out.push(FileOp::Write { name: from.clone(), offset: 0, bytes });
        out.push(FileOp::Sync { name: from.clone() });
        // Otherwise the rename could become durable before the creation, and install a stale
        // temporary file from an earlier process.
        out.extend((!created).then_some(FileOp::SyncDir));
        out.extend([FileOp::Rename { from, to }, FileOp::SyncDir]);
    }

    /// Resets the preallocation state, and returns whether the file is ready.
    fn take_next(&mut self) -> bool {
        let next = core::mem::take(&mut self.next);
        assert!(next != NextSegment::Filling, "segment {} is still being filled", self.sequence);
        next == NextSegment::Ready
    }

    fn close_segment(&mut self, last: Index) {
        if self.open.is_some() {
            self.closed.push_back(ClosedSegment { sequence: self.sequence, last });
        }
        self.sequence += 1;
    }

    fn seal(&mut self, prefix: &[u8], seed: u32, pending: &Pending<'_>) -> Bytes {
        let LogEnd { number, offset, chain: before } = self.log_end;
        let framer = record::frame(prefix, &pending.head, &pending.entries);
        let bytes = framer.seal(number + 1, Location { seed, offset });
        let batch = &bytes[prefix.len()..];
        self.log_end = LogEnd {
            number: number + 1,
            offset: offset + batch.len() as u64,
            chain: chain(before, batch),
        };
        Bytes::from(bytes)
    }

    /// Removes `promised.wal` once the log has durably caught up with it.
    fn remove_repair_marker(&mut self, out: &mut Vec<FileOp>) {
        let last = self.outline.last();
        if self.lost_through.take_if(|lost_through| last.is_as_recent_as(*lost_through)).is_some() {
            repair_marker::remove(out);
        }
    }

    fn remove_discarded(&mut self, out: &mut Vec<FileOp>) {
        let base = self.outline.base().index;
        while let Some(oldest) = self.closed.pop_front_if(|oldest| oldest.last <= base) {
            out.push(FileOp::Remove { name: segment::name(oldest.sequence) });
            out.push(FileOp::SyncDir);
        }
    }
}
