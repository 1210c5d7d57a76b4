//! Extracts every verifiable entry from a corrupt WAL, for a salvaged backup.
//!
//! A repair must prove the member's final hard state. A backup needs only the entries, and to know
//! which ones are missing. Each sector has its own checksum and names its batch, so corruption
//! costs the entries that it touches. If it touches an entry's length, it also costs the rest of
//! that batch.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;

use super::fields::{Decoder, DurableState};
use super::record::{self, Head, TAIL};
use super::repair_marker::RepairMarker;
use super::sector::{self, Location, PAYLOAD, Part, SECTOR, State, Unframer};
use super::segment::{self, FileKind, Segment};
use super::{Damage, ReadDisk};
use crate::entry::Entry;
use crate::types::{Index, LogId};

/// A written sector has more nonzero bytes than this.
const STRAY_BYTES: usize = 4;
/// More elections than can have happened within one segment.
const MAX_TERMS: u64 = 1 << 16;

/// The readable entries of a WAL, including discarded ones that are still in its files.
#[derive(Debug, Default)]
pub struct Extracted {
    pub(crate) entries: BTreeMap<Index, Entry>,
    /// The intact start of the commands of corrupt entries.
    pub(crate) prefixes: BTreeMap<Index, Bytes>,
    /// The latest discard mark. The backend had persisted all entries up to it.
    pub(crate) base: LogId,
    /// The last entry that is known to have existed.
    pub(crate) last: LogId,
    /// Whether there may have been entries after `last`.
    pub(crate) is_end_lost: bool,
    /// An unreadable batch may have replaced the entries up to here (Raft §5.3).
    pub(crate) replaceable: Index,
    is_torn: bool,
    /// The number of the latest batch, and whether one was skipped since `last` was set.
    batch: u64,
    has_skipped: bool,
}

/// A segment, with the state of each sector.
struct Sectors {
    bytes: Bytes,
    states: Vec<State>,
}

impl Extracted {
    /// Reads a WAL directory. `disk` should return nonzero bytes in place of unreadable ones.
    pub fn read<D: ReadDisk>(disk: &D) -> Result<Self, Damage> {
        let unreadable =
            |file, error: D::Error| Damage::Unreadable { file, error: error.to_string() };
        let (mut segments, mut temp, mut marker) = (BTreeSet::new(), 0, Ok(None));
        for name in disk.list().map_err(|error| unreadable(String::new(), error))? {
            match segment::parse_name(&name) {
                FileKind::Segment(sequence) => drop(segments.insert(sequence)),
                FileKind::Temp(sequence) => temp = temp.max(sequence),
                FileKind::RepairMarker => marker = RepairMarker::read(disk).map(Some),
                FileKind::Clearing | FileKind::Suspect | FileKind::Other => {}
            }
        }
        let newest = segments.last().copied().unwrap_or(0);
        let repair = marker.clone().ok().flatten();
        let first = repair.map(|repair| repair.first).filter(|first| *first <= newest);
        let mut log = Self { is_end_lost: true, ..Self::default() };
        for sequence in segments.split_off(&first.unwrap_or(0)) {
            let name = segment::name(sequence);
            let bytes = disk.read(&name).map_err(|error| unreadable(name, error))?;
            log.read_segment(sequence, bytes, sequence == newest);
        }
        log.is_end_lost |= temp > newest + 1 || marker.is_err();
        if let Some(repair) = repair.filter(|repair| !log.last.is_as_recent_as(repair.last)) {
            log.has_skipped = true;
            log.advance(repair.last);
        }
        Ok(log)
    }

    /// Whether the WAL ends in an incomplete batch, as it may after a power failure.
    #[must_use]
    pub fn is_torn(&self) -> bool {
        self.is_torn
    }

    /// Whether all entries in `from + 1..=to` are readable and current.
    pub(crate) fn covers(&self, from: Index, to: Index) -> bool {
        from >= to
            || self.replaceable <= from
                && self.entries.range(from.next()..=to).count() as u64 == to.0 - from.0
    }

    fn read_segment(&mut self, sequence: u64, bytes: Bytes, is_newest: bool) {
        let opened = Segment::open_partial(sequence, bytes.clone()).ok();
        if let Some(Segment { header, .. }) = &opened {
            self.has_skipped |= self.batch != header.log_end.number;
            (self.batch, self.base) = (header.log_end.number, header.base);
            self.advance(header.durable.last);
        }
        let sectors = Sectors::new(opened.as_ref().map(|segment| segment.seed), bytes);
        let (len, mut at, mut is_sealed) = (sectors.states.len(), 1, false);
        while let Some((first, part)) = sectors.next_part(at) {
            let (end, is_next) = (first.saturating_add(part.left), part.number == self.batch + 1);
            if is_newest && is_sealed && is_next && sectors.is_torn(at, end, part.number) {
                (self.is_torn, self.is_end_lost) = (true, false);
                return;
            }
            self.has_skipped |= !is_next;
            self.batch = part.number;
            // After a gap, only a batch that decodes completely shows where it begins.
            let begins = first == at || record::parse(sectors.slice(first, end)).is_ok();
            let has_state = begins && self.read_batch(&sectors, first, end).is_some();
            let tail = sectors.tail(end - 1);
            let verified = tail.filter(|_| sectors.is_valid(end - 1));
            if !has_state {
                self.has_skipped = true;
                verified.into_iter().for_each(|tail| self.advance(tail.last));
            }
            // Zeros that reach the end of a batch may also cover later ones.
            (at, is_sealed) = (end, tail.is_some_and(|tail| tail.last == self.last));
        }
        while let Some(state) = sectors.repeated_state(at) {
            (at, is_sealed, self.has_skipped) = (at + 1, true, true);
            self.advance(state.last);
        }
        let is_full = opened.is_some_and(|segment| segment.header.size == (at * SECTOR) as u64);
        let terms = self.last.term.0.max(1)..self.last.term.0.saturating_add(MAX_TERMS);
        let ends_batch = |at| sectors.tail(at).is_some_and(|it| terms.contains(&it.last.term.0));
        self.is_end_lost = !is_sealed
            || !(is_full || at < len && sectors.is_unused(at))
            || (at..len).any(|at| ends_batch(at) && !sectors.is_unused(at));
    }

