//! Start-up: reads the log from its first segment to its last good batch.
//!
//! ```text
//! 03.wal          04.wal          05.wal            06.tmp
//! [h|b|b|b|torn]  [h|b|b|b|   ]   [h|b|b|torn   ]   a draft: removed
//!         ^        |                     ^
//!         +--------+ "ended here"        what a crash can explain is cut here, and only here
//! ```
//! Every segment but the newest must be complete up to the end that its successor names. In the
//! newest one the last batch may be torn, unless it is the first one (W5).
//!
//! What was read may still be in the page cache only: a process can die between a write and its
//! sync, or of a failed sync. So before anything relies on it, the repairs write the last batch
//! once more, sync it, and sync the directory. They overwrite the remains of a torn batch with
//! zeros, because the next batch is written there. If the sync of these zeros fails, the page cache
//! shows them to the next start, and the disk still holds the remains. So an empty file, `clearing`,
//! is there until they are durable, and a start that finds it clears all the rest of the segment. That
//! file needs no sync: only a loss of power can take it, and that empties the page cache, too.
//!
//! Invariants: W1 to W7, checked as the log is read (see `mod.rs`), and
//! - W8. Nothing that was promised is dropped silently: the result is the log, or [`Damage`].
//! - W10. Behind the last batch there is nothing but zeros, durably, before the next one is
//!   written.
//!
//! Not here: what becomes of a damaged log (`mend.rs`).

use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::damage::{Damage, Flaw};
use super::fields::Promise;
use super::outline::Outline;
use super::plan::{Closed, Ended, Open, Wal};
use super::promised::{self, Promised};
use super::record::{self, Batch, Head};
use super::sector::{SECTOR, chain};
use super::segment::{self, Header, LogEnd, Named, Segment};
use super::survey::Next;
use super::{FileOp, Found, Identity, Layout, ReadDisk, Recovered};
use crate::entry::Entry;
use crate::types::{HardState, Index};

/// Reads a log. [`Found::Nothing`]: no log was ever completed here, [`Wal::create`] may make one.
pub fn recover<D: ReadDisk>(disk: &D, layout: Layout) -> Result<Found, Damage> {
    let files = Files::list(disk)?;
    files.check_gaps()?;
    let Some((first, rest)) = files.segments.split_first() else { return Ok(Found::Nothing) };
    let mut newest = read(disk, *first, Segment::open)?;
    let mut replay = Replay::new(layout, &newest.header);
    for sequence in rest {
        let next = read(disk, *sequence, Segment::open)?;
        replay.segment(&newest, Some(&next.header))?;
        newest = next;
    }
    replay.segment(&newest, None)?;
    replay.finish(*first, &newest, &files)
}

/// Whose log it is, by any file of it that can still be read; none if there is no such one.
pub fn owner<D: ReadDisk>(disk: &D) -> Option<Identity> {
    let names = disk.list().ok()?;
    names.iter().find_map(|name| match segment::parse_name(name) {
        Named::Segment(sequence) => {
            Some(read(disk, sequence, Segment::open_part).ok()?.header.identity)
        }
        Named::Draft(_) | Named::Promised | Named::Clearing | Named::Suspect | Named::Other => None,
    })
}

/// The names in the directory, each kind in order.
#[derive(Default)]
pub(super) struct Files {
    pub(super) segments: Vec<u64>,
    drafts: Vec<u64>,
    /// What `promised.wal` says, if it is there.
    pub(super) promised: Option<Promised>,
    /// The segments of a damaged log that was mended.
    given_up: Vec<u64>,
    /// Whether an earlier start did not get its zeros to the disk.
    clearing: bool,
}

impl Files {
    pub(super) fn list<D: ReadDisk>(disk: &D) -> Result<Self, Damage> {
        let names = disk.list().map_err(|error| unreadable("", &error))?;
        let (mut files, mut suspects) = (Self::default(), Vec::new());
        for file in names {
            match segment::parse_name(&file) {
                Named::Segment(sequence) => files.segments.push(sequence),
                Named::Draft(sequence) => files.drafts.push(sequence),
                Named::Promised => files.promised = Some(Promised::read(disk)?),
                Named::Clearing => files.clearing = true,
                Named::Suspect => suspects.push(file),
                Named::Other => (),
            }
        }
        files.segments.sort_unstable();
        files.drafts.sort_unstable();
        if let Some(file) = suspects.into_iter().find(|file| !files.is_stray_copy(file)) {
            return Err(Damage::Name { file });
        }
        if files.is_mended() {
            let first = files.promised.map_or(0, |promised| promised.first);
            let kept = files.segments.partition_point(|sequence| *sequence < first);
            let segments = files.segments.split_off(kept);
            files.given_up = core::mem::replace(&mut files.segments, segments);
        }
        Ok(files)
    }

