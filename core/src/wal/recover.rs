//! Recovery replays the WAL from its first segment to its last valid batch.
//!
//! ```text
//! 03.wal          04.wal          05.wal            06.tmp
//! [h|b|b|b|torn]  [h|b|b|b|   ]   [h|b|b|torn   ]   temporary: removed
//!         ^        |                     ^
//!         +--------+ "ended here"        only here may a torn write be dropped
//! ```
//!
//! Every segment except the newest must be complete up to the offset in its successor's header. The
//! newest segment's last batch may be torn, unless it is also the first, which is synced before the
//! segment gets its final name.
//!
//! Recovered data may exist only in the page cache, if the process died before an fsync or because
//! one failed. Before anything relies on it, recovery rewrites the last batch and syncs the file
//! and the directory.
//!
//! Recovery also zeroes a torn batch, because the next batch goes there. If syncing the zeros
//! fails, the next startup sees zeros in the page cache while the disk still has the torn data. An
//! empty marker file, `clearing`, therefore exists until the zeros are durable, and a startup that
//! finds it zeroes the whole rest of the segment. The marker needs no fsync: only a power failure
//! can lose it, and that also empties the page cache.
//!
//! Recovery checks the invariants in `mod.rs`, and guarantees:
//! - Acknowledged data is never dropped silently: the result is the log or [`Damage`].
//! - Everything after the last batch is durably zero before the next batch is written.

use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::corruption::{Damage, Flaw};
use super::fields::DurableState;
use super::outline::Outline;
use super::plan::{ClosedSegment, OpenSegment, ResumeState, Wal};
use super::record::{self, Batch, Head};
use super::repair_marker::{self, RepairMarker};
use super::scan::Next;
use super::sector::{SECTOR, chain};
use super::segment::{self, FileKind, Header, LogEnd, Segment};
use super::{FileOp, Found, Identity, Layout, ReadDisk, Recovered};
use crate::entry::Entry;
use crate::types::{HardState, Index};

/// Reads and validates the WAL. After [`Found::Nothing`], the caller may use [`Wal::create`].
pub fn recover<D: ReadDisk>(disk: &D, layout: Layout) -> Result<Found, Damage> {
    let files = Files::list(disk)?;
    files.check_gaps()?;
    let Some((first, rest)) = files.segments.split_first() else { return Ok(Found::Nothing) };
    let mut newest = read(disk, *first, Segment::open)?;
    let mut replay = Replay::new(layout, &newest.header);
    for sequence in rest {
        let next = read(disk, *sequence, Segment::open)?;
        replay.replay_segment(&newest, Some(&next.header))?;
        newest = next;
    }
    replay.replay_segment(&newest, None)?;
    replay.finish(*first, &newest, &files)
}

/// Returns the owner recorded in any readable segment header.
pub fn owner<D: ReadDisk>(disk: &D) -> Option<Identity> {
    let names = disk.list().ok()?;
    names.iter().find_map(|name| match segment::parse_name(name) {
        FileKind::Segment(sequence) => {
            Some(read(disk, sequence, Segment::open_partial).ok()?.header.identity)
        }
        FileKind::Temp(_)
        | FileKind::RepairMarker
        | FileKind::Clearing
        | FileKind::Suspect
        | FileKind::Other => None,
    })
}

/// The WAL directory's files, by kind and in sequence order.
#[derive(Default)]
pub(super) struct Files {
    pub(super) segments: Vec<u64>,
    temps: Vec<u64>,
    /// The contents of `promised.wal`, if it exists.
    pub(super) repair_marker: Option<RepairMarker>,
    /// Segments that a repair has replaced.
    obsolete: Vec<u64>,
    /// Whether an earlier startup failed to finish zeroing a torn batch.
    clearing: bool,
}

