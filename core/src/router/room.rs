//! The quota: whether a member has room for what a client writes (MA-2).
//!
//! ```text
//!   a command that may add to the store --fits?--> yes: it is proposed
//!                                            \--> no: the member raises NOSPACE, if it has not yet;
//!                                                 then the client is refused
//! ```
//! Each member compares with its own store, before it proposes. So what is under way at that moment may
//! exceed the quota. From the alarm on all members refuse, at the same position of the log.
//!
//! Records count, and not the files that hold them: these may have removed history for a while, whose pages etcd
//! would use again (`maintenance/auto_defrag.rs`).
//!
//! If the cluster depends on this member (`member/disks`), a nearly full disk is like a reached quota: a
//! member that cannot write its WAL exits, and so does one whose storage engine cannot finish a merge.
//!
//! Not here: what an alarm forbids (`store/alarms.rs`).

use crate::store::Store;
use crate::types::NodeId;

/// etcd's default: 2 GiB.
pub const USUAL_QUOTA: u64 = 2 << 30;

/// The part of a disk that is kept free, so that a member can write down that it has no room, and can
/// compact and defragment: an eighth, but at least and at most so much.
const RESERVE: (u64, u64) = (64 << 20, 256 << 20);

/// What the storage engine writes in a merge that it begins by itself, at most: the new tables (`maintenance/write_stall.rs`),
/// and the first level of older ones.
const LARGEST_MERGE: u64 = 3 << 30;

/// The file system that a member writes to, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskRoom {
    /// All of it.
    pub size: u64,
    /// What is free.
    pub free: u64,
    /// What a merge of tables takes while it runs.
    pub merging: u64,
}

impl DiskRoom {
    /// The bytes that clients cannot fill.
    #[must_use]
    pub fn reserve(self) -> u64 {
        (self.size / 8).clamp(RESERVE.0, RESERVE.1)
    }

    /// What is free beyond the reserve.
    #[must_use]
    pub fn usable(self) -> u64 {
        self.free.saturating_sub(self.reserve())
    }

    /// The free bytes that a store of `in_use` bytes needs: a merge must be able to rewrite it.
    #[must_use]
    pub fn needed(self, in_use: u64) -> u64 {
        self.reserve() + in_use.min(LARGEST_MERGE).saturating_sub(self.merging)
    }

    /// What clients may add to a store of so many bytes.
    #[must_use]
    pub fn left(self, in_use: u64) -> u64 {
        self.free.saturating_sub(self.needed(in_use))
    }
}

/// The room that a member has for what clients write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Room {
    /// Bytes that may be added.
    left: u64,
    /// Whether the member need not raise its alarm, or cannot.
    is_told: bool,
}

impl Room {
    /// That of a member without a quota.
    pub const ENDLESS: Self = Self { left: u64::MAX, is_told: false };

    /// That of `member`.
    #[must_use]
    pub fn new(quota: Option<u64>, store: &Store, member: NodeId) -> Self {
        let left = quota.map_or(u64::MAX, |quota| quota.saturating_sub(store.size_in_use()));
        Self { left, is_told: store.is_without_room(member) }
    }

    /// The capacity of `member`: the tightest limit of its quota, its data disk and its WAL disk.
    #[must_use]
    pub fn with_disks(
        quota: Option<u64>,
        store: &Store,
        member: NodeId,
        data: DiskRoom,
        wal: DiskRoom,
    ) -> Self {
        Self::new(quota, store, member).on_disk(data, store.size_in_use()).on_disk(wal, 0)
    }

    /// The same for a store of so many bytes on a disk.
    #[must_use]
    pub fn on_disk(self, disk: DiskRoom, in_use: u64) -> Self {
        Self { left: self.left.min(disk.left(in_use)), ..self }
    }

    /// The same if `outdated`, some member runs the first release: it does not know alarms, and none
    /// may be raised.
    #[must_use]
    pub const fn among_old_members(self, outdated: bool) -> Self {
        Self { is_told: self.is_told || outdated, ..self }
    }

    /// The same, but no write fits.
    pub(crate) const fn exhausted(self) -> Self {
        Self { left: 0, ..self }
    }

    /// Whether so many bytes may be added.
    pub(super) fn fits(self, cost: u64) -> bool {
        cost <= self.left
    }

    pub(super) fn is_told(self) -> bool {
        self.is_told
    }
}

/// What a start knows of a store's quota so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Past {
    /// It has had none here: it is new, of release 0.1.0, or from a backup.
    Unknown {
        /// Its bytes.
        in_use: u64,
        /// An alarm says that there was a quota where it comes from.
        has_alarm: bool,
    },
    /// It was exempt at the last start.
    Exempt,
    /// It was not.
    Bound,
}

impl Past {
    /// Whether it goes on without a quota: it has begun above the usual one, and none was `given` since. Its size at a
    /// later start does not tell: writes under way may exceed a quota, and a key space may be compacted or lost.
    #[must_use]
    pub const fn exempts(self, given: Option<i64>) -> bool {
        given.is_none()
            && match self {
                Self::Unknown { in_use, has_alarm } => in_use > USUAL_QUOTA && !has_alarm,
                Self::Exempt => true,
                Self::Bound => false,
            }
    }
}

/// The quota in bytes; none: the store may grow without limit. `given` is what the member was told: 0
/// stands for the usual one, and a negative number for none.
#[must_use]
pub fn quota(given: Option<i64>, past: Past) -> Option<u64> {
    match given {
        _ if past.exempts(given) => None,
        None | Some(0) => Some(USUAL_QUOTA),
        Some(given) => u64::try_from(given).ok(),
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
            let disk = DiskRoom { size: mib(size), free: mib(free), merging: mib(merging) };
            let room = Room::ENDLESS.on_disk(disk, mib(in_use));
            assert!(room.fits(mib(fits)) && !room.fits(mib(fits) + 1), "{free} of {size} MiB");
        }
    }
}
