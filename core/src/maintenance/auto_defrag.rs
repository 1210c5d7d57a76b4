//! When a member merges its tables without being asked to, and so gives back the room of removed history.
//!
//! etcd writes new records into the pages of removed ones. Tables are never changed: a removed row stays until its table
//! is merged with the one that notes its removal. The storage engine does that for new tables only, so the files of
//! a large store would grow without an end, however often it is compacted.
//!
//! A merge writes all that is in use. It waits for waste in proportion to that, which bounds its cost for each put.
//!
//! Not here: the merge (`node/server/src/backend/tables.rs`), the quota (`router/room.rs`).

/// Less waste is not worth a merge, unless the quota is near.
const LITTLE: u64 = 64 << 20;

/// The sizes of a store after a removal of history has become durable, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sizes {
    /// Of its records.
    pub in_use: u64,
    /// Of its tables.
    pub files: u64,
    /// Its quota, if it has one.
    pub quota: Option<u64>,
    /// What may still be written to its disk.
    pub disk_left: u64,
}

impl Sizes {
    /// Whether to merge all tables now. It is done sooner near the quota, because operators are alerted
    /// when the files approach that, and on a disk where waste would soon leave no room for it.
    #[must_use]
    pub fn is_worth_merging(&self) -> bool {
        let Self { in_use, files, quota, disk_left } = *self;
        let waste = files.saturating_sub(in_use);
        let below_quota = quota.map_or(u64::MAX, |quota| quota.saturating_sub(in_use));
        // Clients go on writing while the former tables and the new ones are on the disk.
        let Some(spare) = disk_left.checked_sub(in_use + in_use / 2) else { return false };
        let room = below_quota.min(spare.saturating_add(waste));
        waste > (in_use / 2).max(LITTLE).min(room / 2).max(in_use / 8)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn waste_is_tolerated_in_proportion_to_what_is_in_use_and_less_near_the_quota() {
        for (in_use, quota, most) in [
            (0, None, 64),
            (100, Some(2048), 164),
            (1000, None, 1500),
            (1648, Some(2048), 1854),
            (1448, Some(2048), 1748),
            (2400, Some(2048), 2700),
            (2, Some(16), 9),
        ] {
            let (in_use, quota) = (in_use * MIB, quota.map(|quota: u64| quota * MIB));
            let sizes = |files| Sizes { in_use, files, quota, disk_left: u64::MAX };
            assert!(!sizes(most * MIB).is_worth_merging(), "{in_use} of {quota:?}");
            assert!(sizes(most * MIB + 1).is_worth_merging(), "{in_use} of {quota:?}");
        }
    }

    #[test]
    fn no_merge_begins_that_could_fill_the_disk() {
        let sizes = |disk_left| Sizes { in_use: 100, files: 900 * MIB, quota: None, disk_left };
        assert!(sizes(150).is_worth_merging() && !sizes(149).is_worth_merging());
    }

    #[test]
    fn waste_goes_before_it_takes_the_room_of_the_merge() {
        let merges = |waste: u64| {
            let (files, disk_left) = ((400 + waste) * MIB, (720 - waste) * MIB);
            Sizes { in_use: 400 * MIB, files, quota: None, disk_left }.is_worth_merging()
        };
        assert_eq!([60, 61].map(merges), [false, true]);
    }
}
