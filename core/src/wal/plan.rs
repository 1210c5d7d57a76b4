//! The planner: waiting writes become one batch, one write and one sync.
//!
//! ```text
//! room in the segment    Write  Sync
//! none, and no draft     Create draft  Write header and batch  Sync  SyncDir  Rename  SyncDir
//! none, but a draft      Write header and batch  Sync  Rename  SyncDir
//! a mark allows it       .. then, behind the receipt and oldest first: Remove  SyncDir
//! ```
//! The draft was made ahead (`preallocate.rs`). After a start the log goes on in its newest
//! segment: start-up has overwritten the remains of a torn batch there with zeros (W10).
//!
//! Invariants: W1 to W6, asserted as the log is written (see `mod.rs`), and
//! - W7. A segment is removed when a durable mark covers the last index that the log had when the
//!   segment was closed: then the mark covers all its entries. The oldest goes first, and each
//!   removal is durable before the next, so a crash never leaves a gap between segments.
//!
//! Not here: the order inside a batch (`record.rs`), start-up (`recover.rs`).

use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::fields::Promise;
use super::outline::Outline;
use super::preallocate::{self, Next, Preallocated, Preallocation};
use super::promised;
use super::record::{self, Head};
use super::sector::{Place, SECTOR, chain};
use super::segment::{self, Header, LogEnd};
use super::{FileOp, Identity, Layout, Receipt, Unsynced, Write};
use crate::entry::Entry;
use crate::types::{HardState, Index, LogId, Term};

/// The planner.
#[derive(Debug)]
pub struct Wal {
    identity: Identity,
    layout: Layout,
    hard: HardState,
    outline: Outline,
    /// Sequence of the newest segment; 0 before the first one.
    sequence: u64,
    /// The end of the valid part of the newest segment.
    log_end: LogEnd,
    /// The newest segment; none before the first one.
    open: Option<Open>,
    /// The file of the next segment.
    next: Next,
    /// The segments before it, oldest first.
    closed: VecDeque<Closed>,
    /// Number of the newest write that was planned in this run.
    planned: u64,
    /// What `promised.wal` says, while it is there (M3).
    promised: Option<LogId>,
}

/// A segment that may be written into.
#[derive(Clone, Copy, Debug)]
pub(super) struct Open {
    pub(super) size: u64,
    pub(super) seed: u32,
    /// Number of the last batch before it.
    pub(super) before: u64,
}

/// A segment that is no longer written to, and the last index of the log when it was closed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Closed {
    pub(super) sequence: u64,
    pub(super) last: Index,
}

/// The next batch: the combined effect of the waiting writes.
#[derive(Default)]
struct Pending<'a> {
    head: Head,
    entries: Vec<&'a Entry>,
}

/// The end of a log, as start-up hands it to the planner.
pub(super) struct Ended {
    pub(super) identity: Identity,
    pub(super) hard: HardState,
    pub(super) outline: Outline,
    pub(super) log_end: LogEnd,
    /// The newest segment, and its sequence.
    pub(super) open: Option<(u64, Open)>,
    /// Those before it, oldest first.
    pub(super) closed: VecDeque<Closed>,
    /// What `promised.wal` says, if the log has not come so far.
    pub(super) promised: Option<LogId>,
}

impl Wal {
    /// The plan of a new log with its founding entry, for a directory in which [`super::recover()`]
    /// found nothing. A crash anywhere in it leaves no log or a complete one.
    pub fn create(identity: Identity, layout: Layout, founding: Entry, out: &mut Vec<FileOp>) {
        let first = LogId { index: Index(1), term: Term(1) };
        assert!(founding.id() == first, "a log is founded by entry {first}, not {founding}");
        let hard = HardState { term: first.term, vote: None };
        let write = Write { number: 1, hard, entries: vec![founding], discard: None };
        Self::begin(identity, layout, 0, write, out);
    }

    /// The same for a log that begins behind an entry, because a store holds all up to there.
    pub fn create_behind(identity: Identity, layout: Layout, base: LogId, out: &mut Vec<FileOp>) {
        let hard = HardState { term: base.term, vote: None };
        let write = Write { number: 1, hard, entries: Vec::new(), discard: Some(base) };
        Self::begin(identity, layout, 0, write, out);
    }

    /// The same for an empty log: that of a member that was added to a running cluster.
    pub fn create_empty(identity: Identity, layout: Layout, out: &mut Vec<FileOp>) {
        let hard = HardState::default();
        let write = Write { number: 1, hard, entries: Vec::new(), discard: None };
        Self::begin(identity, layout, 0, write, out);
    }

