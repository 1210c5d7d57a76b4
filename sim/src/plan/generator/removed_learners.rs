//! Learners that are removed in the moment in which they are promoted, some of them of an older release.
//!
//! ```text
//!   log of the leader    promote n4 | remove n4
//!   applied so far       ---------->            n4 is to count, and it has caught up. It must not: it is gone
//! ```
//! The leader may change who counts only when it has applied every change of the list that is in its log. Here it
//! applies one entry at a time, so that there is a moment between both.
//!
//! Drawn as fates of its own (`base/fate.rs`), so that it does not change what else a seed draws.
//!
//! Not here: other changes at the same moment (`concurrent_changes.rs`).

use super::Draw;
use crate::base::fate::Fate;
use crate::base::time::{MILLI, SECOND};
use crate::plan::types::{FaultKind, MemberOp, Target, Trigger};

/// How many of a million runs whose members change have such learners,
const RUNS: u32 = 250_000;
/// and how many at most. Nobody else changes their machines.
const MOST: usize = 2;
/// In how many of these runs members run different releases, also in a million.
const VERSIONS: u32 = 500_000;
/// The most machines of a plan.
const MACHINES: usize = 9;

impl Draw {
    /// Adds such learners to some runs.
    pub(super) fn removed_learners(&mut self) {
        let fate = Fate::new(self.settings.seed, "removed learners");
        let first = self.settings.machines();
        let many = MOST.min(MACHINES.saturating_sub(first));
        if self.settings.spare_machines == 0 || many == 0 || !fate.happens(self.density.of(RUNS)) {
            return;
        }
        self.settings.spare_machines += many as u64;
        self.settings.max_applying_entries = 1;
        // The first release stops at an entry about versions.
        if self.settings.old_release_member + self.settings.old_release_count == 0
            && fate.named("versions").happens(VERSIONS)
        {
            self.settings.downgrade_interval = SECOND;
        }
        for machine in first + 1..=first + many {
            let fate = fate.of(machine as u64);
            let whom = Target::Member(machine as u8);
            let added = SECOND / 5 + fate.named("added").below(2500) * MILLI;
            // It starts within a second, and has to publish its name.
            let removed = added + (1200 + fate.named("removed").below(1500)) * MILLI;
            self.add(Trigger::At(added), MILLI, FaultKind::Members(whom, MemberOp::AddLearner));
            self.add(Trigger::At(removed), MILLI, FaultKind::Members(whom, MemberOp::Promote));
            self.add(Trigger::At(removed), MILLI, FaultKind::Members(whom, MemberOp::Remove));
        }
    }
}
