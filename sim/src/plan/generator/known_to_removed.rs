//! A leader is permanently lost when only the member that it removes has the final configuration
//! entry.
//!
//! ```text
//!   leader n3 removes n4   both append "without n4"; n1 and n2 are partitioned from them,
//!                          and still have the joint configuration
//!   n3 loses its data      n1, n2 and n4 are a quorum, and only n4 has the latest log,
//!                          so it must become leader
//! ```

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{
    Direction, FaultKind, InFlight, MemberOp, Moment, Op, Request, Target, Trigger, Who,
};

/// How many runs per million with membership changes have this scenario.
const SHARE_PPM: u32 = 100_000;
/// When the member is removed.
const REMOVE_AT: u64 = 2 * SECOND;

impl PlanBuilder {
    /// Replaces all faults with this scenario in a few runs.
    pub(super) fn known_to_removed(&mut self, ops: &mut Vec<Op>) {
        let rng = KeyedRng::new(self.settings.seed, "known to the removed");
        let settings = &mut self.settings;
        if settings.spare_machines == 0 || !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        (settings.members, settings.spare_machines, settings.undialable_member) = (4, 1, 0);
        self.faults.clear();
        let number = ops.iter().map(|op| op.number).max().unwrap_or(0) + 1;
        let (client, think) = (settings.clients as u8, REMOVE_AT - SECOND / 2);
        settings.clients += 1;
        ops.push(Op { number, client, think, request: Request::MoveLeader(3) });
        let remove = FaultKind::Members(Target::Member(4), MemberOp::Remove);
        self.add(Trigger::At(REMOVE_AT), MILLI, remove);
        // The first configuration entry is the joint one.
        let (who, moment) = (Who::Leader, Moment::Reconfigures);
        let last = Trigger::Nth { who, moment, nth: 2, after: REMOVE_AT };
        let (direction, in_flight) = (Direction::Both, InFlight::Drops);
        let partition = FaultKind::Isolate { target: Target::It, with: 1, direction, in_flight };
        self.add(last, 200 * MILLI, partition);
        let (who, nth) = (Who::Member(4), 2);
        let known = Trigger::Nth { who, moment, nth, after: REMOVE_AT };
        self.add(known, 100 * MILLI, FaultKind::Wipe(Target::Leader));
    }
}
