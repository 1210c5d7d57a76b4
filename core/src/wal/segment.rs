//! Segment file names and headers.
//!
//! A segment is created under a temporary name and renamed once its header and first batch are
//! durable, so every `.wal` segment has both. It starts out as zeros, is written sequentially, and
//! is never reused.
//!
//! ```text
//! 000000000000002a.wal      segment 42; 000000000000002a.tmp is its temporary name
//!
//!   0         8         12        16        24        32        40        48
//!   +---------+---------+---------+---------+---------+---------+---------+
//!   | magic   | version | 0       | cluster | member  | sequence| size    |
//!   +---------+---------+---------+---------+---------+---------+---------+
//!   48                  64                                                96
//!   +-------------------+-------------------------------------------------+
//!   | base: index, term | state: term, vote, last index, last term        |   before the
//!   +---------+---------+----+--------+-----------------------------------+   first batch
//!   96        104            112      116                             508     512
//!   +---------+--------------+--------+-------------------------------+-------+
//!   | batches | ended at     | chain  | 0                             | sum   |
//!   +---------+--------------+--------+-------------------------------+-------+
//!   magic     "quorate\n"; version 1; numbers are little-endian
//!   size      of the file, this sector included
//!   base      the last discarded entry
//!   batches   number of the last batch before this segment
//!   ended at  end of the previous segment's valid data; only a torn batch may follow
//!   chain     the chain value there (`sector.rs`)
//!   sum       CRC32C of bytes 0..508: it seeds the checksums and the chain of this segment
//! ```
//!
//! Future formats must keep the magic, version and checksum at these offsets, so that this release
//! can distinguish a newer file from a corrupt one.

use alloc::string::String;

use bytes::Bytes;
use crc32c::crc32c;

use super::Identity;
use super::corruption::{Damage, Flaw};
use super::fields::{Decoder, DurableState, Encoder};
use super::repair_marker;
use super::sector::SECTOR;
use crate::types::{ClusterId, LogId, NodeId};

const MAGIC: &[u8; 8] = b"quorate\n";
const VERSION: u32 = 1;
const CHECKSUM_OFFSET: usize = SECTOR - 4;
/// An unreachable batch count. Rejecting larger numbers rules out overflow.
const MAX_BATCHES: u64 = 1 << 62;

/// The header of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Header {
    pub(super) identity: Identity,
    pub(super) sequence: u64,
    pub(super) size: u64,
    pub(super) base: LogId,
    pub(super) durable: DurableState,
    pub(super) log_end: LogEnd,
}

/// The end of the valid part of a segment, where the next one continues the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct LogEnd {
    /// Number of the last batch.
    pub(super) number: u64,
    /// The offset just past that batch.
    pub(super) offset: u64,
    /// The chain value after that batch.
    pub(super) chain: u32,
}

/// An empty marker file that exists while recovery zeroes a torn batch (`recover.rs`). Older
/// releases ignore it.
pub(super) const CLEARING: &str = "clearing";

/// The kind of a file in the WAL directory, according to its name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FileKind {
    Segment(u64),
    Temp(u64),
    /// `promised.wal`.
    RepairMarker,
    /// [`CLEARING`].
    Clearing,
    /// Resembles a WAL file name, but is not valid.
    Suspect,
    /// Unrelated to the WAL.
    Other,
}

/// A loaded segment. Only its header has been validated.
pub(super) struct Segment {
    pub(super) name: String,
    pub(super) header: Header,
    /// The header checksum.
    pub(super) seed: u32,
    pub(super) bytes: Bytes,
}

/// Returns the final name of a segment.
pub(super) fn name(sequence: u64) -> String {
    name_with(sequence, ".wal")
}

/// Returns the name that a segment has until it is durable.
pub(super) fn temp_name(sequence: u64) -> String {
    name_with(sequence, ".tmp")
}

