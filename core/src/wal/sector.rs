//! Sector framing, which makes torn writes detectable.
//!
//! After a power failure during a write, each sector is independently either old or new. Here, old
//! means blank: segments are zero-filled and never recycled, and every batch starts in a fresh
//! sector. Each sector of the last batch is therefore blank or complete, and can be verified on its
//! own. `scan.rs` decides which combinations a crash can explain.
//!
//! ```text
//!   0       4       8               16                                             512
//!   +-------+-------+---------------+------------------------------------------------+
//!   | sum   | left  | batch number  | 496 bytes of the batch                         |
//!   +-------+-------+---------------+------------------------------------------------+
//!   sum    CRC32C of bytes 4..512, seeded with the checksum of the segment's header and the
//!          sector's file offset, which detects misdirected writes
//!   left   sectors of the batch from this one to its end: n, n-1, .. 1, never 0
//!   number batches of this log, counted from 1: never 0
//! ```
//!
//! No sector of a batch is blank, because `left` and `number` are never 0.

use alloc::vec;
use alloc::vec::Vec;

use crc32c::crc32c_append;

/// The sector size in bytes, which disks write atomically.
pub const SECTOR: usize = 512;

/// The payload size of a sector.
pub(super) const PAYLOAD: usize = SECTOR - FRAME;

const FRAME: usize = 16;

/// The state of a sector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum State {
    /// Never written.
    Blank,
    /// A valid part of a batch.
    Part(Part),
    Corrupt,
}

/// The frame of a valid sector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Part {
    pub(super) number: u64,
    pub(super) left: usize,
}

/// A sector's location, which is an input to its checksum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Location {
    /// The checksum of the segment header.
    pub(super) seed: u32,
    /// Offset in the file.
    pub(super) offset: u64,
}

/// Verifies a sector that was read from `location`.
pub(super) fn classify(sector: &[u8], location: Location) -> State {
    if *sector == [0; SECTOR] {
        return State::Blank;
    }
    let left = usize::try_from(number_at::<4>(sector, 4)).unwrap_or(usize::MAX);
    let number = number_at::<8>(sector, 8);
    if u64::from(checksum(sector, location)) != number_at::<4>(sector, 0)
        || left == 0
        || number == 0
    {
        return State::Corrupt;
    }
    State::Part(Part { number, left })
}

/// Extends the chain value with the sectors' checksums, and thereby with their contents.
pub(super) fn chain(before: u32, sectors: &[u8]) -> u32 {
    sectors.chunks_exact(SECTOR).fold(before, |chain, sector| crc32c_append(chain, &sector[..4]))
}

/// Writes a batch into framed sectors.
pub(super) struct Framer {
    bytes: Vec<u8>,
    start: usize,
    at: usize,
}

impl Framer {
    /// Allocates `count` sectors after `prefix`, which is copied unframed.
    pub(super) fn new(prefix: &[u8], count: usize) -> Self {
        assert!(
            prefix.len().is_multiple_of(SECTOR) && count > 0,
            "a batch consists of whole sectors"
        );
        let mut bytes = vec![0; prefix.len() + count * SECTOR];
        bytes[..prefix.len()].copy_from_slice(prefix);
        Self { bytes, start: prefix.len(), at: prefix.len() + FRAME }
    }

    /// Appends payload, skipping the frame of each sector.
    pub(super) fn put(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.at.is_multiple_of(SECTOR) {
                self.at += FRAME;
            }
            let space = SECTOR - self.at % SECTOR;
            let (head, rest) = bytes.split_at(space.min(bytes.len()));
            self.bytes[self.at..self.at + head.len()].copy_from_slice(head);
            self.at += head.len();
            bytes = rest;
        }
    }

    /// Writes at the very end of the last sector.
    pub(super) fn put_last(&mut self, bytes: &[u8]) {
        let at = self.bytes.len() - bytes.len();
        assert!(at >= self.at && bytes.len() <= PAYLOAD, "the tail would overwrite the records");
        self.at = at;
        self.put(bytes);
    }

    /// Fills in the frames for batch `number`, which will be written at `location`.
    pub(super) fn seal(mut self, number: u64, mut location: Location) -> Vec<u8> {
        assert!(number > 0, "batch numbers start at 1");
        let sectors = &mut self.bytes[self.start..];
        let count = sectors.len() / SECTOR;
        for (i, sector) in sectors.chunks_exact_mut(SECTOR).enumerate() {
            let Ok(left) = u32::try_from(count - i) else { panic!("a batch of {count} sectors") };
            sector[4..8].copy_from_slice(&left.to_le_bytes());
            sector[8..16].copy_from_slice(&number.to_le_bytes());
            let checksum = checksum(sector, location);
            sector[..4].copy_from_slice(&checksum.to_le_bytes());
            location.offset += SECTOR as u64;
        }
        self.bytes
    }
}

