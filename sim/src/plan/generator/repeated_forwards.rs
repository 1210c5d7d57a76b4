//! Leadership moves from member to member while many messages arrive twice.
//!
//! ```text
//!   a member forwards a write --> the leader takes it, and hands leadership over
//!                             \-> the same message once more, late: no leader is there any more
//! ```
//! The two copies rarely arrive on both sides of a change of leader, as long as leaders only change
//! when something fails.
//!
//! Not here: what a member does with a forwarded request (`core/src/member/forwards.rs`).

use super::Draw;
use crate::base::time::MILLI;
use crate::plan::types::{FaultKind, Op, Request, Target, Trigger};

/// So many of a hundred reads are replaced by a request to move the leader.
const WISHES: u64 = 10;

impl Draw {
    /// Adds the faults that repeat messages, and lets clients move the leader instead of reading.
    pub(super) fn repeat_messages(&mut self, ops: &mut [Op]) {
        let lasts = self.settings.duration;
        let late = self.between(5, 50) * MILLI;
        self.add(Trigger::At(0), lasts, FaultKind::Duplicate(Target::All, 500_000));
        self.add(Trigger::At(0), lasts, FaultKind::Reorder(Target::All, 200_000, late));
        for op in ops.iter_mut().filter(|op| matches!(op.request, Request::Range(_))) {
            if self.chance(WISHES) {
                op.request = Request::MoveLeader(self.member());
            }
        }
    }
}
