//! Writing while fjall's merges are behind.
//!
//! Invariants:
//! - T5. Beside many unmerged tables a small batch becomes a table, too, where T1 allows it: fjall would halt a write to
//!   the journal until the merge is over. The rows of a snapshot go to the journal in any case. The first ones make the
//!   copy count as empty, and must outlast its tables.
//! - T6. Whoever waits long for a merge does one. fjall begins one only after a write or a start, and that may have been
//!   of other tables.
//! - T7. There are fewer than 256 unmerged tables: fjall's list has one byte for their number, and does not check it.
//!
//! Not here: how long a table waits (core's `Unmerged`).

use std::sync::Arc;
use std::thread::sleep;

use fjall::AbstractTree;
use fjall::compaction::Leveled;
use quorate_common::clock::TICK;
use quorate_common::descriptors;
use quorate_core::maintenance::Unmerged;
use quorate_core::types::Ticks;
use rustix::fs::statvfs;

use super::{MOST_MEMTABLES, Storage, StorageError};
use crate::descriptors::wait_for_spare;
use crate::supervisor;

/// New tables before they are merged with the older ones: four times fjall's default. Each merge takes part in
/// what a value costs, and filters let a read skip most tables.
const NEW_TABLES: u8 = 16;
/// Unmerged tables from which on fjall halts writes to the journal.
const HALT: usize = 30;
/// Unmerged tables at most, without those that memtables become (T7).
const MOST_TABLES: usize = 200;
/// How long a wait lasts before T6 applies: longer than any pause.
const LONG: Ticks = Ticks::from_millis(1500);

/// Which tables are merged when.
pub fn merges() -> Arc<Leveled> {
    Arc::new(Leveled::default().with_l0_threshold(NEW_TABLES))
}

impl Storage {
    /// T5. Each memtable may become one more table before a write is done.
    pub(super) fn may_halt_journal(&self) -> bool {
        self.rows.tree.l0_run_count() + MOST_MEMTABLES + 1 >= HALT
    }

    pub(super) fn wait_to_write_journal(&self) -> Result<(), StorageError> {
        self.wait_until(|_| self.rows.tree.l0_run_count() < HALT)
    }

    pub(super) fn wait_to_write_table(&self) -> Result<(), StorageError> {
        let most = descriptors::shares().unmerged_tables().min(MOST_TABLES);
        self.wait_until(|waited| self.unmerged().admit(most, waited))
    }

    fn wait_until(&self, is_over: impl Fn(Ticks) -> bool) -> Result<(), StorageError> {
        let mut waited = Ticks(0);
        while !is_over(waited) {
            supervisor::check();
            sleep(TICK);
            waited.0 += 1;
            if waited >= LONG && self.database.active_compactions() == 0 {
                wait_for_spare(&self.path);
                // T6. Replaced rows are left to a later merge.
                self.rows.tree.compact(merges(), 0).map_err(fjall::Error::from)?;
            }
        }
        Ok(())
    }

    fn unmerged(&self) -> Unmerged {
        let list = self.rows.tree.current_version();
        let disk_free = statvfs(&self.path).map_or(u64::MAX, |disk| disk.f_frsize * disk.f_bavail);
        Unmerged { tables: list.l0().table_count(), bytes: list.l0().size(), disk_free }
    }
}
