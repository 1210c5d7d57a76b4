//! Frequent leadership transfers while many messages are duplicated.
//!
//! ```text
//!   a follower forwards a write --> the leader accepts it, and transfers leadership
//!                               \-> a late duplicate arrives at the former leader
//! ```
//! If leaders change only on failures, the two copies rarely arrive on opposite sides of a change.

use super::PlanBuilder;
use crate::base::time::MILLI;
use crate::plan::{FaultKind, Op, Request, Target, Trigger};

/// The percentage of reads that are replaced by a leadership transfer.
const TRANSFER_PERCENT: u64 = 10;

impl PlanBuilder {
    /// Duplicates and reorders messages, and replaces some reads with leadership transfers.
    pub(super) fn repeat_messages(&mut self, ops: &mut [Op]) {
        let lasts = self.settings.duration;
        let late = self.between(5, 50) * MILLI;
        self.add(Trigger::At(0), lasts, FaultKind::Duplicate(Target::All, 500_000));
        self.add(Trigger::At(0), lasts, FaultKind::Reorder(Target::All, 200_000, late));
        for op in ops.iter_mut().filter(|op| matches!(op.request, Request::Range(_))) {
            if self.chance(TRANSFER_PERCENT) {
                op.request = Request::MoveLeader(self.member());
            }
        }
    }
}
