//! The repair marker `promised.wal`, which records where a repaired WAL starts and the last entry
//! that the member acknowledged before the repair.
//!
//! ```text
//!   0         8         12    16        24       32      40                56         508     512
//!   +---------+---------+-----+---------+--------+-------+-----------------+----------+-------+
//!   | magic   | version | 0   | cluster | member | first | last index@term | 0 ..     | sum   |
//!   +---------+---------+-----+---------+--------+-------+-----------------+----------+-------+
//!   first   first segment of the repaired WAL; earlier segments are obsolete
//! ```
//!
//! The file exists from the repair (`repair.rs`) until the log catches up. Its name is deliberately
//! an invalid segment name, so older releases fail to start instead of ignoring it.

use alloc::string::ToString;
use alloc::vec::Vec;

use bytes::Bytes;
use crc32c::crc32c;

use super::corruption::{Damage, Flaw};
use super::fields::{Decoder, Encoder};
use super::sector::SECTOR;
use super::{FileOp, Identity, ReadDisk};
use crate::types::{ClusterId, LogId, NodeId};

pub(super) const FILE: &str = "promised.wal";

const TEMP_FILE: &str = "promised.tmp";
const MAGIC: &[u8; 8] = b"promised";
const VERSION: u32 = 1;
const CHECKSUM_OFFSET: usize = SECTOR - 4;

/// The contents of the marker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct RepairMarker {
    pub(super) identity: Identity,
    /// The sequence number of the first valid segment.
    pub(super) first: u64,
    /// The last entry that the member had acknowledged.
    pub(super) last: LogId,
}

impl RepairMarker {
    /// Plans an atomic write of the marker.
    pub(super) fn write(&self, out: &mut Vec<FileOp>) {
        let encoder = Encoder::<SECTOR>::new().raw(MAGIC).u32(VERSION).u32(0);
        let encoder = encoder.u64(self.identity.cluster.0).u64(self.identity.member.0);
        let mut sector = encoder.u64(self.first).id(self.last).finish();
        let checksum = crc32c(&sector[..CHECKSUM_OFFSET]);
        sector[CHECKSUM_OFFSET..].copy_from_slice(&checksum.to_le_bytes());
        let (from, to) = (TEMP_FILE.to_string(), FILE.to_string());
        out.extend([
            FileOp::Create { name: from.clone(), size: 0, filled: true },
            FileOp::Write { name: from.clone(), offset: 0, bytes: Bytes::copy_from_slice(&sector) },
            FileOp::Sync { name: from.clone() },
            FileOp::SyncDir,
            FileOp::Rename { from, to },
            FileOp::SyncDir,
        ]);
    }

    /// Reads the marker, which must exist.
    pub(super) fn read<D: ReadDisk>(disk: &D) -> Result<Self, Damage> {
        let bytes = disk.read(FILE).map_err(|error| Damage::Unreadable {
            file: FILE.to_string(),
            error: error.to_string(),
        })?;
        let found = bytes.len() as u64;
        let Ok(sector) = <&[u8; SECTOR]>::try_from(&*bytes) else {
            let expected = Some(SECTOR as u64);
            return Err(Damage::broken(FILE, 0, Flaw::Size { expected, found }));
        };
        Self::decode(sector).map_err(|flaw| Damage::broken(FILE, 0, flaw))
    }

    fn decode(sector: &[u8; SECTOR]) -> Result<Self, Flaw> {
        let (covered, checksum) = sector.split_at(CHECKSUM_OFFSET);
        let mut decoder = Decoder(covered);
        if decoder.raw() != *MAGIC || crc32c(covered) != Decoder(checksum).u32() {
            return Err(Flaw::Header);
        }
        let version = decoder.u32();
        if version != VERSION || decoder.u32() != 0 {
            return Err(Flaw::Version(version));
        }
        let identity =
            Identity { cluster: ClusterId(decoder.u64()), member: NodeId(decoder.u64()) };
        Ok(Self { identity, first: decoder.u64(), last: decoder.id() })
    }
}

/// Plans the removal of the marker, once the log has caught up.
pub(super) fn remove(out: &mut Vec<FileOp>) {
    out.extend([FileOp::Remove { name: FILE.to_string() }, FileOp::SyncDir]);
}