impl Files {
    pub(super) fn list<D: ReadDisk>(disk: &D) -> Result<Self, Damage> {
        let names = disk.list().map_err(|error| unreadable("", &error))?;
        let (mut files, mut suspects) = (Self::default(), Vec::new());
        for file in names {
            match segment::parse_name(&file) {
                FileKind::Segment(sequence) => files.segments.push(sequence),
                FileKind::Temp(sequence) => files.temps.push(sequence),
                FileKind::RepairMarker => files.repair_marker = Some(RepairMarker::read(disk)?),
                FileKind::Clearing => files.clearing = true,
                FileKind::Suspect => suspects.push(file),
                FileKind::Other => (),
            }
        }
        files.segments.sort_unstable();
        files.temps.sort_unstable();
        if let Some(file) = suspects.into_iter().find(|file| !files.is_stray_copy(file)) {
            return Err(Damage::Name { file });
        }
        if files.is_repaired() {
            let first = files.repair_marker.map_or(0, |marker| marker.first);
            let kept = files.segments.partition_point(|sequence| *sequence < first);
            let segments = files.segments.split_off(kept);
            files.obsolete = core::mem::replace(&mut files.segments, segments);
        }
        Ok(files)
    }

    /// Whether a file such as `<segment>.bak` or `._<segment>` is named after a segment that exists
    /// or precedes the WAL. Any other name may be a renamed newest segment, whose loss nothing
    /// would reveal.
    fn is_stray_copy(&self, file: &str) -> bool {
        let mut words = file.split(|char: char| !char.is_ascii_hexdigit());
        let digits = words.find(|word| word.len() == 16);
        let sequence = digits.and_then(|digits| u64::from_str_radix(digits, 16).ok());
        sequence.zip(self.segments.first()).is_some_and(|(sequence, first)| {
            (1..*first).contains(&sequence) || self.segments.contains(&sequence)
        })
    }

    /// Whether any segment of the repaired WAL exists. The first may have been discarded since. If
    /// none exists, a crash interrupted the repair and the corrupt WAL is unchanged.
    fn is_repaired(&self) -> bool {
        let newest = self.segments.last().copied();
        self.repair_marker.is_some_and(|marker| newest >= Some(marker.first))
    }

    /// Returns the newest segment's sequence number, or `None` if that segment may be missing.
    pub(super) fn newest(&self) -> Option<u64> {
        let newest = self.segments.last().copied()?;
        self.temps.last().is_none_or(|temp| *temp <= newest + 1).then_some(newest)
    }

    /// Plans to remove the segments replaced by an earlier repair, oldest first, so that none is
    /// mistaken for the start of a WAL.
    pub(super) fn remove_obsolete(&self, out: &mut Vec<FileOp>) {
        remove_each(&self.obsolete, out);
    }

    /// Plans to remove the files that the current repair replaces.
    pub(super) fn remove_replaced(&self, out: &mut Vec<FileOp>) {
        remove_each(&self.segments, out);
        let newest = self.segments.last().copied().unwrap_or(0);
        let temps = self.temps.iter().filter(|temp| **temp <= newest);
        out.extend(temps.map(|temp| FileOp::Remove { name: segment::temp_name(*temp) }));
    }

    /// Rejects gaps, which no crash can cause, and temporary files beyond the next segment.
    fn check_gaps(&self) -> Result<(), Damage> {
        let gap = self.segments.windows(2).find(|pair| pair[0] + 1 != pair[1]);
        if let Some(pair) = gap {
            return Err(missing(pair[1] - 1, segment::name(pair[1])));
        }
        let newest = self.segments.last().copied().unwrap_or(0);
        match self.temps.last() {
            None if self.segments.is_empty() => match self.repair_marker {
                Some(marker) => Err(missing(marker.first, repair_marker::FILE.to_string())),
                None => Ok(()),
            },
            Some(temp) if temp - 1 > newest => Err(missing(temp - 1, segment::temp_name(*temp))),
            Some(_) | None => Ok(()),
        }
    }
}

fn remove_each(segments: &[u64], out: &mut Vec<FileOp>) {
    for sequence in segments {
        out.extend([FileOp::Remove { name: segment::name(*sequence) }, FileOp::SyncDir]);
    }
}

pub(super) fn read<D: ReadDisk>(
    disk: &D,
    sequence: u64,
    open: fn(u64, Bytes) -> Result<Segment, Damage>,
) -> Result<Segment, Damage> {
    let name = segment::name(sequence);
    let bytes = disk.read(&name).map_err(|error| unreadable(&name, &error))?;
    open(sequence, bytes)
}

