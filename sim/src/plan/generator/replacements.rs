//! Members that lose their data during membership changes, and are replaced.
//!
//! ```text
//!   a directory is lost, stale or corrupted --> its member is rejected, then removed
//!   a backend is lost                       --> its member fetches the keyspace from a peer
//! ```
//! The loss is often triggered by the write of a configuration entry.

use super::PlanBuilder;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{FaultKind, Files, MemberOp, Moment, Target, Trigger, Who};

const MAX_FAULTS: u64 = 4;

impl PlanBuilder {
    /// Adds wiped, stale and corrupted directories, and lost backends, to a run with membership
    /// changes.
    pub(super) fn lose_data(&mut self) {
        for _ in 0..self.between(1, MAX_FAULTS) {
            let at = self.span(300 * MILLI, self.settings.duration);
            let machine = Target::Member(self.machine());
            let (when, target) = match self.between(0, 3) {
                0 => (Trigger::At(at), Target::Leader),
                1 => (Trigger::At(at), machine),
                aimed => {
                    let who = self.pick(&[Who::Leader, Who::Anyone]);
                    let nth = self.between(1, 4) as u32;
                    let when = Trigger::Nth { who, moment: Moment::Reconfigures, nth, after: at };
                    (when, if aimed == 2 { Target::It } else { machine })
                }
            };
            let lasts = self.span(50 * MILLI, 2 * SECOND);
            let what = self.pick(&[
                FaultKind::Wipe(target),
                FaultKind::Wipe(target),
                FaultKind::OldCopy(target),
                FaultKind::OldCopy(target),
                FaultKind::Corrupt(target, Files::Wal),
                FaultKind::LoseBackend(target),
                FaultKind::LoseBackend(target),
            ]);
            self.add(when, lasts, what);
            if target == machine && self.chance(70) {
                let later = at + lasts + self.span(0, 2 * SECOND);
                self.change(later, machine, MemberOp::Remove);
            }
        }
    }
}
