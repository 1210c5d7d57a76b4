//! Removals of a member that the quorum needs, because another one is down.
//!
//! ```text
//!   n1  [------ down ------------------]
//!   n2              remove                  without n1 and n2, n3 could commit nothing
//! ```

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{FaultKind, MemberOp, Settings, Target, Trigger};

/// How many runs per million with three members and membership changes have such a removal.
const SHARE_PPM: u32 = 300_000;

impl PlanBuilder {
    /// Adds such a removal to some runs.
    pub(super) fn needed_member(&mut self) {
        let Settings { seed, members, spare_machines: reserve, election_timeout: election, .. } =
            self.settings;
        let rng = KeyedRng::new(seed, "needed member");
        if reserve == 0 || members != 3 || !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        let down = rng.named("down").below(members);
        let [down, removed] = [down, (down + 1) % members].map(|at| Target::Member(at as u8 + 1));
        let at = SECOND / 4 + rng.named("at").below(1000) * MILLI;
        self.add(Trigger::At(at), 6 * election, FaultKind::Crash(down));
        self.add(
            Trigger::At(at + 4 * election),
            MILLI,
            FaultKind::Members(removed, MemberOp::Remove),
        );
    }
}
