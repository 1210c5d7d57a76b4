//! Concurrent membership changes.
//!
//! ```text
//!   remove 1 \                             each is requested before the others take effect,
//!   remove 2  >-- at once --> one log      so their order in the log decides which succeed
//!   add 4    /
//! ```
//! In a cluster of two, only one of the members may be removed.

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{FaultKind, MemberOp, Target, Trigger};

/// How many runs per million with membership changes have concurrent ones.
const SHARE_PPM: u32 = 400_000;
/// How many of those per million start with two members.
const TWO_MEMBERS_PPM: u32 = 400_000;
/// How many changes per million are requested twice.
const DUPLICATE_PPM: u32 = 200_000;

impl PlanBuilder {
    /// Adds concurrent membership changes to some runs.
    pub(super) fn concurrent_changes(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "together");
        if self.settings.spare_machines == 0 || !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        let settings = &mut self.settings;
        if settings.members > 2 && rng.named("pair").happens(TWO_MEMBERS_PPM) {
            // The machines stay the same.
            settings.spare_machines += settings.members - 2;
            settings.members = 2;
            settings.undialable_member = settings.undialable_member.min(2);
        }
        let (mut at, mut changes) = (SECOND / 2, Vec::new());
        for round in 0..2 + rng.named("rounds").below(3) {
            let rng = rng.of(round);
            at += rng.named("at").below(1500) * MILLI;
            // The first round targets the initial members, which are known to be in the cluster.
            let machines = if round == 0 { settings.members } else { settings.machines() as u64 };
            let first = rng.named("first").below(machines);
            for nth in 0..2 + rng.named("how many").below(2) {
                let op = match rng.of(nth).named("what").below(8) {
                    0 => MemberOp::Add,
                    1 => MemberOp::Promote,
                    2 => MemberOp::Update,
                    _ => MemberOp::Remove,
                };
                let target = Target::Member(((first + nth) % machines) as u8 + 1);
                changes.push((at, target, op));
                // Two operators request the same change.
                changes.extend(
                    rng.of(nth).named("twice").happens(DUPLICATE_PPM).then_some((at, target, op)),
                );
            }
        }
        for (at, target, op) in changes {
            self.add(Trigger::At(at), MILLI, FaultKind::Members(target, op));
        }
    }
}