fn unreadable(file: &str, error: &impl ToString) -> Damage {
    Damage::Unreadable { file: file.to_string(), error: error.to_string() }
}

fn missing(sequence: u64, needed_by: String) -> Damage {
    Damage::Missing { file: segment::name(sequence), needed_by }
}

/// The state replayed so far.
struct Replay {
    layout: Layout,
    identity: Identity,
    hard: HardState,
    outline: Outline,
    /// The known entries after the base.
    entries: VecDeque<Entry>,
    log_end: LogEnd,
    closed: VecDeque<ClosedSegment>,
    /// The last index before the first segment. Entries up to here are unknown.
    unknown: Index,
    /// First sector and number of sectors of the last batch in the newest segment.
    last_batch: (usize, usize),
    /// The size in bytes of the torn batch, or 0.
    torn: usize,
}

impl Replay {
    fn new(layout: Layout, first: &Header) -> Self {
        Self {
            layout,
            identity: first.identity,
            hard: first.durable.hard,
            outline: Outline::new(first.base, first.durable.last),
            entries: VecDeque::new(),
            log_end: first.log_end,
            closed: VecDeque::new(),
            unknown: first.durable.last.index,
            last_batch: (0, 0),
            torn: 0,
        }
    }

    /// Replays a segment, up to the end offset in its successor's header if it has one.
    fn replay_segment(
        &mut self,
        segment: &Segment,
        successor: Option<&Header>,
    ) -> Result<(), Damage> {
        self.enter(segment)?;
        let end = successor.map(|next| next.log_end.offset);
        let mut at = 1;
        while end != Some((at * SECTOR) as u64) {
            let first = at == 1;
            match segment.next(at, self.log_end.number + 1)? {
                Next::Batch(count) => {
                    self.replay_batch(segment, at, count)?;
                    at += count;
                }
                Next::Torn(count) if end.is_none() && !first => {
                    self.torn = count * SECTOR;
                    break;
                }
                Next::End if end.is_none() && !first => break,
                Next::Torn(_) | Next::End => return Err(segment.lost_batch_error(at)),
            }
        }
        self.closed.push_back(ClosedSegment {
            sequence: segment.header.sequence,
            last: self.outline.last().index,
        });
        Ok(())
    }

    /// Checks that `segment` continues exactly where its predecessor ended.
    fn enter(&mut self, segment: &Segment) -> Result<(), Damage> {
        let Header { identity, base, durable, log_end, .. } = segment.header;
        if identity != self.identity {
            let (file, expected) = (segment.name.clone(), self.identity);
            return Err(Damage::Stranger { file, found: identity, expected });
        }
        if (base, durable, log_end) != (self.outline.base(), self.durable(), self.log_end) {
            return Err(segment.corruption_at(0, Flaw::Link));
        }
        self.log_end = LogEnd { offset: SECTOR as u64, chain: segment.seed, ..log_end };
        Ok(())
    }

    fn durable(&self) -> DurableState {
        DurableState { hard: self.hard, last: self.outline.last() }
    }

    fn replay_batch(&mut self, segment: &Segment, at: usize, count: usize) -> Result<(), Damage> {
        let invalid = |reason| segment.corruption_at(at, Flaw::Content(reason));
        let batch = record::parse(segment.sectors(at, count)).map_err(invalid)?;
        if batch.head.chain != self.log_end.chain {
            return Err(segment.corruption_at(at, Flaw::Link));
        }
        let durable = batch.head.durable;
        if !self.durable().allows(&durable.hard) {
            return Err(invalid("the batch reverts the hard state"));
        }
        self.hard = durable.hard;
        self.apply_batch(batch).map_err(invalid)?;
        if durable.last != self.outline.last() {
            return Err(invalid("the last entry does not match the batch header"));
        }
        self.advance(segment, at, count);
        Ok(())
    }

