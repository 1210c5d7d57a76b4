//! Decides how much of the log to keep (§7; thesis §5.1.2).
//!
//! ```text
//!          base                                                       applied
//!   ---------+----------------------------------+-------------------------+----
//!   compacted| for followers that are catching  | trailing entries, for   |
//!            | up from a snapshot               | slightly slow followers |
//! ```
//!
//! An entry can be compacted only when it is durable in both the log and the state machine.
//!
//! A follower that installs a snapshot next needs the entries written during the transfer. Without
//! them it would need one snapshot after another. The leader retains them while the follower
//! responds, unless they grow so large that another snapshot is cheaper.
//!
//! Checkpoints of the state machine can lag by seconds. To save memory meanwhile, commands that are
//! applied and stored on every node are evicted early. A node that joins later gets a snapshot.

use crate::node::Role;
use crate::{Index, LogEntry, LogId, Node};

const MAX_TRAILING_BYTES: u64 = 64 << 20;
/// Removable bytes that trigger a compaction regardless of the number of entries.
const COMPACTION_BYTES: u64 = 16 << 20;

/// The compaction policy.
#[derive(Clone, Debug)]
pub(crate) struct Retention {
    /// The state machine is durable through this index.
    checkpoint: Index,
}

impl Retention {
    pub(crate) fn new(checkpoint: Index) -> Self {
        Self { checkpoint }
    }

    pub(crate) fn checkpointed(&mut self, index: Index) {
        self.checkpoint = self.checkpoint.max(index);
    }

    /// Evicts and compacts what is no longer needed. Returns the log's base if it moved.
    pub(crate) fn compact<E: LogEntry, M>(&self, node: &mut Node<E, M>) -> Option<LogId> {
        let (limits, applied) = (node.config.limits, node.last_applied);
        let tail = Index(applied.0.saturating_sub(limits.trailing_entries))
            .max(node.log.tail(applied, MAX_TRAILING_BYTES));
        let durable = self.checkpoint.min(node.log.applying_index()).min(node.log.durable_index());
        let removable = node.replicated_index.max(tail).min(durable);
        let pinned = pinned_index(node, tail, removable);
        let unpinned = |index: Index| pinned.map_or(index, |pinned| pinned.min(index));

        let evictable = node.replicated_index.min(applied).0.saturating_sub(limits.cached_entries);
        node.log.evict(unpinned(Index(evictable)));

        let (base, target) = (node.log.base().index, unpinned(removable));
        let is_worthwhile = target.0.saturating_sub(base.0) >= limits.compaction_batch.max(1)
            || node.log.bytes_between(base, target) >= COMPACTION_BYTES;
        is_worthwhile.then(|| node.log.compact(target))
    }
}

/// Returns the index after which followers need the log to catch up from a snapshot. Gives up on a
/// follower that holds back too much of what is otherwise `removable`.
fn pinned_index<E: LogEntry, M>(
    node: &mut Node<E, M>,
    tail: Index,
    removable: Index,
) -> Option<Index> {
    let Role::Leader(leader) = &mut node.role else { return None };
    let pins = leader.followers.values_mut().filter_map(|progress| {
        let allowance = progress.catch_up.update_allowance(progress.match_index >= tail);
        let (index, allowance) = match progress.snapshot() {
            Some(stream) => (stream.index(), stream.bytes_read()),
            None => (progress.match_index, allowance?),
        };
        let max_bytes = allowance.max(node.config.limits.catch_up_bytes as u64);
        if node.log.bytes_between(index, removable) > max_bytes {
            progress.abort_snapshot();
            return None;
        }
        Some(index)
    });
    pins.min()
}