    /// The same for a log that begins with this write. `newest` is the sequence of the newest segment of
    /// a damaged log whose place it takes, or 0.
    pub(super) fn begin(
        identity: Identity,
        layout: Layout,
        newest: u64,
        write: Write,
        out: &mut Vec<FileOp>,
    ) {
        let nothing = Ended {
            identity,
            hard: HardState::default(),
            outline: Outline::default(),
            log_end: LogEnd::default(),
            open: None,
            closed: VecDeque::new(),
            promised: None,
        };
        // This planner and its receipt are dropped: start-up reads the log and makes another
        // planner. The segment is as small as can be, so that a cluster is founded quickly.
        let layout = Layout { segment_size: 0, ..layout };
        let _ = Self { sequence: newest, ..Self::resume(layout, nothing) }.plan(&[write], out);
    }

    pub(super) fn resume(layout: Layout, ended: Ended) -> Self {
        let Ended { identity, hard, outline, log_end, open, closed, promised } = ended;
        let (sequence, open) = open.map_or((0, None), |(sequence, open)| (sequence, Some(open)));
        let next = Next::default();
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
            promised,
        }
    }

    /// The next segment for the helper to make, if it is time for that. The receipt proves that the
    /// newest segment has its final name.
    pub fn preallocate(&mut self, newest: &Receipt) -> Option<Preallocation> {
        assert!(newest.number == self.planned, "W9: write {} is under way", self.planned);
        let used = self.log_end.offset;
        let due = self.open.is_some_and(|open| preallocate::is_due(used, open.size));
        if self.next != Next::Absent || !due {
            return None;
        }
        self.next = Next::Filling;
        Some(Preallocation::new(self.sequence + 1, self.segment_size(), self.is_worth_zeros(0)))
    }

    /// The helper is done.
    pub fn preallocated(&mut self, news: &Preallocated) {
        let expected = self.next == Next::Filling && news.sequence == self.sequence + 1;
        assert!(expected, "W9: the log does not wait for the file of segment {}", news.sequence);
        self.next = if news.made { Next::Ready } else { Next::Failed };
    }

    /// Whether these writes must wait for the helper: they may need the file that it is making.
    #[must_use]
    pub fn must_wait(&self, writes: &[Write]) -> bool {
        if self.next != Next::Filling {
            return false;
        }
        let entries: Vec<&Entry> = writes.iter().flat_map(|write| &write.entries).collect();
        !self.has_room((record::sectors(&entries) * SECTOR) as u64)
    }

    /// Plans all waiting writes as one batch. `out`, which is empty, gets the operations in order; the
    /// receipt is good for all the writes once those that it needs have succeeded.
    pub fn plan(&mut self, writes: &[Write], out: &mut Vec<FileOp>) -> Unsynced {
        assert!(!writes.is_empty(), "a plan of nothing has no receipt");
        let before = (self.outline.base(), self.promise());
        let mut pending = Pending::default();
        for write in writes {
            self.merge(write, &mut pending);
        }
        pending.head.promise = self.promise();
        let size = (record::sectors(&pending.entries) * SECTOR) as u64;
        match self.open {
            Some(open) if self.has_room(size) => self.append(open, pending, out),
            Some(_) | None => self.begin_segment(before, size, pending, out),
        }
        let operations = out.len();
        self.remove_discarded(out);
        self.remove_fulfilled(out);
        Unsynced { receipt: Receipt { number: self.planned }, operations }
    }

    fn has_room(&self, size: u64) -> bool {
        self.open.is_some_and(|open| self.log_end.offset + size <= open.size)
    }

    /// Whether the next segment is worth its zeros, judged by the newest one and a batch of `size` that
    /// follows.
    fn is_worth_zeros(&self, size: u64) -> bool {
        let LogEnd { number, offset, .. } = self.log_end;
        let batches = number - self.open.map_or(number, |open| open.before);
        preallocate::is_worth_zeros(batches + u64::from(size > 0), offset + size)
    }

    fn segment_size(&self) -> u64 {
        self.layout.segment_size.next_multiple_of(SECTOR as u64)
    }

    fn promise(&self) -> Promise {
        Promise { hard: self.hard, last: self.outline.last() }
    }

    fn merge<'a>(&mut self, write: &'a Write, pending: &mut Pending<'a>) {
        assert!(write.number > self.planned, "W1: write {} after {}", write.number, self.planned);
        assert!(self.promise().allows(&write.hard), "W3: {} after {}", write.hard, self.hard);
        self.planned = write.number;
        self.hard = write.hard;
        if let Some(mark) = write.discard {
            self.discard(mark, pending);
        }
        for entry in &write.entries {
            assert!(
                entry.term <= self.hard.term,
                "W3: {entry} is of a later term than {}",
                self.hard
            );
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
            return; // More than that is discarded already.
        }
        assert!(mark.term <= self.hard.term, "W3: {mark} is of a later term than {}", self.hard);
        if self.outline.holds(mark) {
            self.outline.discard(mark);
        } else {
            self.outline.restart(mark);
            pending.head.restart = true;
        }
        if pending.head.restart {
            // Replay restarts the log before it reads any record: drop those that would not fit any
            // more.
            let (end, keep) = (self.outline.last().index, mark.index);
            pending.entries.retain(|entry| entry.index > keep && entry.index <= end);
        }
        pending.head.mark = Some(mark);
    }

    fn append(&mut self, open: Open, mut pending: Pending<'_>, out: &mut Vec<FileOp>) {
        let (name, offset) = (segment::name(self.sequence), self.log_end.offset);
        pending.head.chain = self.log_end.chain;
        let bytes = self.seal(&[], open.seed, &pending);
        out.push(FileOp::Write { name: name.clone(), offset, bytes });
        out.push(FileOp::Sync { name });
    }

    /// Writes the batch together with the header of a new segment. Both are durable before the
    /// segment has its final name, so its first batch is never torn (W5).
    fn begin_segment(
        &mut self,
        (base, promise): (LogId, Promise),
        size: u64,
        mut pending: Pending<'_>,
        out: &mut Vec<FileOp>,
    ) {
        self.close_segment(promise.last.index);
        let (usual, size) = (self.segment_size(), SECTOR as u64 + size);
        // A batch that fills its segment needs no zeros behind it.
        let zeros = if size < usual { usual } else { 0 };
        let filled = zeros == 0 || self.is_worth_zeros(size);
        let size = size.max(usual);
        let Self { identity, sequence, log_end, .. } = *self;
        let before = log_end.number;
        let (header, seed) = Header { identity, sequence, size, base, promise, log_end }.encode();
        pending.head.chain = seed;
        self.log_end = LogEnd { offset: SECTOR as u64, chain: seed, ..log_end };
        let bytes = self.seal(&header, seed, &pending);
        self.open = Some(Open { size, seed, before });
        self.take_into_use((zeros, filled), bytes, out);
    }

    fn take_into_use(&mut self, (size, filled): (u64, bool), bytes: Bytes, out: &mut Vec<FileOp>) {
        let (from, to) = (segment::draft_name(self.sequence), segment::name(self.sequence));
        let made = self.take_next();
        out.extend((!made).then(|| FileOp::Create { name: from.clone(), size, filled }));
        out.push(FileOp::Write { name: from.clone(), offset: 0, bytes });
        out.push(FileOp::Sync { name: from.clone() });
        // Without this, the rename could become durable before the creation, and move the draft of
        // an earlier run.
        out.extend((!made).then_some(FileOp::SyncDir));
        out.extend([FileOp::Rename { from, to }, FileOp::SyncDir]);
    }

    /// Whether the file of the newest segment was made ahead.
    fn take_next(&mut self) -> bool {
        let next = core::mem::take(&mut self.next);
        assert!(next != Next::Filling, "W9: segment {} is still being filled", self.sequence);
        next == Next::Ready
    }

    fn close_segment(&mut self, last: Index) {
        if self.open.is_some() {
            self.closed.push_back(Closed { sequence: self.sequence, last });
        }
        self.sequence += 1;
    }

    fn seal(&mut self, lead: &[u8], seed: u32, pending: &Pending<'_>) -> Bytes {
        let LogEnd { number, offset, chain: before } = self.log_end;
        let framer = record::frame(lead, &pending.head, &pending.entries);
        let bytes = framer.seal(number + 1, Place { seed, offset });
        let batch = &bytes[lead.len()..];
        self.log_end = LogEnd {
            number: number + 1,
            offset: offset + batch.len() as u64,
            chain: chain(before, batch),
        };
        Bytes::from(bytes)
    }

    /// M3. The entries that fulfil the promise are durable before it goes.
    fn remove_fulfilled(&mut self, out: &mut Vec<FileOp>) {
        let last = self.outline.last();
        if self.promised.take_if(|promised| last.is_as_recent_as(*promised)).is_some() {
            promised::remove(out);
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