/// Reads a batch from its sectors.
pub(super) struct Unframer<'a> {
    sectors: &'a [u8],
    at: usize,
    end: usize,
}

impl<'a> Unframer<'a> {
    /// Reads the payload of `sectors`, except for the last `tail` bytes.
    pub(super) fn new(sectors: &'a [u8], tail: usize) -> Self {
        Self { sectors, at: 0, end: sectors.len() / SECTOR * PAYLOAD - tail }
    }

    /// Returns the number of unread bytes.
    pub(super) fn remaining(&self) -> usize {
        self.end - self.at
    }

    /// Reads `N` bytes, if available.
    pub(super) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        if N <= self.remaining() && self.at % PAYLOAD + N <= PAYLOAD {
            // Fast path: the field does not cross a sector boundary.
            let bytes = self.sectors[self.location()..].first_chunk().copied();
            self.at += N;
            return bytes;
        }
        let mut bytes = [0; N];
        let mut filled = 0;
        self.read_slices(N, |part| {
            bytes[filled..filled + part.len()].copy_from_slice(part);
            filled += part.len();
        })?;
        Some(bytes)
    }

    /// Reads `len` bytes, if available. `len` comes from disk, so the allocation is capped.
    pub(super) fn bytes(&mut self, len: usize) -> Option<Vec<u8>> {
        let mut bytes = Vec::with_capacity(len.min(self.remaining()));
        self.read_slices(len, |part| bytes.extend_from_slice(part))?;
        Some(bytes)
    }

    /// Consumes the remaining bytes and returns whether all are zero.
    pub(super) fn is_blank(&mut self) -> bool {
        let mut is_blank = true;
        let _ = self
            .read_slices(self.remaining(), |part| is_blank &= *part == [0; PAYLOAD][..part.len()]);
        is_blank
    }

    fn read_slices(&mut self, mut len: usize, mut each: impl FnMut(&'a [u8])) -> Option<()> {
        if len > self.remaining() {
            return None;
        }
        while len > 0 {
            let (from, count) = (self.location(), len.min(PAYLOAD - self.at % PAYLOAD));
            each(&self.sectors[from..from + count]);
            self.at += count;
            len -= count;
        }
        Some(())
    }

    /// Returns the offset of the next payload byte in `sectors`.
    fn location(&self) -> usize {
        self.at / PAYLOAD * SECTOR + FRAME + self.at % PAYLOAD
    }
}

/// Returns the seed for which the sector at `offset` is valid, by running its CRC backward.
pub(super) fn seed_of(sector: &[u8], offset: u64) -> u32 {
    const POLYNOMIAL: u32 = 0x82f6_3b78;
    let unshift = |crc: u32, _| if crc >> 31 == 1 { (crc ^ POLYNOMIAL) << 1 | 1 } else { crc << 1 };
    let covered = offset.to_le_bytes().into_iter().chain(sector[4..].iter().copied());
    let stored = number_at::<4>(sector, 0) as u32;
    !covered.rfold(!stored, |crc, byte| (0..8).fold(crc, unshift) ^ u32::from(byte))
}

fn checksum(sector: &[u8], location: Location) -> u32 {
    let seed = crc32c_append(location.seed, &location.offset.to_le_bytes());
    crc32c_append(seed, &sector[4..])
}

fn number_at<const N: usize>(bytes: &[u8], at: usize) -> u64 {
    let mut wide = [0; 8];
    wide[..N].copy_from_slice(&bytes[at..at + N]);
    u64::from_le_bytes(wide)
}
