//! The schedule of Figure 8 of the Raft paper, as far as faults can arrange it.
//!
//! ```text
//!   A appends x in term 2 and is partitioned          A: x@2
//!   B wins term 3 and is partitioned                  A: x@2   B: y@3
//!   A returns, and wins term 4 with C's vote          A: x@2   B: y@3   C: x@2 z@4
//!     its own disk is slow: does it commit x now?
//!   A loses power before z is on its disk             A: x@2   B: y@3
//!   C is partitioned, B returns, and A votes for it   A: y@3   B: y@3
//! ```
//! If A committed x because two disks stored it (§5.4.2), a committed entry is lost. None of 20,000
//! random schedules produced this. The roles A, B and C emerge only during the run, so the faults
//! follow the current leader. C is a guess, which is right in a third of the cases.

use super::PlanBuilder;
use crate::base::time::{MILLI, Micros};
use crate::plan::{FaultKind, Moment, Target, Trigger, Who};

/// How long a round takes, in election timeouts.
const ROUND: u64 = 15;

impl PlanBuilder {
    /// Adds as many rounds as fit into the run.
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
        self.add(first(Moment::Appends, at), back, Self::full_partition(Target::It));
        self.add(first(Moment::Leads, at + MILLI), 9 * election, Self::full_partition(Target::It));
        self.add(first(Moment::Leads, slow), 2 * election, FaultKind::SlowDisk(Target::It, 30));
        self.add(first(Moment::Commits, slow), election / 4, FaultKind::PowerLoss(Target::It));
        self.add(first(Moment::Commits, slow), gone + 4 * election, Self::full_partition(third));
    }
}

/// Returns a trigger for the first time that a leader reaches `moment`.
fn first(moment: Moment, after: Micros) -> Trigger {
    Trigger::Nth { who: Who::Leader, moment, nth: 1, after }
}
