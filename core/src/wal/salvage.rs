//! What can still be read of a damaged log.
//!
//! ```text
//!   03.wal                 04.wal (damaged header)    05.wal
//!   [h | n | n+1 | XX | n+3]     [? ..           ]    [h | m | m+1 | m+2 |    ]
//!      `-- before -'                                       `--- the end ----'
//! ```
//! Each batch says what its member had promised when it was written, so the newest one says what the
//! member must not forget. If that cannot be read, or if there may have been a newer one, the log is
//! beyond repair: the member could break a promise that nobody knows.
//!
//! A batch is found again behind damaged sectors because each sector tells how many follow it. Only
//! places that are certainly the beginning of a batch are read as one: what looks like a batch inside
//! another one may be a value that a client has written.
//!
//! Not here: what is made of it (`mend.rs`).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::damage::{Damage, Flaw};
use super::fields::{Promise, Take};
use super::record::{self, Batch, Head, TAIL};
use super::recover::read;
use super::sector::{Part, SECTOR, State, Unframer, chain};
use super::segment::{Header, Segment};
use super::{Identity, ReadDisk};
use crate::entry::Entry;
use crate::types::{Index, LogId};

/// A stretch of a segment.
enum Stretch {
    /// A whole batch.
    Batch { at: usize, count: usize },
    /// Batches that cannot be read, and what was promised with the last of them, if that is known.
    Lost(Option<Promise>),
}

/// The readable parts of a log.
#[derive(Debug, Default)]
pub(super) struct Remains {
    /// Whose log it is, if any file tells.
    pub(super) identity: Option<Identity>,
    /// The last entry that is in files before the first one.
    pub(super) unseen: Index,
    /// The chain value at this place; none behind something that is lost.
    chain: Option<u32>,
    /// The newest promise.
    pub(super) promise: Promise,
    /// The newest mark: entries up to here are in the store.
    pub(super) base: LogId,
    /// The last entries, without a gap.
    pub(super) end: VecDeque<Entry>,
    /// The log just before the first damage.
    pub(super) before: Option<(LogId, Vec<Entry>)>,
}

impl Remains {
    /// Reads the segments of a log, of which some may be missing.
    pub(super) fn read<D: ReadDisk>(disk: &D, segments: &[u64]) -> Result<Self, Damage> {
        let read = |sequence: &u64| (*sequence, read(disk, *sequence, Segment::open_part));
        let (mut remains, mut parts) = (Self::default(), segments.iter().map(read).peekable());
        while let Some((sequence, segment)) = parts.next() {
            let next = parts.peek();
            let segment = match segment {
                Err(damage) if !damage.is_of_the_disk() || next.is_none() => return Err(damage),
                Err(_) => {
                    remains.lose(None);
                    continue;
                }
                Ok(segment) => segment,
            };
            let follows = next.filter(|(next, _)| *next == sequence + 1);
            let header = follows.and_then(|(_, next)| Some(&next.as_ref().ok()?.header));
            remains.segment(&segment, header, next.is_none())?;
            if next.is_some() && follows.is_none() {
                remains.lose(None);
            }
        }
        Ok(remains)
    }

    fn segment(
        &mut self,
        segment: &Segment,
        next: Option<&Header>,
        newest: bool,
    ) -> Result<(), Damage> {
        self.enter(segment)?;
        for stretch in segment.stretches(next, newest)? {
            match stretch {
                Stretch::Lost(promise) => self.lose(promise),
                Stretch::Batch { at, count } => {
                    let content = |what| segment.broken(at, Flaw::Content(what));
                    let batch = record::parse(segment.sectors(at, count)).map_err(content)?;
                    let before = batch.head.chain;
                    if self.chain.is_some_and(|chain| chain != before) {
                        return Err(segment.broken(at, Flaw::Link));
                    }
                    self.take_in(batch).map_err(content)?;
                    self.chain = Some(chain(before, segment.sectors(at, count)));
                }
            }
        }
        Ok(())
    }

    /// What the header says holds, whatever was lost before it.
    fn enter(&mut self, segment: &Segment) -> Result<(), Damage> {
        let Header { identity, promise, base, log_end, .. } = segment.header;
        let expected = *self.identity.get_or_insert(identity);
        if identity != expected {
            let file = segment.name.clone();
            return Err(Damage::Stranger { file, found: identity, expected });
        }
        if self.chain.is_some_and(|chain| chain != log_end.chain) {
            return Err(segment.broken(0, Flaw::Link));
        }
        self.chain = Some(segment.seed);
        if self.before.is_none() && self.promise == Promise::default() {
            self.unseen = promise.last.index;
        }
        self.promise = promise;
        if base.index > self.base.index {
            self.discard(base);
        }
        Ok(())
    }

