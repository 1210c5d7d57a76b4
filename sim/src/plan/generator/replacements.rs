//! Members that lose their data while the members change, and are replaced.
//!
//! ```text
//!   a directory is lost, old or rotten --> its member is refused --> it is removed, others are added
//!   a key space is lost                --> its member gets another one's
//! ```
//! This often comes right when somebody writes a change of who counts.
//!
//! Not here: which members may lose their data (`faults/quorum_guard.rs`), the changes (`membership.rs`).

use super::Draw;
use crate::base::time::{MILLI, SECOND};
use crate::plan::types::{FaultKind, Files, MemberOp, Moment, Target, Trigger, Who};

/// The most such faults in a run.
const MOST: u64 = 4;

impl Draw {
    /// Adds lost, emptied, damaged and old directories to a run in which the members change.
    pub(super) fn lose_data(&mut self) {
        for _ in 0..self.between(1, MOST) {
            let at = self.span(300 * MILLI, self.settings.duration);
            let machine = Target::Member(self.machine());
            let (when, whom) = match self.between(0, 3) {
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
                FaultKind::Wipe(whom),
                FaultKind::Wipe(whom),
                FaultKind::OldCopy(whom),
                FaultKind::OldCopy(whom),
                FaultKind::Rot(whom, Files::Log),
                FaultKind::LoseStore(whom),
                FaultKind::LoseStore(whom),
            ]);
            self.add(when, lasts, what);
            if whom == machine && self.chance(70) {
                let later = at + lasts + self.span(0, 2 * SECOND);
                self.change(later, machine, MemberOp::Remove);
            }
        }
    }
}
