//! Decides when to defragment automatically, which merges the backend's tables to reclaim the space
//! of compacted history.
//!
//! etcd reuses the pages of deleted records. LSM tables are immutable: a deleted row remains until
//! its table is merged with the one that has its tombstone. The storage engine does that only for
//! new tables, so a large store's files would grow without bound despite compaction.
//!
//! A merge rewrites all live data. It waits for a proportional amount of waste, which bounds the
//! amortized cost per put.

/// Less waste is not worth a merge, unless the quota is near.
const MIN_WASTE: u64 = 64 << 20;

/// A store's sizes in bytes, once the removal of compacted history is durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sizes {
    /// The size of the live records.
    pub in_use: u64,
    /// The size of the table files.
    pub files: u64,
    /// Its quota, if it has one.
    pub quota: Option<u64>,
    /// The writable disk space.
    pub disk_left: u64,
}

impl Sizes {
    /// Whether to merge all tables now. The threshold is lower near the quota, where operators get
    /// alerts, and when waste would soon leave no disk space for the merge.
    #[must_use]
    pub fn is_worth_merging(&self) -> bool {
        let Self { in_use, files, quota, disk_left } = *self;
        let waste = files.saturating_sub(in_use);
        let below_quota = quota.map_or(u64::MAX, |quota| quota.saturating_sub(in_use));
        // Clients keep writing while both the old and the new tables are on disk.
        let Some(spare) = disk_left.checked_sub(in_use + in_use / 2) else { return false };
        let headroom = below_quota.min(spare.saturating_add(waste));
        // The waste must exceed half of the live data, or half of the headroom if that is less, but
        // always an eighth of the live data.
        waste > (in_use / 2).max(MIN_WASTE).min(headroom / 2).max(in_use / 8)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn threshold_grows_with_live_data_and_shrinks_near_the_quota() {
        for (in_use, quota, max_files) in [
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
            assert!(!sizes(max_files * MIB).is_worth_merging(), "{in_use} of {quota:?}");
            assert!(sizes(max_files * MIB + 1).is_worth_merging(), "{in_use} of {quota:?}");
        }
    }

    #[test]
    fn no_merge_begins_that_could_fill_the_disk() {
        let sizes = |disk_left| Sizes { in_use: 100, files: 900 * MIB, quota: None, disk_left };
        assert!(sizes(150).is_worth_merging() && !sizes(149).is_worth_merging());
    }

    #[test]
    fn merge_starts_while_the_disk_still_has_space_for_it() {
        let merges = |waste: u64| {
            let (files, disk_left) = ((400 + waste) * MIB, (720 - waste) * MIB);
            Sizes { in_use: 400 * MIB, files, quota: None, disk_left }.is_worth_merging()
        };
        assert_eq!([60, 61].map(merges), [false, true]);
    }
}