    fn lose(&mut self, promise: Option<Promise>) {
        let entries = core::mem::take(&mut self.end);
        self.before.get_or_insert_with(|| (self.base, entries.into()));
        self.promise = promise.unwrap_or(self.promise);
        self.chain = None;
    }

    fn take_in(&mut self, batch: Batch) -> Result<(), &'static str> {
        let Head { promise, mark, restart, .. } = batch.head;
        if restart {
            self.end.clear();
        }
        for entry in batch.entries {
            while self.end.pop_back_if(|last| last.index >= entry.index).is_some() {}
            if self.end.back().is_some_and(|last| last.index.next() != entry.index) {
                return Err("it holds an entry that has no place in the log");
            }
            self.end.push_back(entry);
        }
        if let Some(mark) = mark {
            self.discard(mark);
        }
        self.promise = promise;
        Ok(())
    }

    fn discard(&mut self, mark: LogId) {
        self.base = mark;
        while self.end.pop_front_if(|entry| entry.index <= mark.index).is_some() {}
    }
}

impl Segment {
    /// Divides a segment into what can be read and what cannot. If it is the newest, its last promise
    /// must be known, and that there was no later one.
    fn stretches(&self, next: Option<&Header>, newest: bool) -> Result<Vec<Stretch>, Damage> {
        let ended = next.and_then(|next| usize::try_from(next.log_end.offset).ok());
        let end = ended.map_or(self.len(), |ended| (ended / SECTOR).min(self.len()));
        let (mut at, mut number, mut found) = (1, self.header.log_end.number + 1, Vec::new());
        while at < end {
            if let Some(count) = self.whole(at, number) {
                found.push(Stretch::Batch { at, count });
                (at, number) = (at + count, number + 1);
                continue;
            }
            if newest && self.is_torn(at, number) {
                break;
            }
            let Some((here, part)) = (at..end).find_map(|here| Some((here, self.readable(here)?)))
            else {
                found.push(Stretch::Lost(None));
                break;
            };
            let (past, lost) = (here + part.left, (here - at) as u64);
            if past > end && self.is_cut() {
                found.push(Stretch::Lost(None));
                break;
            }
            if part.number < number || part.number - number > lost || past > end {
                let flaw = Flaw::Misplaced { found: part.number, expected: number };
                return Err(self.broken(here, flaw));
            }
            if lost > 0 && part.number - number == lost {
                // Each of the lost sectors was a batch, so this one begins the next.
                found.push(Stretch::Lost(None));
                (at, number) = (here, part.number);
                continue;
            }
            let is_head = here == at;
            let head = || is_head.then(|| self.promise_in_head(at)).flatten();
            found.push(Stretch::Lost(self.promise_in_tail(past - 1, part).or_else(head)));
            (at, number) = (past, part.number + 1);
        }
        if ended.is_some_and(|ended| at < ended / SECTOR) {
            found.push(Stretch::Lost(None));
        }
        let proven = !matches!(found.last(), None | Some(Stretch::Lost(None)));
        // Where a file was cut, something may have stood behind the last batch.
        if newest && (!proven || self.is_cut()) {
            return Err(self.unproven(at));
        }
        Ok(found)
    }

    /// Whether a crash explains all that is behind the last good batch: it was never receipted. The
    /// first batch of a segment was, or the segment would not have its name (W5).
    fn is_torn(&self, at: usize, number: u64) -> bool {
        at > 1
            && !self.is_cut()
            && (at..self.len()).all(|here| match self.state(here) {
                State::Blank => true,
                State::Part(part) => part.number == number,
                State::Broken => false,
            })
    }

    fn readable(&self, at: usize) -> Option<Part> {
        match self.state(at) {
            State::Part(part) => Some(part),
            State::Blank | State::Broken => None,
        }
    }

    fn promise_in_head(&self, at: usize) -> Option<Promise> {
        let mut from = Unframer::new(self.sectors(at, 1), TAIL);
        record::parse_head(&mut from).map(|(head, _)| head.promise)
    }

    /// The promise at the end of the batch that `part` is of.
    fn promise_in_tail(&self, at: usize, part: Part) -> Option<Promise> {
        let last = Part { left: 1, ..part };
        let tail = (self.readable(at)? == last).then(|| self.sectors(at, 1).last_chunk::<TAIL>());
        tail.flatten().map(|tail| Take(tail).promise())
    }

    fn unproven(&self, at: usize) -> Damage {
        let broken = (1..self.len()).rev().find(|here| self.state(*here) == State::Broken);
        match broken {
            Some(here) => self.broken(here, Flaw::Sector),
            None if self.is_cut() => {
                let flaw = Flaw::Size {
                    expected: Some(self.header.size),
                    found: (self.len() * SECTOR) as u64,
                };
                self.broken(self.len(), flaw)
            }
            None => self.lost(at.min(self.len() - 1)),
        }
    }
}
