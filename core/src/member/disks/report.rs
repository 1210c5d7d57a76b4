//! What a member tells its peers about its disks.

use crate::types::Ticks;

/// A member's disk space and fsync latency. Reports may be lost, and the latest one is valid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskReport {
    /// Whether both of its disks are above their reserves.
    pub(super) has_space: bool,
    /// Whether it, or a successor, reaches a quorum of members with space.
    pub(super) quorum_has_space: bool,
    /// Whether it has transferred leadership because of slow fsyncs within the last minute.
    pub(super) is_cooling_down: bool,
    pub(super) fsync: Ticks,
}

impl DiskReport {
    /// The wire form: the latency in the low 32 bits, and then one bit per flag.
    #[must_use]
    pub fn to_bits(self) -> u64 {
        self.fsync.0.min(u32::MAX.into())
            | u64::from(self.has_space) << 32
            | u64::from(self.quorum_has_space) << 33
            | u64::from(self.is_cooling_down) << 34
    }

    /// Reads the wire form. Unknown flags are ignored.
    #[must_use]
    pub fn from_bits(bits: u64) -> Self {
        let flag = |position: u32| bits >> position & 1 == 1;
        Self {
            has_space: flag(32),
            quorum_has_space: flag(33),
            is_cooling_down: flag(34),
            fsync: Ticks(bits & u64::from(u32::MAX)),
        }
    }
}
