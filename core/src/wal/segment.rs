//! One file of the log: its name, and the header in its first sector.
//!
//! A segment is written under a draft name, with its header and its first batch, made durable, and
//! only then given its final name: a file with a final name always has a header and a batch. It is
//! zero-filled to its whole size, filled from the front, and never used twice.
//!
//! ```text
//! 000000000000002a.wal      segment 42; 000000000000002a.tmp is its draft
//!
//!   0         8         12        16        24        32        40        48
//!   +---------+---------+---------+---------+---------+---------+---------+
//!   | magic   | version | 0       | cluster | member  | sequence| size    |
//!   +---------+---------+---------+---------+---------+---------+---------+
//!   48                  64                                                96
//!   +-------------------+-------------------------------------------------+
//!   | base: index, term | promise: term, vote, last index, last term      |   before the
//!   +---------+---------+----+--------+-----------------------------------+   first batch
//!   96        104            112      116                             508     512
//!   +---------+--------------+--------+-------------------------------+-------+
//!   | batches | ended at     | chain  | 0                             | sum   |
//!   +---------+--------------+--------+-------------------------------+-------+
//!   magic     "quorate\n"; version 1; numbers are little-endian
//!   size      of the file, this sector included
//!   base      the entry before the first one that is kept
//!   batches   number of the last batch before this segment
//!   ended at  where the valid part of the segment before ends; behind that is at most a torn batch
//!   chain     the chain value there (`sector.rs`)
//!   sum       CRC32C of bytes 0..508: it seeds the sums and the chain of this segment
//! ```
//! Later versions must keep magic, version and sum at these places, so that this one can tell a
//! newer file from a damaged one.
//!
//! Not here: what follows the header (`record.rs`).

use alloc::string::String;

use bytes::Bytes;
use crc32c::crc32c;

use super::Identity;
use super::damage::{Damage, Flaw};
use super::fields::{Promise, Put, Take};
use super::promised;
use super::sector::SECTOR;
use crate::types::{ClusterId, LogId, NodeId};

const MAGIC: &[u8; 8] = b"quorate\n";
const VERSION: u32 = 1;
const SUMMED: usize = SECTOR - 4;
/// More batches than a log can ever get. Numbers below this can be counted up without overflow.
const BATCHES: u64 = 1 << 62;

/// The header of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Header {
    pub(super) identity: Identity,
    pub(super) sequence: u64,
    pub(super) size: u64,
    pub(super) base: LogId,
    pub(super) promise: Promise,
    pub(super) log_end: LogEnd,
}

/// The end of the valid part of a segment, where the next one continues the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct LogEnd {
    /// Number of the last batch.
    pub(super) number: u64,
    /// Offset behind that batch.
    pub(super) offset: u64,
    /// Chain value there.
    pub(super) chain: u32,
}

/// An empty file that is there while a start overwrites the remains of a torn batch (`recover.rs`). Releases
/// that do not know it pass over it.
pub(super) const CLEARING: &str = "clearing";

/// What kind of file a name stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Named {
    Segment(u64),
    Draft(u64),
    /// `promised.wal`.
    Promised,
    /// [`CLEARING`].
    Clearing,
    /// It looks like a name that the log gives, and is none.
    Suspect,
    /// Nothing to do with the log.
    Other,
}

/// A segment that was read. Its header is checked, the rest is not.
pub(super) struct Segment {
    pub(super) name: String,
    pub(super) header: Header,
    /// Sum of the header.
    pub(super) seed: u32,
    pub(super) bytes: Bytes,
}

/// The final name of a segment.
pub(super) fn name(sequence: u64) -> String {
    name_with(sequence, ".wal")
}

/// The name of a segment until it is durable.
pub(super) fn draft_name(sequence: u64) -> String {
    name_with(sequence, ".tmp")
}

/// The same as `format!("{sequence:016x}{end}")`, which takes a good part of the time to plan a write.
fn name_with(sequence: u64, end: &str) -> String {
    let digits = sequence.to_be_bytes().into_iter().flat_map(|byte| [byte >> 4, byte & 15]);
    let mut name = String::with_capacity(16 + end.len());
    name.extend(digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])));
    name.push_str(end);
    name
}