    /// Whether a file such as `<segment>.bak` or `._<segment>` is named after a segment that exists or
    /// precedes the WAL. Any other name may be a renamed newest segment, whose loss nothing would reveal.
    fn is_stray_copy(&self, file: &str) -> bool {
        let mut words = file.split(|char: char| !char.is_ascii_hexdigit());
        let digits = words.find(|word| word.len() == 16);
        let sequence = digits.and_then(|digits| u64::from_str_radix(digits, 16).ok());
        sequence.zip(self.segments.first()).is_some_and(|(sequence, first)| {
            (1..*first).contains(&sequence) || self.segments.contains(&sequence)
        })
    }

    /// Whether a file of a mended log is there: the first one may be gone, as its entries are. If there is
    /// none, a crash came before it, and the damaged log is as it was (M2).
    fn is_mended(&self) -> bool {
        let newest = self.segments.last().copied();
        self.promised.is_some_and(|promised| newest >= Some(promised.first))
    }

    /// The sequence of the newest segment; none if that may be missing.
    pub(super) fn newest(&self) -> Option<u64> {
        let newest = self.segments.last().copied()?;
        self.drafts.last().is_none_or(|draft| *draft <= newest + 1).then_some(newest)
    }

    /// Plans to remove the segments of a log that was mended, the oldest first, so that none is taken
    /// for the beginning of a log.
    pub(super) fn remove_given_up(&self, out: &mut Vec<FileOp>) {
        remove_each(&self.given_up, out);
    }

    /// The same for a log that is mended only now.
    pub(super) fn give_up(&self, out: &mut Vec<FileOp>) {
        remove_each(&self.segments, out);
        let newest = self.segments.last().copied().unwrap_or(0);
        let drafts = self.drafts.iter().filter(|draft| **draft <= newest);
        out.extend(drafts.map(|draft| FileOp::Remove { name: segment::draft_name(*draft) }));
    }

