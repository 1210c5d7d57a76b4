//! The schedule of figure 8 of the Raft paper, as far as faults can arrange it.
//!
//! ```text
//!   A appends x in term 2 and is cut off at once      A: x@2
//!   B leads term 3 and is cut off at once             A: x@2   B: y@3
//!   A is back, leads term 4 with the help of C        A: x@2   B: y@3   C: x@2 z@4
//!     its own disk is slow: does it commit x now?
//!   A loses power before z is on its disk,            A: x@2   B: y@3
//!   C goes away, B is back, and A must vote for it    A: y@3   B: y@3
//! ```
//! If A counted x as committed because two disks held it (§5.4.2), a committed entry is lost. In
//! 20,000 random schedules this never happened. Which members are A, B and C shows only during the
//! run. So the faults follow whoever leads, and the member that goes away at the end is a guess,
//! which is right in a third of all cases.

use super::Draw;
use crate::base::time::{MILLI, Micros};
use crate::plan::types::{FaultKind, Moment, Target, Trigger, Who};

/// How long a round takes, in election timeouts.
const ROUND: u64 = 15;

impl Draw {
    /// As many rounds as there is time for.
    pub(super) fn figure_eight(&mut self) {
        let mut at = 2 * self.settings.election_timeout;
        while at + ROUND * self.settings.election_timeout < self.settings.duration {
            self.figure_eight_round(at);
            at += ROUND * self.settings.election_timeout;
        }
    }

    fn figure_eight_round(&mut self, at: Micros) {
        let election = self.settings.election_timeout;
        let back = self.between(5, 8) * election / 2;
        let third = Target::Member(self.member());
        let (slow, gone) = (at + back, 4 * election);
        self.add(first(Moment::Appends, at), back, Self::cut_off(Target::It));
        self.add(first(Moment::Leads, at + MILLI), 9 * election, Self::cut_off(Target::It));
        self.add(first(Moment::Leads, slow), 2 * election, FaultKind::SlowDisk(Target::It, 30));
        self.add(first(Moment::Commits, slow), election / 4, FaultKind::PowerLoss(Target::It));
        self.add(first(Moment::Commits, slow), gone + 4 * election, Self::cut_off(third));
    }
}

/// The first time that a leader does this.
fn first(moment: Moment, after: Micros) -> Trigger {
    Trigger::Nth { who: Who::Leader, moment, nth: 1, after }
}