    /// Reads the batch in the sectors `first..end`. Returns `None` if its head is invalid.
    fn read_batch(&mut self, sectors: &Sectors, first: usize, end: usize) -> Option<()> {
        let mut from = Unframer::new(sectors.slice(first, end), 0);
        let total = from.remaining();
        let (Head { durable, mark, restart, .. }, count) = record::parse_head(&mut from)?;
        let kept = Index(durable.last.index.0.checked_sub(count as u64)?);
        self.advance(durable.last);
        self.truncate(if restart { Index(0) } else { kept });
        self.base = mark.unwrap_or(self.base);
        for _ in 0..count {
            let start = total - from.remaining();
            let Some(entry) = record::parse_entry(&mut from) else { break };
            let stop = total - from.remaining();
            let mut touched = start / PAYLOAD..stop.div_ceil(PAYLOAD);
            let Some(corrupt) = touched.find(|sector| !sectors.is_valid(first + sector)) else {
                self.entries.insert(entry.index, entry);
                continue;
            };
            let Some(intact) = (corrupt * PAYLOAD).checked_sub(stop - entry.command.len()) else {
                break;
            };
            self.prefixes.insert(entry.index, entry.command.slice(..intact));
        }
        Some(())
    }

    fn advance(&mut self, last: LogId) {
        if mem::take(&mut self.has_skipped) && last.term != self.last.term {
            self.replaceable = self.last.index;
        }
        self.last = last;
        self.truncate(last.index);
    }

    fn truncate(&mut self, kept: Index) {
        self.entries.split_off(&kept.next());
        self.prefixes.split_off(&kept.next());
        self.replaceable = self.replaceable.min(kept);
    }
}

impl Sectors {
    fn new(seed: Option<u32>, bytes: Bytes) -> Self {
        let seed = seed.or_else(|| infer_seed(&bytes));
        let state = |(sector, offset)| {
            seed.map_or(State::Corrupt, |seed| sector::classify(sector, Location { seed, offset }))
        };
        let states = bytes.chunks_exact(SECTOR).zip((0..).step_by(SECTOR)).map(state).collect();
        Self { bytes, states }
    }

    fn slice(&self, first: usize, end: usize) -> &[u8] {
        let [first, end] = [first, end].map(|at| at.min(self.states.len()) * SECTOR);
        &self.bytes[first..end]
    }

    fn is_valid(&self, at: usize) -> bool {
        matches!(self.states.get(at), Some(State::Part(_)))
    }

    fn is_unused(&self, at: usize) -> bool {
        self.slice(at, at + 1).iter().filter(|byte| **byte != 0).count() <= STRAY_BYTES
    }

    fn next_part(&self, from: usize) -> Option<(usize, Part)> {
        self.states.iter().enumerate().skip(from).find_map(|(at, state)| match state {
            State::Part(part) => Some((at, *part)),
            State::Blank | State::Corrupt => None,
        })
    }

    /// Whether the batch in `at..end` is incomplete in a way that a crash explains (`scan.rs`).
    fn is_torn(&self, at: usize, end: usize, number: u64) -> bool {
        self.states.get(at..end).is_some_and(|batch| batch.contains(&State::Blank))
            && self.states[at..].iter().all(|state| match state {
                State::Blank => true,
                State::Part(part) => part.number == number,
                State::Corrupt => false,
            })
    }

    /// Decodes the end of a sector as the tail of a batch, without verifying it.
    fn tail(&self, at: usize) -> Option<DurableState> {
        self.slice(at, at + 1).last_chunk::<TAIL>().map(|tail| Decoder(tail).durable())
    }

    /// Returns the state in a corrupt batch of one sector, if its two copies agree.
    fn repeated_state(&self, at: usize) -> Option<DurableState> {
        let tail = self.tail(at).filter(|tail| *tail != DurableState::default())?;
        let (head, _) = record::parse_head(&mut Unframer::new(self.slice(at, at + 1), TAIL))?;
        (head.durable == tail).then_some(tail)
    }
}

/// Finds the checksum of a corrupt header. It is the seed that two sectors agree on, or one sector
/// and the chain value of the first batch.
fn infer_seed(bytes: &[u8]) -> Option<u32> {
    let chain = bytes.get(2 * SECTOR - PAYLOAD..)?.first_chunk()?;
    let mut seen = BTreeSet::from([u32::from_le_bytes(*chain)]);
    let sectors = bytes.chunks_exact(SECTOR).zip((0..).step_by(SECTOR)).skip(1);
    let written = sectors.filter(|(sector, _)| **sector != [0; SECTOR]);
    written.map(|(sector, offset)| sector::seed_of(sector, offset)).find(|seed| !seen.insert(*seed))
}
