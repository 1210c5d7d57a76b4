//! How a member's disk space limits client writes and snapshots.

use crate::router::{DiskSpace, WriteCapacity};
use crate::snap::Chunk;

/// How a member's disk space affects it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SpaceState {
    /// It is above its reserve, and the cluster could continue without it.
    Available,
    /// The cluster depends on it. A write that does not fit raises NOSPACE.
    #[default]
    Required,
    /// It is above its reserve, but every quorum includes a member that is not. A write raises NOSPACE.
    QuorumFull,
    /// It is below its reserve, and has no recent report from a leader.
    Undecided,
    /// It is below its reserve, and a quorum continues without it or its backlog does not fit. Its
    /// clients must use another member, so it treats them as if it had no leader.
    Paused,
}

impl SpaceState {
    /// Whether the member ignores AppendEntries.
    #[must_use]
    pub fn pauses_appends(self) -> bool {
        matches!(self, Self::Undecided | Self::Paused)
    }

    /// Returns the capacity for client writes, given the capacity under the quota alone and with
    /// the disks included.
    #[must_use]
    pub fn capacity(self, of_quota: WriteCapacity, with_disks: WriteCapacity) -> WriteCapacity {
        match self {
            Self::Available | Self::Paused => of_quota,
            Self::Required => with_disks,
            Self::QuorumFull => of_quota.exhausted(),
            Self::Undecided => with_disks.without_alarm(),
        }
    }

    /// The free bytes for the rest of a snapshot, from the chunk at `offset` on.
    ///
    /// A paused member starts a snapshot only if it fits beside the reserve. That snapshot is then
    /// much smaller than the member's store, so it frees space. Later chunks are exempt, because
    /// the snapshot's own file may have caused the pause.
    fn free_for_snapshot(self, data: DiskSpace, wal: DiskSpace, offset: u64) -> u64 {
        if !self.pauses_appends() || offset > 0 {
            data.free
        } else if wal.usable() > 0 {
            data.usable()
        } else {
            0
        }
    }

    /// Like [`Self::free_for_snapshot`], for a member that may
    /// [need the snapshot](super::DiskOutput::needs_snapshot) to restore the quorum. The snapshot
    /// must leave half of the reserve, but the temporary files of its installation need not.
    #[must_use]
    pub fn free_for_chunk(
        self,
        is_needed: bool,
        [data, wal]: [DiskSpace; 2],
        chunk: &Chunk,
    ) -> u64 {
        if !is_needed || chunk.offset > 0 {
            return self.free_for_snapshot(data, wal, chunk.offset);
        }
        let spare = data.free.saturating_sub(data.reserve() / 2);
        if chunk.total.max(chunk.end()) <= spare { data.free } else { spare }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snap::SnapshotSpace;
    use crate::types::LogId;

    #[test]
    fn a_needed_snapshot_may_use_half_of_the_reserve() {
        let disks = [DiskSpace { size: 1 << 30, free: 90 << 20, merging: 0 }; 2];
        for (is_needed, mib, fits) in [(true, 26, true), (true, 27, false), (false, 1, false)] {
            let (snapshot, bytes) = (LogId::default(), "rows".into());
            let chunk = Chunk { snapshot, offset: 0, bytes, last: false, total: mib << 20 };
            let free = SpaceState::Paused.free_for_chunk(is_needed, disks, &chunk);
            assert_eq!(SnapshotSpace { free, store: 0 }.lacks(&chunk).is_none(), fits, "{mib} MiB");
        }
    }
}
