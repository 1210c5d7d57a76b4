//! Extracts the readable parts of a corrupt WAL, for `repair.rs`.
//!
//! ```text
//!   03.wal                 04.wal (corrupt header)    05.wal
//!   [h | n | n+1 | XX | n+3]     [? ..           ]    [h | m | m+1 | m+2 |    ]
//!      `-- before -'                                       `--- the end ----'
//! ```
//!
//! Each batch records the durable state at the time of writing, so the last batch has the state
//! that the member must not forget. If that is unreadable, or a later batch may have existed,
//! repair is impossible: the member could unknowingly contradict a vote or an acknowledgment.
//!
//! Each sector records how many remain in its batch, which lets the scan resynchronize after
//! corrupt sectors. It decodes only at proven batch boundaries, because bytes that resemble a batch
//! could be part of a client's value.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::corruption::{Damage, Flaw};
use super::fields::{Decoder, DurableState};
use super::record::{self, Batch, Head, TAIL};
use super::recover::read;
use super::sector::{Part, SECTOR, State, Unframer, chain};
use super::segment::{Header, Segment};
use super::{Identity, ReadDisk};
use crate::entry::Entry;
use crate::types::{Index, LogId};

/// A run of sectors in a segment.
enum Extent {
    /// An intact batch.
    Batch { at: usize, count: usize },
    /// Unreadable batches, with the durable state of the last one if it is known.
    Lost(Option<DurableState>),
}

/// The readable parts of a WAL.
#[derive(Debug, Default)]
pub(super) struct Salvaged {
    /// The owner, if any segment header is readable.
    pub(super) identity: Option<Identity>,
    /// The last index written before the first existing segment.
    pub(super) unseen: Index,
    /// The current chain value, or `None` directly after a gap.
    chain: Option<u32>,
    /// The latest durable state.
    pub(super) durable: DurableState,
    /// The latest discard mark. The store covers all entries up to it.
    pub(super) base: LogId,
    /// The entries since the last gap.
    pub(super) after_gap: VecDeque<Entry>,
    /// The base and entries as of the first gap.
    pub(super) before_gap: Option<(LogId, Vec<Entry>)>,
}

impl Salvaged {
    /// Reads `segments`, which need not be consecutive.
    pub(super) fn read<D: ReadDisk>(disk: &D, segments: &[u64]) -> Result<Self, Damage> {
        let read = |sequence: &u64| (*sequence, read(disk, *sequence, Segment::open_partial));
        let (mut salvaged, mut parts) = (Self::default(), segments.iter().map(read).peekable());
        while let Some((sequence, segment)) = parts.next() {
            let next = parts.peek();
            let segment = match segment {
                Err(damage) if !damage.may_be_disk_fault() || next.is_none() => return Err(damage),
                Err(_) => {
                    salvaged.record_gap(None);
                    continue;
                }
                Ok(segment) => segment,
            };
            let follows = next.filter(|(next, _)| *next == sequence + 1);
            let header = follows.and_then(|(_, next)| Some(&next.as_ref().ok()?.header));
            salvaged.read_segment(&segment, header, next.is_none())?;
            if next.is_some() && follows.is_none() {
                salvaged.record_gap(None);
            }
        }
        Ok(salvaged)
    }

    fn read_segment(
        &mut self,
        segment: &Segment,
        next: Option<&Header>,
        newest: bool,
    ) -> Result<(), Damage> {
        self.enter(segment)?;
        for extent in segment.extents(next, newest)? {
            match extent {
                Extent::Lost(durable) => self.record_gap(durable),
                Extent::Batch { at, count } => {
                    let invalid = |reason| segment.corruption_at(at, Flaw::Content(reason));
                    let batch = record::parse(segment.sectors(at, count)).map_err(invalid)?;
                    let before = batch.head.chain;
                    if self.chain.is_some_and(|chain| chain != before) {
                        return Err(segment.corruption_at(at, Flaw::Link));
                    }
                    self.apply_batch(batch).map_err(invalid)?;
                    self.chain = Some(chain(before, segment.sectors(at, count)));
                }
            }
        }
        Ok(())
    }

    /// Adopts the state in a segment's header, which is valid regardless of earlier gaps.
    fn enter(&mut self, segment: &Segment) -> Result<(), Damage> {
        let Header { identity, durable, base, log_end, .. } = segment.header;
        let expected = *self.identity.get_or_insert(identity);
        if identity != expected {
            let file = segment.name.clone();
            return Err(Damage::Stranger { file, found: identity, expected });
        }
        if self.chain.is_some_and(|chain| chain != log_end.chain) {
            return Err(segment.corruption_at(0, Flaw::Link));
        }
        self.chain = Some(segment.seed);
        if self.before_gap.is_none() && self.durable == DurableState::default() {
            self.unseen = durable.last.index;
        }
        self.durable = durable;
        if base.index > self.base.index {
            self.discard(base);
        }
        Ok(())
    }