/// Recognises the files of the log. Names that only look like theirs are reported, so that a
/// renamed segment is not overlooked.
pub(super) fn parse_name(text: &str) -> Named {
    let stem = text.get(..16).and_then(|stem| u64::from_str_radix(stem, 16).ok());
    match stem {
        Some(0 | u64::MAX) => Named::Suspect,
        Some(sequence) if text == name(sequence) => Named::Segment(sequence),
        Some(sequence) if text == draft_name(sequence) => Named::Draft(sequence),
        Some(_) => Named::Suspect,
        None if text == promised::FILE => Named::Promised,
        None if text == CLEARING => Named::Clearing,
        None if text.contains(".wal") => Named::Suspect,
        None => Named::Other,
    }
}

impl Header {
    /// The header as a sector, and its sum.
    pub(super) fn encode(&self) -> ([u8; SECTOR], u32) {
        let put = Put::<SECTOR>::new().raw(MAGIC).u32(VERSION).u32(0);
        let put = put.u64(self.identity.cluster.0).u64(self.identity.member.0);
        let put = put.u64(self.sequence).u64(self.size);
        let put = put.id(self.base).promise(&self.promise);
        let put = put.u64(self.log_end.number).u64(self.log_end.offset).u32(self.log_end.chain);
        let mut sector = put.done();
        let sum = crc32c(&sector[..SUMMED]);
        sector[SUMMED..].copy_from_slice(&sum.to_le_bytes());
        (sector, sum)
    }

    fn decode(sector: &[u8; SECTOR]) -> Result<(Self, u32), Flaw> {
        let (summed, sum) = sector.split_at(SUMMED);
        let sum = Take(sum).u32();
        let mut take = Take(summed);
        if take.raw() != *MAGIC || crc32c(summed) != sum {
            return Err(Flaw::Header);
        }
        let version = take.u32();
        if version != VERSION || take.u32() != 0 {
            return Err(Flaw::Version(version));
        }
        let identity = Identity { cluster: ClusterId(take.u64()), member: NodeId(take.u64()) };
        let (sequence, size) = (take.u64(), take.u64());
        let (base, promise) = (take.id(), take.promise());
        let log_end = LogEnd { number: take.u64(), offset: take.u64(), chain: take.u32() };
        let has_room = size >= 2 * SECTOR as u64; // For a first batch.
        if base.index > promise.last.index || log_end.number >= BATCHES || !has_room {
            return Err(Flaw::Content("the header contradicts itself"));
        }
        Ok((Self { identity, sequence, size, base, promise, log_end }, sum))
    }
}

impl Segment {
    /// Checks the header of a file, and that it is the segment that its name says.
    pub(super) fn open(sequence: u64, bytes: Bytes) -> Result<Self, Damage> {
        let found = bytes.len() as u64;
        let segment = Self::open_part(sequence, bytes)?;
        if segment.header.size != found || !found.is_multiple_of(SECTOR as u64) {
            let flaw = Flaw::Size { expected: Some(segment.header.size), found };
            return Err(Damage::broken(&segment.name, found, flaw));
        }
        Ok(segment)
    }

    /// The same, but the file may be too short or too long.
    pub(super) fn open_part(sequence: u64, mut bytes: Bytes) -> Result<Self, Damage> {
        let name = name(sequence);
        let found = bytes.len() as u64;
        let opened = match bytes.first_chunk::<SECTOR>() {
            Some(sector) => Header::decode(sector),
            None => Err(Flaw::Size { expected: None, found }),
        };
        let (header, seed) = opened.map_err(|flaw| Damage::broken(&name, 0, flaw))?;
        if header.sequence != sequence {
            return Err(Damage::broken(&name, 0, Flaw::Renamed(header.sequence)));
        }
        let sectors = header.size.min(found) / SECTOR as u64;
        bytes.truncate(usize::try_from(sectors).unwrap_or(usize::MAX).saturating_mul(SECTOR));
        Ok(Self { name, header, seed, bytes })
    }

    /// Whether the end of the file is missing.
    pub(super) fn is_cut(&self) -> bool {
        (self.bytes.len() as u64) < self.header.size
    }
}
