//! Compaction, which is a log entry, and the physical removal of history, which is local.
//!
//! ```text
//!   entry --> new compact revision, response   the same on all members, in one step
//!   sweep, sweep, sweep --> rows to delete     each member at its own pace
//!                              \--> Image --> batch with `removed` --> synced
//!                                                                        |
//!   response to a physical compaction <-- held.rs <----------------------+
//! ```
//! Removal affects neither the rolling hash nor the full one. Clients see it only in a member's
//! reported sizes, and in the duration of a physical compaction (KV-26).
//!
//! Invariants:
//! - Rows are deleted in removal order, in the batches of [`Image`](super::Image). At every batch
//!   boundary, the backend holds the state after some step.
//! - A physical compaction gets its response once a synced batch shows that removal has reached its
//!   revision, or earlier only if readers block removal.

use alloc::vec::Vec;

use super::Store;
use super::effects::Outcome;
use super::mvcc::{KvHash, Left, MAX_SPILL_BYTES, Removed, Spill, Stored};
use super::rows::{Row, RowKey};
use crate::api::etcdserverpb::{CompactionRequest, CompactionResponse};
use crate::api::{RequestError, Response};

/// The result of a step of removal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Swept {
    /// The rows to delete from the backend.
    pub rows: Vec<Row>,
    /// Whether there is more to do.
    pub left: Left,
}

impl Store {
    pub(super) fn compact(&mut self, compaction: &CompactionRequest) -> Outcome {
        self.keyspace.compact(compaction.revision)?;
        Ok(Response::Compact(CompactionResponse { header: self.header() }))
    }

    /// Returns the revision up to which removal must be durable before a physical compaction
    /// responds (KV-26): the new compact revision, or the current one if the request failed as
    /// already compacted.
    pub(super) fn awaited_removal(&self, outcome: &Outcome) -> Option<i64> {
        let waits = *outcome != Err(RequestError::FutureRevision);
        self.keyspace.removal().compacted().filter(|_| waits)
    }

    /// Hashes up to `budget` records of the history that the last compaction discards (KV-39).
    /// Returns whether more remain. Call it until then before [`Store::remove_compacted`], or the hash is lost.
    pub fn hash_compaction(&mut self, budget: usize) -> bool {
        self.keyspace.hash_compaction(budget)
    }

    /// Returns the hash at `revision` from just before a recent compaction to it (KV-39).
    #[must_use]
    pub fn compaction_hash(&self, revision: i64) -> Option<KvHash> {
        self.keyspace.compaction_hash(revision)
    }

    /// Removes a part of the compacted history: visits at most `budget` changes, and removes at
    /// most two for each. The rows go to the image like those of an entry.
    pub fn remove_compacted(&mut self, budget: usize) -> Swept {
        self.remove_history(budget, None)
    }

    /// Like [`Store::remove_compacted`], but retains the records of slow readers instead of waiting for them,
    /// if the `usable` disk space allows that. Run the spill before the rows go to the image, and
    /// keep calling this while [`Store::retained_bytes`] is not zero.
    pub fn remove_or_retain_compacted(&mut self, budget: usize, usable: u64) -> (Swept, Spill) {
        let mut spill = self.keyspace.release_retained(budget);
        let retains = usable >= MAX_SPILL_BYTES as u64 && self.keyspace.can_retain();
        (self.remove_history(budget, retains.then_some(&mut spill)), spill)
    }

    /// Returns the size of the removed records that are retained for slow readers. They are not
    /// part of [`Store::size_in_use`].
    #[must_use]
    pub fn retained_bytes(&self) -> u64 {
        self.keyspace.retained_bytes()
    }

    fn remove_history(&mut self, budget: usize, spill: Option<&mut Spill>) -> Swept {
        assert!(budget > 0, "a step needs a budget");
        let (removed, left) = self.keyspace.remove_compacted(budget, spill);
        let mut rows = Vec::with_capacity(removed.len());
        for Removed { at, stored, .. } in removed {
            let key = RowKey::Record(at, stored.kind()).encode();
            match &stored {
                Stored::Held(record) => self.tally.remove(&key, record.as_ref()),
                Stored::Archived(archived) => {
                    let bytes = (key.len() + stored.len()) as u64;
                    self.tally.remove_hashed(bytes, archived.hash);
                }
            }
            rows.push(Row { key, value: None });
        }
        Swept { rows, left }
    }

    /// Returns the latest compact revision whose removal has finished, if any. It may not be
    /// durable yet.
    #[must_use]
    pub fn removed(&self) -> Option<i64> {
        self.keyspace.removal().finished()
    }

    /// Whether there is anything left to remove, pinned or not.
    #[must_use]
    pub fn has_pending_compaction(&self) -> bool {
        self.keyspace.removal().finished() != self.keyspace.removal().compacted()
    }
}
