//! The storage quota and disk space limits for client writes (MA-2).
//!
//! ```text
//!   a command that may grow the store --fits?--> yes: propose it
//!                                          \---> no: raise NOSPACE if necessary, and reject it
//! ```
//! Each member checks its own store before it proposes, so writes in flight can exceed the quota.
//! Once the alarm is applied, all members reject writes from the same log index.
//!
//! The quota applies to live records, not file sizes. Files can temporarily hold compacted history,
//! whose pages etcd would reuse (`maintenance/auto_defrag.rs`).
//!
//! If the cluster depends on this member (`member/disks`), a nearly full disk is treated like an
//! exhausted quota, because a member exits if it cannot write its WAL or finish a merge.

use crate::store::Store;
use crate::types::NodeId;

/// etcd's default: 2 GiB.
pub const DEFAULT_QUOTA: u64 = 2 << 30;

/// An eighth of the disk, clamped to these bounds, is kept free so that a member can persist its
/// alarm, compact and defragment.
const RESERVE: (u64, u64) = (64 << 20, 256 << 20);

/// The maximum output of an automatic merge: the new tables (`maintenance/write_stall.rs`) and the
/// first level of older ones.
const LARGEST_MERGE: u64 = 3 << 30;

/// The space on a file system that a member writes to, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskSpace {
    /// The total size.
    pub size: u64,
    /// The free space.
    pub free: u64,
    /// The space that a running merge occupies.
    pub merging: u64,
}

impl DiskSpace {
    /// Returns the bytes that clients cannot fill.
    #[must_use]
    pub fn reserve(self) -> u64 {
        (self.size / 8).clamp(RESERVE.0, RESERVE.1)
    }

    /// Returns the free space beyond the reserve.
    #[must_use]
    pub fn usable(self) -> u64 {
        self.free.saturating_sub(self.reserve())
    }

    /// Returns the free space that a store of `in_use` bytes needs, so that a merge can rewrite it.
    #[must_use]
    pub fn needed(self, in_use: u64) -> u64 {
        self.reserve() + in_use.min(LARGEST_MERGE).saturating_sub(self.merging)
    }

    /// Returns the bytes that clients may add to a store of `in_use` bytes.
    #[must_use]
    pub fn left(self, in_use: u64) -> u64 {
        self.free.saturating_sub(self.needed(in_use))
    }
}

/// A member's remaining capacity for client writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WriteCapacity {
    /// Bytes that may be added.
    left: u64,
    /// Whether the NOSPACE alarm is already active, or must not be raised.
    skips_alarm: bool,
}

impl WriteCapacity {
    /// Unlimited capacity.
    pub const ENDLESS: Self = Self { left: u64::MAX, skips_alarm: false };

    /// Returns the capacity of `member` under `quota`.
    #[must_use]
    pub fn new(quota: Option<u64>, store: &Store, member: NodeId) -> Self {
        let left = quota.map_or(u64::MAX, |quota| quota.saturating_sub(store.size_in_use()));
        Self { left, skips_alarm: store.has_nospace_alarm(member) }
    }

    /// Returns the capacity of `member`: the tightest limit of its quota, its data disk and its WAL
    /// disk.
    #[must_use]
    pub fn with_disks(
        quota: Option<u64>,
        store: &Store,
        member: NodeId,
        data: DiskSpace,
        wal: DiskSpace,
    ) -> Self {
        Self::new(quota, store, member).on_disk(data, store.size_in_use()).on_disk(wal, 0)
    }

    /// Limits the capacity to what `disk` allows for a store of `in_use` bytes.
    #[must_use]
    pub fn on_disk(self, disk: DiskSpace, in_use: u64) -> Self {
        Self { left: self.left.min(disk.left(in_use)), ..self }
    }

    /// Rejects a write that does not fit without raising the alarm.
    #[must_use]
    pub const fn without_alarm(self) -> Self {
        Self { skips_alarm: true, ..self }
    }

    /// Sets the capacity to zero.
    pub(crate) const fn exhausted(self) -> Self {
        Self { left: 0, ..self }
    }

    pub(super) fn fits(self, cost: u64) -> bool {
        cost <= self.left
    }

    pub(super) fn skips_alarm(self) -> bool {
        self.skips_alarm
    }
}

/// Whether a store was subject to a quota before this start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QuotaHistory {
    /// There is no record: the store is new, from release 0.1.0, or restored from a backup.
    Unknown {
        /// The store's size in bytes.
        in_use: u64,
        /// Whether it has an alarm, which shows that it had a quota before.
        has_alarm: bool,
    },
    /// It was exempt at the last start.
    Exempt,
    /// It was not exempt at the last start.
    Bound,
}

impl QuotaHistory {
    /// Whether the store is exempt from the default quota: it exceeded it at its first start, and
    /// none has been configured since.
    ///
    /// Its size at a later start proves nothing, because writes in flight can exceed a quota, and
    /// the keyspace can be compacted or lost.
    #[must_use]
    pub const fn exempts(self, configured: Option<i64>) -> bool {
        configured.is_none()
            && match self {
                Self::Unknown { in_use, has_alarm } => in_use > DEFAULT_QUOTA && !has_alarm,
                Self::Exempt => true,
                Self::Bound => false,
            }
    }
}

/// Returns the quota in bytes, or `None` if it is unlimited. A configured value of 0 selects the
/// default, and a negative one disables the quota.
#[must_use]
pub fn quota(configured: Option<i64>, history: QuotaHistory) -> Option<u64> {
    match configured {
        _ if history.exempts(configured) => None,
        None | Some(0) => Some(DEFAULT_QUOTA),
        Some(configured) => u64::try_from(configured).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_of_the_disk_is_kept_free() {
        let mib = |size: u64| size << 20;
        for (size, free, in_use, merging, fits) in [
            (200, 100, 0, 0, 36),
            (200, 60, 0, 0, 0),
            (1600, 1000, 0, 0, 800),
            (9000, 1000, 0, 0, 744),
            (1600, 1000, 500, 0, 300),
            (1600, 600, 500, 400, 300),
            (1600, 300, 500, 700, 100),
            (90_000, 4000, 50_000, 0, 672),
        ] {
            let disk = DiskSpace { size: mib(size), free: mib(free), merging: mib(merging) };
            let capacity = WriteCapacity::ENDLESS.on_disk(disk, mib(in_use));
            assert!(
                capacity.fits(mib(fits)) && !capacity.fits(mib(fits) + 1),
                "{free} of {size} MiB"
            );
        }
    }
}
