//! Disk reports, which members exchange.

use crate::types::{Index, Ticks};

/// A member's disk space and fsync latency. Reports may be lost, and the latest one is valid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskReport {
    pub(super) flags: Flags,
    pub(super) fsync: Ticks,
    /// The sender's last log index.
    pub(super) last_index: Index,
    /// The bytes of the sender's entries that the recipient lacks; 0 if it would need a snapshot.
    pub(super) backlog: u64,
    /// Whether the sender leads, and has committed entries that the recipient has not persisted.
    pub(super) commits_without_recipient: bool,
}

/// The part of a report on which a peer may have to act immediately.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Flags {
    /// Whether both of the sender's disks are above their reserves.
    pub has_space: bool,
    /// Whether it, or a successor, reaches a quorum of members with space.
    pub quorum_has_space: bool,
    /// Whether it has transferred leadership because of slow fsyncs within the last minute.
    pub is_cooling_down: bool,
    /// Whether the quorum needs it, but the entries that it lacks do not fit on its disk.
    pub needs_snapshot: bool,
}

impl DiskReport {
    /// The length of the wire form.
    pub const BYTES: usize = 24;

    /// The wire form: three big-endian words. The first has the flags above 32 bits of latency.
    #[must_use]
    pub fn encode(self) -> [u8; Self::BYTES] {
        let first = self.fsync.0.min(u32::MAX.into())
            | u64::from(self.flags.has_space) << 32
            | u64::from(self.flags.quorum_has_space) << 33
            | u64::from(self.flags.is_cooling_down) << 34
            | u64::from(self.flags.needs_snapshot) << 35
            | u64::from(self.commits_without_recipient) << 36;
        let words = [first, self.last_index.0, self.backlog].map(u64::to_be_bytes);
        core::array::from_fn(|byte| words[byte / 8][byte % 8])
    }

    /// Reads the wire form. Unknown flags are ignored.
    #[must_use]
    pub fn decode(bytes: &[u8; Self::BYTES]) -> Self {
        let word = |position: usize| u64::from_be_bytes(bytes.as_chunks().0[position]);
        let flag = |bit: u32| word(0) >> bit & 1 == 1;
        let flags = Flags {
            has_space: flag(32),
            quorum_has_space: flag(33),
            is_cooling_down: flag(34),
            needs_snapshot: flag(35),
        };
        let fsync = Ticks(word(0) & u64::from(u32::MAX));
        Self {
            flags,
            fsync,
            last_index: Index(word(1)),
            backlog: word(2),
            commits_without_recipient: flag(36),
        }
    }
}