/// Equivalent to `format!("{sequence:016x}{end}")`, which would be a large share of planning time.
fn name_with(sequence: u64, end: &str) -> String {
    let digits = sequence.to_be_bytes().into_iter().flat_map(|byte| [byte >> 4, byte & 15]);
    let mut name = String::with_capacity(16 + end.len());
    name.extend(digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])));
    name.push_str(end);
    name
}

/// Classifies a file name. Near misses are flagged so that a renamed segment is not overlooked.
pub(super) fn parse_name(text: &str) -> FileKind {
    let stem = text.get(..16).and_then(|stem| u64::from_str_radix(stem, 16).ok());
    match stem {
        Some(0 | u64::MAX) => FileKind::Suspect,
        Some(sequence) if text == name(sequence) => FileKind::Segment(sequence),
        Some(sequence) if text == temp_name(sequence) => FileKind::Temp(sequence),
        Some(_) => FileKind::Suspect,
        None if text == repair_marker::FILE => FileKind::RepairMarker,
        None if text == CLEARING => FileKind::Clearing,
        None if text.contains(".wal") => FileKind::Suspect,
        None => FileKind::Other,
    }
}

impl Header {
    /// Returns the header sector and its checksum.
    pub(super) fn encode(&self) -> ([u8; SECTOR], u32) {
        let encoder = Encoder::<SECTOR>::new().raw(MAGIC).u32(VERSION).u32(0);
        let encoder = encoder.u64(self.identity.cluster.0).u64(self.identity.member.0);
        let encoder = encoder.u64(self.sequence).u64(self.size);
        let encoder = encoder.id(self.base).durable(&self.durable);
        let encoder =
            encoder.u64(self.log_end.number).u64(self.log_end.offset).u32(self.log_end.chain);
        let mut sector = encoder.finish();
        let checksum = crc32c(&sector[..CHECKSUM_OFFSET]);
        sector[CHECKSUM_OFFSET..].copy_from_slice(&checksum.to_le_bytes());
        (sector, checksum)
    }

    fn decode(sector: &[u8; SECTOR]) -> Result<(Self, u32), Flaw> {
        let (covered, checksum) = sector.split_at(CHECKSUM_OFFSET);
        let checksum = Decoder(checksum).u32();
        let mut decoder = Decoder(covered);
        if decoder.raw() != *MAGIC || crc32c(covered) != checksum {
            return Err(Flaw::Header);
        }
        let version = decoder.u32();
        if version != VERSION || decoder.u32() != 0 {
            return Err(Flaw::Version(version));
        }
        let identity =
            Identity { cluster: ClusterId(decoder.u64()), member: NodeId(decoder.u64()) };
        let (sequence, size) = (decoder.u64(), decoder.u64());
        let (base, durable) = (decoder.id(), decoder.durable());
        let log_end = LogEnd { number: decoder.u64(), offset: decoder.u64(), chain: decoder.u32() };
        let has_space = size >= 2 * SECTOR as u64; // For a first batch.
        if base.index > durable.last.index || log_end.number >= MAX_BATCHES || !has_space {
            return Err(Flaw::Content("the header is inconsistent"));
        }
        Ok((Self { identity, sequence, size, base, durable, log_end }, checksum))
    }
}

impl Segment {
    /// Validates a file's header, sequence number and size.
    pub(super) fn open(sequence: u64, bytes: Bytes) -> Result<Self, Damage> {
        let found = bytes.len() as u64;
        let segment = Self::open_partial(sequence, bytes)?;
        if segment.header.size != found || !found.is_multiple_of(SECTOR as u64) {
            let flaw = Flaw::Size { expected: Some(segment.header.size), found };
            return Err(Damage::broken(&segment.name, found, flaw));
        }
        Ok(segment)
    }

    /// Like [`Self::open`], but tolerates a wrong file size.
    pub(super) fn open_partial(sequence: u64, mut bytes: Bytes) -> Result<Self, Damage> {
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

    pub(super) fn is_truncated(&self) -> bool {
        (self.bytes.len() as u64) < self.header.size
    }
}
