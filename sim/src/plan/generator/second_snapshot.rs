//! A member gets a second snapshot before it has finished to install the first.
//!
//! ```text
//!   a member is away for so long that the log no longer has what it needs
//!   it installs a snapshot of the leader; then its storage is stalled, and the leader is cut off
//!   the next leader goes on without it, discards its log, and sends a snapshot of its own
//!   the member is killed: it must start from what is left of the first snapshot
//! ```
//! Each step is common, but all of them in a row did not happen in 6,000 random runs.

use super::Draw;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::types::{Actor, FaultKind, Moment, Target, Trigger, Who};

/// How long one round takes.
const ROUND: Micros = 5 * SECOND;

impl Draw {
    /// As many rounds as there is time for.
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
        let cut = Self::cut_off(Target::Leader);
        self.add(Trigger::At(at), away, FaultKind::Crash(Target::Member(member)));
        self.add(installs, 3 * SECOND, FaultKind::Stall(Target::It, Actor::Storage));
        self.add(installs, 3 * SECOND, cut);
        let kill = at + away + self.between(1500, 3000) * MILLI;
        self.add(Trigger::At(kill), 300 * MILLI, FaultKind::Crash(Target::Member(member)));
    }
}
