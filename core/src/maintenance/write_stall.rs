//! How long the next table of the durable copy waits while earlier ones are not merged yet.
//!
//! ```text
//!   pause                    | until the merge is over
//!     1 s                  / |
//!       0  ______________/   |
//!          none        half  all     of the tables, or of the bytes, that may wait
//! ```
//! A merge of a large store takes many seconds, in which no other tables are merged. Applying waits for tables, and
//! clients for that. With a limit alone they would write at full speed, and then wait for the rest of the merge, longer
//! than a call may take. Growing pauses spread that wait over many calls.
//!
//! Not here: when all tables are merged (`auto_defrag.rs`), how many the process can open (`connections.rs`).

use crate::types::Ticks;

/// Bytes of tables that may wait. Their merge writes them and the older ones among them, so they also take at most
/// half of what is free on the disk.
const MOST_BYTES: u64 = 2 << 30;
/// The pause just before the limit.
const LONGEST: Ticks = Ticks::from_millis(1000);
/// So many tables may wait without a merge having begun: a pause would gain nothing.
const FEW: usize = 20;

/// The tables that wait for a merge, or are in one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unmerged {
    /// How many.
    pub tables: usize,
    /// Their size.
    pub bytes: u64,
    /// The free bytes of their disk.
    pub disk_free: u64,
}

impl Unmerged {
    /// Whether a table that has `waited` so long may be written, where there may be `most` of them.
    #[must_use]
    pub fn admit(self, most: usize, waited: Ticks) -> bool {
        let pause = |now: u64, most: u64| LONGEST.0 * (2 * now).saturating_sub(most) / most;
        let most_bytes = (self.disk_free / 2).clamp(1, MOST_BYTES);
        let pause = pause(self.tables as u64, most as u64).max(pause(self.bytes, most_bytes));
        self.tables < FEW || (pause < LONGEST.0 && waited.0 >= pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_more_tables_pile_up_than_the_disk_can_merge() {
        let admits = |disk_free| Unmerged { tables: 20, bytes: 100, disk_free }.admit(200, LONGEST);
        assert_eq!([0, 200, 202].map(admits), [false, false, true]);
    }

    #[test]
    fn pauses_grow_from_half_of_either_limit_on() {
        for (tables, mebibytes, most, ticks) in [
            (100, 1024, 200, Some(0)),
            (150, 1024, 200, Some(50)),
            (150, 1792, 200, Some(75)),
            (199, 0, 200, Some(99)),
            (200, 0, 200, None),
            (20, 2048, 200, None),
            (19, 4096, 30, Some(0)),
        ] {
            let unmerged = Unmerged { tables, bytes: mebibytes << 20, disk_free: u64::MAX };
            let pause = (0..10_000).find(|waited| unmerged.admit(most, Ticks(*waited)));
            assert_eq!(pause, ticks, "{unmerged:?} of {most}");
        }
    }
}
