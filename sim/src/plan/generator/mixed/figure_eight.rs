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

use crate::base::time::{MILLI, Micros};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::{first, partition};
use crate::plan::{Direction, FaultKind, Moment, Plan, Settings, Target, Who};

/// How long a round takes, in election timeouts.
const ROUND: u64 = 15;

/// Adds as many rounds as fit into the run.
pub(crate) fn add(draft: &mut Draft, draws: &mut Draws) {
    let Settings { election_timeout, duration, .. } = draft.plan.settings;
    let mut at = 2 * election_timeout;
    while at + ROUND * election_timeout < duration {
        add_round(&mut draft.plan, draws, at);
        at += ROUND * election_timeout;
    }
}

fn add_round(plan: &mut Plan, draws: &mut Draws, at: Micros) {
    let election = plan.settings.election_timeout;
    let absence = draws.between(5, 8) * election / 2;
    let back = at + absence;
    let leader = |moment, after| first(Who::Leader, moment, after);
    let isolate = |target| partition(target, Direction::Both);
    let third = Target::Member(draws.member(plan.settings.members));
    plan.add_fault(leader(Moment::Appends, at), absence, isolate(Target::It));
    plan.add_fault(leader(Moment::Leads, at + MILLI), 9 * election, isolate(Target::It));
    plan.add_fault(leader(Moment::Leads, back), 2 * election, FaultKind::SlowDisk(Target::It, 30));
    plan.add_fault(leader(Moment::Commits, back), election / 4, FaultKind::PowerLoss(Target::It));
    plan.add_fault(leader(Moment::Commits, back), 8 * election, isolate(third));
}
