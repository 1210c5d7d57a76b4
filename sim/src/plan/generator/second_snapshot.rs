//! A member receives a second snapshot before it has finished installing the first.
//!
//! ```text
//!   a member is down until the leader has truncated the entries that it needs
//!   it installs the leader's snapshot; its storage stalls, and the leader is partitioned
//!   the next leader continues without it, truncates its log, and sends another snapshot
//!   the member is killed, and must restart from what remains of the first snapshot
//! ```
//! Each step is common, but the whole sequence did not occur in 6,000 random runs.

use super::PlanBuilder;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::{Actor, FaultKind, Moment, Target, Trigger, Who};

/// How long one round takes.
const ROUND: Micros = 5 * SECOND;

impl PlanBuilder {
    /// Adds as many rounds as fit into the run.
    pub(super) fn second_snapshots(&mut self) {
        let mut at = self.between(300, 800) * MILLI;
        while at + ROUND < self.settings.duration {
            self.second_snapshot(at);
            at += ROUND;
        }
    }

    fn second_snapshot(&mut self, at: Micros) {
        let member = self.member();
        let away = self.between(800, 1500) * MILLI;
        let installs =
            Trigger::Nth { who: Who::Member(member), moment: Moment::Installs, nth: 1, after: at };
        let partition = Self::full_partition(Target::Leader);
        self.add(Trigger::At(at), away, FaultKind::Crash(Target::Member(member)));
        self.add(installs, 3 * SECOND, FaultKind::Stall(Target::It, Actor::Storage));
        self.add(installs, 3 * SECOND, partition);
        let kill = at + away + self.between(1500, 3000) * MILLI;
        self.add(Trigger::At(kill), 300 * MILLI, FaultKind::Crash(Target::Member(member)));
    }
}
