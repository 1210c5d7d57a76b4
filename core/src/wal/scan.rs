//! Distinguishes a torn write from corruption.
//!
//! At most one batch is in flight, so after a crash only sectors of batch `n+1` can follow batch
//! `n`. Disks reorder writes, so any subset of them may be present:
//!
//! ```text
//!   n  | n  | .  | .  | .  | .      nothing was written               end
//!   n  | n  | +2 | +1 | .  | .      all was written                   a batch
//!   n  | n  | +3 | .  | +1 | .      the middle is missing             torn
//!   n  | n  | .  | .  | +1 | .      the head is missing               torn
//!   n  | n  | +2 | XX | .  | .      a checksum mismatch               corrupt
//!   n  | n  | .  | +1 | n+2| .      the next one was written, so the
//!                                   blank one had been durable        corrupt
//! ```
//!
//! `.` is a blank sector, and `+k` is a sector of batch `n+1` with `k` sectors left.
//!
//! The WAL alone cannot reveal two faults: a missing newest segment, and durable sectors of the
//! last batch that the disk later zeroed, which look like a torn write. The store may reveal them,
//! if it has applied entries that the WAL lacks.
//!
//! Invariants:
//! - Batch `n+1` is written after batch `n` is synced.
//! - No sector of a batch is blank, so a blank sector was never written.

use super::corruption::{Damage, Flaw};
use super::sector::{self, Location, Part, SECTOR, State};
use super::segment::Segment;

/// What follows the last valid batch. Lengths are in sectors.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Next {
    /// Only blank sectors.
    End,
    /// A complete batch.
    Batch(usize),
    /// A torn batch, with its intended length.
    Torn(usize),
}

impl Segment {
    /// Classifies the data at sector `at`, where batch `number` is expected.
    pub(super) fn next(&self, at: usize, number: u64) -> Result<Next, Damage> {
        match self.complete_batch(at, number) {
            Some(count) => Ok(Next::Batch(count)),
            None => self.classify_tail(at, number),
        }
    }

    /// Builds the error for a batch at `at` that must have been durable but is incomplete.
    pub(super) fn lost_batch_error(&self, at: usize) -> Damage {
        let blank = (at..self.len()).find(|index| self.state(*index) == State::Blank);
        self.corruption_at(blank.unwrap_or(at), Flaw::Lost)
    }

    pub(super) fn sectors(&self, at: usize, count: usize) -> &[u8] {
        &self.bytes[at * SECTOR..(at + count) * SECTOR]
    }

    /// Returns the number of sectors.
    pub(super) fn len(&self) -> usize {
        self.bytes.len() / SECTOR
    }

    /// Builds the error for a flaw in sector `at`.
    pub(super) fn corruption_at(&self, at: usize, flaw: Flaw) -> Damage {
        Damage::broken(&self.name, (at * SECTOR) as u64, flaw)
    }

    pub(super) fn state(&self, at: usize) -> State {
        let location = Location { seed: self.seed, offset: (at * SECTOR) as u64 };
        sector::classify(self.sectors(at, 1), location)
    }

    /// Returns the number of sectors in batch `number`, if it starts at `at` and is complete.
    pub(super) fn complete_batch(&self, at: usize, number: u64) -> Option<usize> {
        let mut left = self.part(at, number)?;
        let count = left;
        while left > 1 {
            let next = self.part(at + count - left + 1, number)?;
            if next != left - 1 {
                return None;
            }
            left = next;
        }
        Some(count)
    }

    fn part(&self, at: usize, number: u64) -> Option<usize> {
        if at >= self.len() {
            return None;
        }
        match self.state(at) {
            State::Part(part) if part.number == number => Some(part.left),
            State::Part(_) | State::Blank | State::Corrupt => None,
        }
    }

    /// Checks that only fragments of batch `number` follow, given that it is not complete at `at`.
    fn classify_tail(&self, at: usize, number: u64) -> Result<Next, Damage> {
        let mut end = None;
        let mut blank = None;
        for index in at..self.len() {
            let left = match self.state(index) {
                State::Blank => {
                    blank = blank.or(Some(index));
                    continue;
                }
                State::Corrupt => return Err(self.corruption_at(index, Flaw::Sector)),
                State::Part(part) => self.sectors_left(index, part, number, blank)?,
            };
            if left > self.len() - index || end.is_some_and(|end| end != index + left) {
                return Err(self.corruption_at(
                    index,
                    Flaw::Content("the sectors disagree on the length of the batch"),
                ));
            }
            end = Some(index + left);
        }
        Ok(end.map_or(Next::End, |end| Next::Torn(end - at)))
    }

    /// Returns the sector's `left` field, or an error if it does not belong to batch `number`.
    fn sectors_left(
        &self,
        index: usize,
        part: Part,
        number: u64,
        blank: Option<usize>,
    ) -> Result<usize, Damage> {
        match blank {
            _ if part.number == number => Ok(part.left),
            // A later batch proves that this one was durable, so report its blank sector.
            Some(lost) if part.number > number => Err(self.corruption_at(lost, Flaw::Lost)),
            Some(_) | None => {
                let flaw = Flaw::Misplaced { found: part.number, expected: number };
                Err(self.corruption_at(index, flaw))
            }
        }
    }
}
