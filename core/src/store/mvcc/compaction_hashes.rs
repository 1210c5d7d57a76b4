//! Remembers the HashKV at each recent compact revision, from just before the compaction (KV-39).
//!
//! As in etcd, the hashes are local to a member and not persisted, and a compaction gets none if
//! the previous one is unfinished. Hashing therefore delays each sweep by at most one pass.

use alloc::collections::VecDeque;

use super::{HashCursor, HashStep, KeySpace, KvHash};

/// The number of hashes that etcd remembers.
const CAPACITY: usize = 10;

/// The finished hashes, oldest first, and the one in progress.
#[derive(Debug, Default)]
pub(crate) struct CompactionHashes {
    finished: VecDeque<KvHash>,
    pending: Option<HashCursor>,
}

/// A cloned keyspace does not inherit the hash in progress.
impl Clone for CompactionHashes {
    fn clone(&self) -> Self {
        Self { finished: self.finished.clone(), pending: None }
    }
}

impl KeySpace {
    /// Starts the hash at `revision`, which is about to become the compact revision.
    pub(super) fn begin_compaction_hash(&mut self, revision: i64) {
        // In a request, 0 means the current revision.
        if revision > 0 && self.removal.finished() == self.removal.compacted() {
            self.hashes.pending = self.begin_hash(revision).ok().map(HashCursor::unpinned);
        }
    }

    /// Continues the hash in progress, which loads no values. Returns whether it needs another step.
    pub(crate) fn hash_compaction(&mut self, budget: usize) -> bool {
        assert!(budget > 0, "a step needs a budget");
        let Some(cursor) = self.hashes.pending.take() else { return false };
        match self.continue_hash(cursor, budget, None) {
            Ok(HashStep::More(cursor)) => self.hashes.pending = Some(cursor),
            Ok(HashStep::Done(hash)) => {
                if self.hashes.finished.len() == CAPACITY {
                    self.hashes.finished.pop_front();
                }
                self.hashes.finished.push_back(hash);
            }
            Err(_) => {} // The sweep has already begun.
        }
        self.hashes.pending.is_some()
    }

    /// Returns the remembered hash at `revision`.
    pub(crate) fn compaction_hash(&self, revision: i64) -> Option<KvHash> {
        let hash = self.hashes.finished.iter().find(|hash| hash.revision == revision)?;
        Some(KvHash { current: self.revision, ..*hash })
    }
}
