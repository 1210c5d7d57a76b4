//! Committing and applying entries (§5.3, §5.4.2).
//!
//! An entry is committed once the leader that created it has replicated it to a quorum, and so is
//! every entry before it. Being stored on a quorum is not enough, as Figure 8 shows:
//!
//! ```text
//!   index  1 2 3
//!   S1     1 2 4    S1 leads term 4 and has copied the entry of term 2 to a majority.
//!   S2     1 2      If S1 crashes now, S5 can still win, because its last term is higher
//!   S3     1 2      than those of S2, S3 and S4. It then overwrites index 2 everywhere.
//!   S4     1        Once the entry of term 4 reaches a majority, S5 can no longer win.
//!   S5     1 3
//! ```

use alloc::vec::Vec;

use super::Node;
use crate::{Index, LogEntry, NodeId, Progress, Quorum};

impl<E: LogEntry, M> Node<E, M> {
    /// Updates what the leader knows to be committed, and to be stored on every node.
    pub(crate) fn update_commit(&mut self) {
        if self.log.commit_index() < self.log.last().index {
            self.maybe_commit();
        }
        let own = self.match_index(self.id()).min(self.log.commit_index());
        let followers = self.role.expect_leader().followers.values();
        let everywhere = followers.map(Progress::match_index).fold(own, Index::min);
        self.replicated_index = self.replicated_index.max(everywhere);
    }

    /// Advances the leader's commit index to the highest entry that a quorum has persisted,
    /// provided that this entry is from the current term (§5.3, §5.4.2).
    ///
    /// See [`Self::match_index`], [`Quorum::quorum_index`] on [`Self::membership`], and
    /// [`Log::commit_to`](crate::Log::commit_to).
    fn maybe_commit(&mut self) {
        let index = self.membership().quorum_index(|id| self.match_index(id));
        // An older entry can still be overwritten, even when a quorum stores it (Figure 8).
        if index > self.log.commit_index() && self.log.term(index) == Some(self.current_term) {
            self.log.commit_to(index);
        }
    }

    /// Returns the highest index known to be durable on node `id`, which may be the leader itself.
    fn match_index(&self, id: NodeId) -> Index {
        if id == self.id() {
            return self.log.durable_index();
        }
        self.progress(id).map_or(Index(0), Progress::match_index)
    }

    /// Whether this node is a leader that has committed an entry of its term. Until then, its
    /// commit index may be lower than its predecessor's (§8).
    pub(crate) fn has_committed_in_term(&self) -> bool {
        self.noop_index().is_some_and(|index| index <= self.log.commit_index())
    }

    /// Returns the next committed entries for the state machine, in log order (§5.3).
    pub(crate) fn take_committed(&mut self) -> Vec<E> {
        let limit = self.last_applied.0.saturating_add(self.config.limits.max_applying_entries);
        self.log.take_applicable(limit.saturating_sub(self.log.applying_index().0))
    }
}