    /// Refuses gaps, which no crash leaves (W7), and drafts of any but the next segment.
    fn check_gaps(&self) -> Result<(), Damage> {
        let gap = self.segments.windows(2).find(|pair| pair[0] + 1 != pair[1]);
        if let Some(pair) = gap {
            return Err(missing(pair[1] - 1, segment::name(pair[1])));
        }
        let newest = self.segments.last().copied().unwrap_or(0);
        match self.drafts.last() {
            None if self.segments.is_empty() => match self.promised {
                Some(promised) => Err(missing(promised.first, promised::FILE.to_string())),
                None => Ok(()),
            },
            Some(draft) if draft - 1 > newest => {
                Err(missing(draft - 1, segment::draft_name(*draft)))
            }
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

/// The log as far as it was read.
struct Replay {
    layout: Layout,
    identity: Identity,
    hard: HardState,
    outline: Outline,
    /// The known entries behind the base.
    entries: VecDeque<Entry>,
    log_end: LogEnd,
    closed: VecDeque<Closed>,
    /// The last index before the first segment. Entries up to here are unknown.
    unknown: Index,
    /// First sector and number of sectors of the last batch in the newest segment.
    last_batch: (usize, usize),
    /// Bytes that a torn batch takes behind the last good one.
    torn: usize,
}

impl Replay {
    fn new(layout: Layout, first: &Header) -> Self {
        Self {
            layout,
            identity: first.identity,
            hard: first.promise.hard,
            outline: Outline::new(first.base, first.promise.last),
            entries: VecDeque::new(),
            log_end: first.log_end,
            closed: VecDeque::new(),
            unknown: first.promise.last.index,
            last_batch: (0, 0),
            torn: 0,
        }
    }

    /// Replays a segment. All but the newest have a successor, whose header says where they end.
    fn segment(&mut self, segment: &Segment, successor: Option<&Header>) -> Result<(), Damage> {
        self.enter(segment)?;
        let end = successor.map(|next| next.log_end.offset);
        let mut at = 1;
        while end != Some((at * SECTOR) as u64) {
            let first = at == 1;
            match segment.next(at, self.log_end.number + 1)? {
                Next::Batch(count) => {
                    self.replay(segment, at, count)?;
                    at += count;
                }
                Next::Torn(count) if end.is_none() && !first => {
                    self.torn = count * SECTOR;
                    break;
                }
                Next::End if end.is_none() && !first => break,
                Next::Torn(_) | Next::End => return Err(segment.lost(at)),
            }
        }
        self.closed.push_back(Closed {
            sequence: segment.header.sequence,
            last: self.outline.last().index,
        });
        Ok(())
    }

    /// A segment must go on exactly where the one before it ended.
    fn enter(&mut self, segment: &Segment) -> Result<(), Damage> {
        let Header { identity, base, promise, log_end, .. } = segment.header;
        if identity != self.identity {
            let (file, expected) = (segment.name.clone(), self.identity);
            return Err(Damage::Stranger { file, found: identity, expected });
        }
        if (base, promise, log_end) != (self.outline.base(), self.promise(), self.log_end) {
            return Err(segment.broken(0, Flaw::Link));
        }
        self.log_end = LogEnd { offset: SECTOR as u64, chain: segment.seed, ..log_end };
        Ok(())
    }

    fn promise(&self) -> Promise {
        Promise { hard: self.hard, last: self.outline.last() }
    }

    fn replay(&mut self, segment: &Segment, at: usize, count: usize) -> Result<(), Damage> {
        let content = |what| segment.broken(at, Flaw::Content(what));
        let batch = record::parse(segment.sectors(at, count)).map_err(content)?;
        if batch.head.chain != self.log_end.chain {
            return Err(segment.broken(at, Flaw::Link));
        }
        let promise = batch.head.promise;
        if !self.promise().allows(&promise.hard) {
            return Err(content("it takes back a promise"));
        }
        self.hard = promise.hard;
        self.take_in(batch).map_err(content)?;
        if promise.last != self.outline.last() {
            return Err(content("its log ends elsewhere than it promises"));
        }
        self.advance(segment, at, count);
        Ok(())
    }

    /// Replays restart, records and mark, in this order.
    fn take_in(&mut self, batch: Batch) -> Result<(), &'static str> {
        let Head { mark, restart, .. } = batch.head;
        if let Some(mark) = mark.filter(|_| restart) {
            if mark.index <= self.outline.base().index || mark.term > self.hard.term {
                return Err("it restarts the log where it cannot");
            }
            self.outline.restart(mark);
            self.entries.clear();
        }
        for entry in batch.entries {
            self.push(entry)?;
        }
        if let Some(mark) = mark.filter(|_| !restart) {
            if !self.outline.holds(mark) {
                return Err("it discards what is not in the log");
            }
            self.outline.discard(mark);
            while self.entries.pop_front_if(|entry| entry.index <= mark.index).is_some() {}
        }
        Ok(())
    }

    fn push(&mut self, entry: Entry) -> Result<(), &'static str> {
        if !self.outline.accepts(entry.id()) || entry.term > self.hard.term {
            return Err("it holds an entry that has no place in the log");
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
            "W6: {} entries in a log {base} to {last}",
            self.entries.len()
        );
        let promised = files.promised.filter(|promised| !last.is_as_recent_as(promised.last));
        let mut repairs = self.repairs(newest, files);
        match promised {
            None if files.promised.is_some() => promised::remove(&mut repairs),
            // The damage for which the log was to be mended again has gone by itself: this log goes on.
            Some(promised) if !files.is_mended() => {
                Promised { first, ..promised }.write(&mut repairs);
            }
            Some(_) | None => {}
        }
        let promised = promised.map(|promised| promised.last);
        let Self { layout, identity, hard, outline, entries, log_end, mut closed, torn, .. } = self;
        let newest = closed.pop_back().map(|last| (last.sequence, open(newest)));
        let ended = Ended { identity, hard, outline, log_end, open: newest, closed, promised };
        let wal = Wal::resume(layout, ended);
        let entries = Vec::from(entries);
        let torn = torn as u64;
        Ok(Found::Log(Recovered { identity, hard, base, entries, promised, torn, wal, repairs }))
    }

    /// Makes durable what was read, removes drafts, and clears the place of the next batch.
    fn repairs(&self, newest: &Segment, files: &Files) -> Vec<FileOp> {
        let drafts = files.drafts.iter().map(|draft| segment::draft_name(*draft));
        let mut repairs: Vec<FileOp> = drafts.map(|name| FileOp::Remove { name }).collect();
        files.remove_given_up(&mut repairs);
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

/// The newest segment, where the log goes on.
fn open(newest: &Segment) -> Open {
    Open { size: newest.header.size, seed: newest.seed, before: newest.header.log_end.number }
}