    /// Replays restart, records and mark, in this order.
    fn apply_batch(&mut self, batch: Batch) -> Result<(), &'static str> {
        let Head { mark, restart, .. } = batch.head;
        if let Some(mark) = mark.filter(|_| restart) {
            if mark.index <= self.outline.base().index || mark.term > self.hard.term {
                return Err("the batch restarts the log at an invalid position");
            }
            self.outline.restart(mark);
            self.entries.clear();
        }
        for entry in batch.entries {
            self.push(entry)?;
        }
        if let Some(mark) = mark.filter(|_| !restart) {
            if !self.outline.contains(mark) {
                return Err("the batch discards entries that are not in the log");
            }
            self.outline.discard(mark);
            while self.entries.pop_front_if(|entry| entry.index <= mark.index).is_some() {}
        }
        Ok(())
    }

    fn push(&mut self, entry: Entry) -> Result<(), &'static str> {
        if !self.outline.accepts(entry.id()) || entry.term > self.hard.term {
            return Err("the batch contains an entry with an invalid index or term");
        }
        self.outline.push(entry.id());
        while self.entries.pop_back_if(|last| last.index >= entry.index).is_some() {}
        self.entries.push_back(entry);
        Ok(())
    }

    fn advance(&mut self, segment: &Segment, at: usize, count: usize) {
        self.last_batch = (at, count);
        self.log_end = LogEnd {
            number: self.log_end.number + 1,
            offset: ((at + count) * SECTOR) as u64,
            chain: chain(self.log_end.chain, segment.sectors(at, count)),
        };
    }

    fn finish(self, first: u64, newest: &Segment, files: &Files) -> Result<Found, Damage> {
        let base = self.outline.base();
        if self.unknown > base.index {
            return Err(missing(first - 1, segment::name(first)));
        }
        let last = self.outline.last();
        assert!(
            self.entries.len() as u64 == last.index.0 - base.index.0,
            "{} entries do not match the log from {base} to {last}",
            self.entries.len()
        );
        let marker = files.repair_marker.filter(|marker| !last.is_as_recent_as(marker.last));
        let mut repairs = self.repairs(newest, files);
        match marker {
            None if files.repair_marker.is_some() => repair_marker::remove(&mut repairs),
            // The corruption behind an interrupted repair was transient, so keep using this WAL.
            Some(marker) if !files.is_repaired() => {
                RepairMarker { first, ..marker }.write(&mut repairs);
            }
            Some(_) | None => {}
        }
        let lost_through = marker.map(|marker| marker.last);
        let Self { layout, identity, hard, outline, entries, log_end, mut closed, torn, .. } = self;
        let newest = closed.pop_back().map(|last| (last.sequence, open(newest)));
        let state =
            ResumeState { identity, hard, outline, log_end, open: newest, closed, lost_through };
        let wal = Wal::resume(layout, state);
        let entries = Vec::from(entries);
        let torn = torn as u64;
        Ok(Found::Log(Recovered {
            identity,
            hard,
            base,
            entries,
            lost_through,
            torn,
            wal,
            repairs,
        }))
    }

    /// Plans to persist the recovered data, remove temporary files and zero any torn batch.
    fn repairs(&self, newest: &Segment, files: &Files) -> Vec<FileOp> {
        let temps = files.temps.iter().map(|temp| segment::temp_name(*temp));
        let mut repairs: Vec<FileOp> = temps.map(|name| FileOp::Remove { name }).collect();
        files.remove_obsolete(&mut repairs);
        let (at, count) = self.last_batch;
        let write = |offset, bytes| FileOp::Write { name: newest.name.clone(), offset, bytes };
        let last = Bytes::copy_from_slice(newest.sectors(at, count));
        repairs.push(write((at * SECTOR) as u64, last));
        let rest = (newest.len() - at - count) * SECTOR;
        let zeros = if files.clearing { rest } else { self.torn };
        let clears = zeros > 0;
        let clearing = || segment::CLEARING.to_string();
        if clears && !files.clearing {
            repairs.push(FileOp::Create { name: clearing(), size: 0, filled: true });
        }
        repairs.extend(clears.then(|| write(self.log_end.offset, Bytes::from(vec![0; zeros]))));
        repairs.push(FileOp::Sync { name: newest.name.clone() });
        repairs.extend((clears || files.clearing).then(|| FileOp::Remove { name: clearing() }));
        repairs.push(FileOp::SyncDir);
        repairs
    }
}

fn open(newest: &Segment) -> OpenSegment {
    OpenSegment {
        size: newest.header.size,
        seed: newest.seed,
        previous_batch: newest.header.log_end.number,
    }
}
