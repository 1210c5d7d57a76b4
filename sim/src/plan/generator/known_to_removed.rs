//! A leader that is lost for good when only the member that it removes knows the last step of that.
//!
//! ```text
//!   n3 leads, removes n4   both write "without n4"; n1 and n2 are cut off from them, and know "until then n4, too"
//!   n3 loses its data      n1, n2 and n4 are a quorum, and only n4 has the newest log: it must lead once more
//! ```
//! Drawn as a fate of its own (`base/fate.rs`), so that it does not change what else a seed draws.
//!
//! Not here: other changes of the members (`membership.rs`).

use super::Draw;
use crate::base::fate::Fate;
use crate::base::time::{MILLI, SECOND};
use crate::plan::types::{
    Direction, FaultKind, InFlight, MemberOp, Moment, Op, Request, Target, Trigger, Who,
};

/// In how many of a million runs whose members change this happens.
const RUNS: u32 = 100_000;
/// When the member is removed.
const AT: u64 = 2 * SECOND;

impl Draw {
    /// Adds it to a few runs, and takes everything else out that may go wrong.
    pub(super) fn known_to_removed(&mut self, ops: &mut Vec<Op>) {
        let fate = Fate::new(self.settings.seed, "known to the removed");
        let settings = &mut self.settings;
        if settings.spare_machines == 0
            || settings.old_release_count > 0
            || !fate.happens(self.density.of(RUNS))
        {
            return;
        }
        (settings.members, settings.spare_machines, settings.undialable_member) = (4, 1, 0);
        self.faults.clear();
        let number = ops.iter().map(|op| op.number).max().unwrap_or(0) + 1;
        let (client, think) = (settings.clients as u8, AT - SECOND / 2);
        settings.clients += 1;
        ops.push(Op { number, client, think, request: Request::MoveLeader(3) });
        let remove = FaultKind::Members(Target::Member(4), MemberOp::Remove);
        self.add(Trigger::At(AT), MILLI, remove);
        // The first one is both sets together.
        let (who, moment) = (Who::Leader, Moment::Reconfigures);
        let last = Trigger::Nth { who, moment, nth: 2, after: AT };
        let (direction, in_flight) = (Direction::Both, InFlight::Drops);
        let cut = FaultKind::Isolate { target: Target::It, with: 1, direction, in_flight };
        self.add(last, 200 * MILLI, cut);
        let (who, nth) = (Who::Member(4), 2);
        let known = Trigger::Nth { who, moment, nth, after: AT };
        self.add(known, 100 * MILLI, FaultKind::Wipe(Target::Leader));
    }
}