    fn record_gap(&mut self, durable: Option<DurableState>) {
        let entries = core::mem::take(&mut self.after_gap);
        self.before_gap.get_or_insert_with(|| (self.base, entries.into()));
        self.durable = durable.unwrap_or(self.durable);
        self.chain = None;
    }

    fn apply_batch(&mut self, batch: Batch) -> Result<(), &'static str> {
        let Head { durable, mark, restart, .. } = batch.head;
        if restart {
            self.after_gap.clear();
        }
        for entry in batch.entries {
            while self.after_gap.pop_back_if(|last| last.index >= entry.index).is_some() {}
            if self.after_gap.back().is_some_and(|last| last.index.next() != entry.index) {
                return Err("the batch contains an entry with an invalid index or term");
            }
            self.after_gap.push_back(entry);
        }
        if let Some(mark) = mark {
            self.discard(mark);
        }
        self.durable = durable;
        Ok(())
    }

    fn discard(&mut self, mark: LogId) {
        self.base = mark;
        while self.after_gap.pop_front_if(|entry| entry.index <= mark.index).is_some() {}
    }
}

impl Segment {
    /// Splits a segment into readable and unreadable extents. For the newest segment, fails unless
    /// its last durable state is readable and provably final.
    fn extents(&self, next: Option<&Header>, newest: bool) -> Result<Vec<Extent>, Damage> {
        let end_offset = next.and_then(|next| usize::try_from(next.log_end.offset).ok());
        let end = end_offset.map_or(self.len(), |end_offset| (end_offset / SECTOR).min(self.len()));
        let (mut at, mut number, mut found) = (1, self.header.log_end.number + 1, Vec::new());
        while at < end {
            if let Some(count) = self.complete_batch(at, number) {
                found.push(Extent::Batch { at, count });
                (at, number) = (at + count, number + 1);
                continue;
            }
            if newest && self.is_torn(at, number) {
                break;
            }
            let Some((sector, part)) =
                (at..end).find_map(|sector| Some((sector, self.readable(sector)?)))
            else {
                found.push(Extent::Lost(None));
                break;
            };
            let (batch_end, lost) = (sector + part.left, (sector - at) as u64);
            if batch_end > end && self.is_truncated() {
                found.push(Extent::Lost(None));
                break;
            }
            if part.number < number || part.number - number > lost || batch_end > end {
                let flaw = Flaw::Misplaced { found: part.number, expected: number };
                return Err(self.corruption_at(sector, flaw));
            }
            if lost > 0 && part.number - number == lost {
                // Each lost sector was a whole batch, so this sector starts a batch.
                found.push(Extent::Lost(None));
                (at, number) = (sector, part.number);
                continue;
            }
            let is_head = sector == at;
            let head = || is_head.then(|| self.state_in_head(at)).flatten();
            found.push(Extent::Lost(self.state_in_tail(batch_end - 1, part).or_else(head)));
            (at, number) = (batch_end, part.number + 1);
        }
        if end_offset.is_some_and(|end_offset| at < end_offset / SECTOR) {
            found.push(Extent::Lost(None));
        }
        let proven = !matches!(found.last(), None | Some(Extent::Lost(None)));
        // A truncated file may have contained later batches.
        if newest && (!proven || self.is_truncated()) {
            return Err(self.unknown_end_error(at));
        }
        Ok(found)
    }

    /// Whether everything from `at` on could be a torn, and therefore unacknowledged, write. A
    /// segment's first batch cannot be torn.
    fn is_torn(&self, at: usize, number: u64) -> bool {
        at > 1
            && !self.is_truncated()
            && (at..self.len()).all(|sector| match self.state(sector) {
                State::Blank => true,
                State::Part(part) => part.number == number,
                State::Corrupt => false,
            })
    }

    fn readable(&self, at: usize) -> Option<Part> {
        match self.state(at) {
            State::Part(part) => Some(part),
            State::Blank | State::Corrupt => None,
        }
    }

    fn state_in_head(&self, at: usize) -> Option<DurableState> {
        let mut from = Unframer::new(self.sectors(at, 1), TAIL);
        record::parse_head(&mut from).map(|(head, _)| head.durable)
    }

    /// Reads the durable state from the last sector of `part`'s batch.
    fn state_in_tail(&self, at: usize, part: Part) -> Option<DurableState> {
        let last = Part { left: 1, ..part };
        let tail = (self.readable(at)? == last).then(|| self.sectors(at, 1).last_chunk::<TAIL>());
        tail.flatten().map(|tail| Decoder(tail).durable())
    }

    fn unknown_end_error(&self, at: usize) -> Damage {
        let broken = (1..self.len()).rev().find(|sector| self.state(*sector) == State::Corrupt);
        match broken {
            Some(sector) => self.corruption_at(sector, Flaw::Sector),
            None if self.is_truncated() => {
                let flaw = Flaw::Size {
                    expected: Some(self.header.size),
                    found: (self.len() * SECTOR) as u64,
                };
                self.corruption_at(self.len(), flaw)
            }
            None => self.lost_batch_error(at.min(self.len() - 1)),
        }
    }
}
