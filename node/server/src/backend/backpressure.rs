//! Delays writes while fjall's merges are lagging. The core's `Unmerged` decides for how long.
//!
//! Invariants:
//! - With many unmerged tables, fjall would halt journal writes until the merge finishes. Even
//!   small batches then become tables, unless a journal contains a clear. Snapshot rows always go
//!   to the journal, because the first ones mark the backend as empty and must outlive its tables.
//! - A writer that has waited long for a merge runs one itself. fjall starts merges only after a
//!   write or at startup, and the last one may have covered other tables.
//! - There are fewer than 256 unmerged tables, because fjall's manifest stores their count in one
//!   unchecked byte.

use std::sync::Arc;
use std::thread::sleep;

use fjall::AbstractTree;
use fjall::compaction::Leveled;
use quorate_common::clock::TICK;
use quorate_common::descriptors;
use quorate_core::maintenance::Unmerged;
use quorate_core::types::Ticks;
use rustix::fs::statvfs;

use super::{MAX_SEALED_MEMTABLES, Storage, StorageError};
use crate::descriptors::wait_for_free_descriptors;
use crate::supervisor;

/// The number of new tables that triggers a merge: four times fjall's default. Every merge adds
/// write amplification, while filters let reads skip most tables.
const L0_THRESHOLD: u8 = 16;
/// The number of unmerged tables at which fjall halts journal writes.
const HALT_THRESHOLD: usize = 30;
/// The limit on unmerged tables, not counting those that memtables will become.
const MAX_UNMERGED_TABLES: usize = 200;
/// How long a writer waits before it runs the merge. This exceeds any deliberate delay.
const MERGE_TIMEOUT: Ticks = Ticks::from_millis(1500);

/// Returns the strategy that selects tables to merge.
pub(crate) fn merge_strategy() -> Arc<Leveled> {
    Arc::new(Leveled::default().with_l0_threshold(L0_THRESHOLD))
}

impl Storage {
    /// Whether a journal write could be halted. Each memtable may become a table before it
    /// completes.
    pub(super) fn may_halt_journal(&self) -> bool {
        self.rows.tree.l0_run_count() + MAX_SEALED_MEMTABLES + 1 >= HALT_THRESHOLD
    }

    pub(super) fn wait_to_write_journal(&self) -> Result<(), StorageError> {
        self.wait_until(|_| self.rows.tree.l0_run_count() < HALT_THRESHOLD)
    }

    pub(super) fn wait_to_write_table(&self) -> Result<(), StorageError> {
        let max_tables = descriptors::shares().unmerged_tables().min(MAX_UNMERGED_TABLES);
        self.wait_until(|waited| self.unmerged().admit(max_tables, waited))
    }

    fn wait_until(&self, is_ready: impl Fn(Ticks) -> bool) -> Result<(), StorageError> {
        let mut waited = Ticks(0);
        while !is_ready(waited) {
            supervisor::check();
            sleep(TICK);
            waited.0 += 1;
            if waited >= MERGE_TIMEOUT && self.database.active_compactions() == 0 {
                wait_for_free_descriptors(&self.path);
                // fjall may never start this merge. Superseded rows are left to a later one.
                self.rows.tree.compact(merge_strategy(), 0).map_err(fjall::Error::from)?;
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
