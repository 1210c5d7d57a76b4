//! Concurrent membership changes.
//!
//! ```text
//!   remove 1 \                                      each was checked before the other took effect, and
//!   remove 2  >-- at once --> one log, one order    only the order in the log tells which one may
//!   add 4    /
//! ```
//! In a cluster of two only one of both may go. Drawn as fates of its own (`base/fate.rs`), so that it does not change
//! what else a seed draws.
//!
//! Not here: changes at any time (`membership.rs`).

use super::Draw;
use crate::base::fate::Fate;
use crate::base::time::{MILLI, SECOND};
use crate::plan::types::{FaultKind, MemberOp, Target, Trigger};

/// How many of a million runs whose members change have such changes,
const RUNS: u32 = 400_000;
/// and how many of these begin with two members.
const PAIRS: u32 = 400_000;
/// How many of a million changes are asked for twice.
const TWICE: u32 = 200_000;

impl Draw {
    /// Adds such changes to some runs.
    pub(super) fn changes_together(&mut self) {
        let fate = Fate::new(self.settings.seed, "together");
        if self.settings.spare_machines == 0 || !fate.happens(self.density.of(RUNS)) {
            return;
        }
        let settings = &mut self.settings;
        if settings.members > 2
            && settings.old_release_count == 0
            && fate.named("pair").happens(PAIRS)
        {
            // The machines stay the same.
            settings.spare_machines += settings.members - 2;
            settings.members = 2;
            settings.undialable_member = settings.undialable_member.min(2);
        }
        let (mut at, mut changes) = (SECOND / 2, Vec::new());
        for round in 0..2 + fate.named("rounds").below(3) {
            let fate = fate.of(round);
            at += fate.named("at").below(1500) * MILLI;
            // Founders first: they are members.
            let machines = if round == 0 { settings.members } else { settings.machines() as u64 };
            let first = fate.named("first").below(machines);
            for nth in 0..2 + fate.named("how many").below(2) {
                let op = match fate.of(nth).named("what").below(8) {
                    0 => MemberOp::Add,
                    1 => MemberOp::Promote,
                    2 => MemberOp::Readdress,
                    _ => MemberOp::Remove,
                };
                let whom = Target::Member(((first + nth) % machines) as u8 + 1);
                changes.push((at, whom, op));
                // Two operators want the same.
                changes
                    .extend(fate.of(nth).named("twice").happens(TWICE).then_some((at, whom, op)));
            }
        }
        for (at, whom, op) in changes {
            self.add(Trigger::At(at), MILLI, FaultKind::Members(whom, op));
        }
    }
}
