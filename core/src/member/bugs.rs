//! What is wrong with a member in a planted build. In any other, all of this does nothing.
//!
//! Not here: bugs of leases (`lease/bugs.rs`), and those that are one condition at the line
//! concerned.

use alloc::collections::BTreeSet;

use super::{Member, Output};
use crate::planted;
use crate::planted::Bug;
use crate::store::Standing;
use crate::types::NodeId;

impl Member {
    /// [`Bug::ReadyWithoutCatchingUp`]: the member is ready as soon as it knows a leader.
    pub(super) fn catch_up_blindly(&mut self) {
        let blindly = planted!(self.planted, Bug::ReadyWithoutCatchingUp);
        if blindly
            && self.raft.leader().is_some()
            && let Some(n) = self.catching_up
            && self.pending.remove(n).is_some()
        {
            self.replies.push(Output::Readable(self.id(n)));
        }
    }

    /// [`Bug::RemovedIdComesBack`]: whoever is in the list is heard, though it was removed before.
    pub(super) fn take_back_removed(&mut self) {
        if planted!(self.planted, Bug::RemovedIdComesBack) {
            let listed = &self.membership.listed;
            self.membership.removed.retain(|id| !listed.contains_key(id));
        }
    }

    /// [`Bug::LearnerCounts`]: learners that have caught up are wanted as voters, too.
    pub(super) fn count_learners(&self, voters: &mut BTreeSet<NodeId>) {
        if planted!(self.planted, Bug::LearnerCounts) {
            let learners =
                self.membership.listed.iter().filter(|(_, it)| **it == Standing::Learner);
            voters.extend(learners.map(|(id, _)| *id).filter(|id| self.raft.has_caught_up(*id)));
        }
    }
}
