//! Decides when to merge the backend's new tables early, so that cold data is not rewritten.
//!
//! Every new table has the position, which sorts first, and the newest revisions. So it overlaps
//! all records, and a merge of new tables rewrites the whole level below them. The storage engine
//! lets that level grow to 1 GiB. That suits bulk writes, but is out of proportion to small ones.
//!
//! ```text
//!   the engine's merge    16 new tables --> up to 1 GiB, hot and cold
//!   an early merge        12 new tables --> up to 60 MiB, hot --when full--> cold
//! ```
//! The engine's merges remain enabled, so no write depends on an early one.

/// A large store gets larger tables, so that it has about this many. Each change to the set of
/// tables rewrites their list, and a read is faster if its table's descriptor is cached.
const MAX_TABLES: u64 = 1024;

/// The parameters of a leveled merge, whose first level holds [`Self::THRESHOLD`] tables.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EarlyMerge {
    /// The size of the tables that it writes.
    pub table_bytes: u64,
}

impl EarlyMerge {
    /// The number of new tables that are merged. It leaves time to start before the engine does.
    pub const THRESHOLD: u8 = 12;
    /// The smallest merge. With smaller tables, one of the engine's 64 MiB tables in the first level
    /// would always outrank the new tables, and never be split.
    pub const SMALLEST: Self = Self { table_bytes: 5 << 20 };

    /// Scales the merge to a backend of `total` bytes, whose `new_tables` have these sizes, newest
    /// first. Returns `None` for a backend that fits in the first level, and during bulk writes.
    #[must_use]
    pub fn plan(self, total: u64, new_tables: &[u64]) -> Option<Self> {
        let table_bytes = self.table_bytes.max(total / MAX_TABLES);
        // An early merge writes new rows once more, which pays off if there are many more old ones.
        let bulk_bytes = (total / 32).clamp(self.table_bytes, 4 * self.table_bytes);
        // Small tables may alternate with large ones, because a large batch flushes earlier rows.
        let is_light = new_tables.first_chunk::<2>()?.iter().all(|it| *it < bulk_bytes);
        let has_cold_data = total > table_bytes * u64::from(Self::THRESHOLD);
        (is_light && has_cold_data).then_some(Self { table_bytes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_writes_to_a_large_backend_are_merged_early() {
        for (total, new_tables, table) in [
            (60, [1, 1, 1], None),
            (61, [1, 1, 1], Some(5)),
            (400, [12, 12, 16], Some(5)),
            (400, [1, 16, 1], None),
            (400, [16, 1, 1], None),
            (16 << 10, [20, 1, 1], None),
            (16 << 10, [1, 1, 1], Some(16)),
        ] {
            let merge = EarlyMerge::SMALLEST.plan(total << 20, &new_tables.map(|it| it << 20));
            assert_eq!(merge.map(|it| it.table_bytes >> 20), table, "{total} {new_tables:?}");
        }
    }
}
