//! Write stalls: delays the backend's next table while earlier ones await a merge.
//!
//! ```text
//!   delay                    | blocked until the merge completes
//!     1 s                  / |
//!       0  ______________/   |
//!          0           50%  100%    of the limit on unmerged tables or bytes
//! ```
//! Merging a large store takes many seconds, and blocks other merges. Apply waits for table writes,
//! and clients wait for apply. With only a hard limit, they would write at full speed and then time
//! out waiting for the merge. Growing delays spread that wait over many requests.

use crate::types::Ticks;

/// The maximum size of unmerged tables. They are also limited to half of the free disk space,
/// because a merge rewrites them along with the older tables that they overlap.
const MAX_BYTES: u64 = 2 << 30;
/// The delay just below the limit.
const MAX_DELAY: Ticks = Ticks::from_millis(1000);
/// With fewer tables, a merge may not have started, so a delay would gain nothing.
const MIN_TABLES: usize = 20;

/// The tables that wait for a merge, or are in one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unmerged {
    /// The number of tables.
    pub tables: usize,
    /// Their size.
    pub bytes: u64,
    /// The free bytes of their disk.
    pub disk_free: u64,
}

impl Unmerged {
    /// Whether a table that has `waited` this long may be written, given the limit on unmerged
    /// tables.
    #[must_use]
    pub fn admit(self, most: usize, waited: Ticks) -> bool {
        let delay =
            |current: u64, most: u64| MAX_DELAY.0 * (2 * current).saturating_sub(most) / most;
        let max_bytes = (self.disk_free / 2).clamp(1, MAX_BYTES);
        let delay = delay(self.tables as u64, most as u64).max(delay(self.bytes, max_bytes));
        self.tables < MIN_TABLES || (delay < MAX_DELAY.0 && waited.0 >= delay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_more_tables_pile_up_than_the_disk_can_merge() {
        let admits =
            |disk_free| Unmerged { tables: 20, bytes: 100, disk_free }.admit(200, MAX_DELAY);
        assert_eq!([0, 200, 202].map(admits), [false, false, true]);
    }

    #[test]
    fn delay_grows_above_half_of_either_limit() {
        for (tables, mebibytes, max_tables, ticks) in [
            (100, 1024, 200, Some(0)),
            (150, 1024, 200, Some(50)),
            (150, 1792, 200, Some(75)),
            (199, 0, 200, Some(99)),
            (200, 0, 200, None),
            (20, 2048, 200, None),
            (19, 4096, 30, Some(0)),
        ] {
            let unmerged = Unmerged { tables, bytes: mebibytes << 20, disk_free: u64::MAX };
            let delay = (0..10_000).find(|waited| unmerged.admit(max_tables, Ticks(*waited)));
            assert_eq!(delay, ticks, "{unmerged:?} of {max_tables}");
        }
    }
}
