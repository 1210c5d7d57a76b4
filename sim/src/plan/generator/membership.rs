//! Membership changes during other faults.
//!
//! ```text
//!   spare machines are added                some as learners, which are promoted later
//!   members are removed, often the leader   some are restarted afterwards
//!   a fault follows right after a change    a crash, a pause or a partition
//! ```

use quorate_core::random::Random;

use super::{PlanBuilder, Profile};
use crate::base::keyed_rng::{ALWAYS, KeyedRng};
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::{FaultKind, MemberOp, Moment, Target, Trigger, Who};

/// How many runs in a million change the membership.
const SHARE_PPM: u32 = 150_000;
const MAX_MACHINES: u64 = 9;

impl PlanBuilder {
    /// Adds membership changes to some runs.
    pub(super) fn membership(&mut self) {
        let own = Random::new(KeyedRng::new(self.settings.seed, "membership").number());
        let main_random = std::mem::replace(&mut self.random, own);
        // Runs that bootstrap the cluster have no membership changes.
        let share = self.density.scale(SHARE_PPM) / (ALWAYS / 100);
        if self.chance(share.into()) && !self.settings.bootstrap {
            self.change_members();
        }
        self.random = main_random;
    }

    fn change_members(&mut self) {
        if self.profile != Profile::FigureEight {
            self.settings.members = self.pick(&[1, 2, 3, 3, 3, 4, 5, 7]);
        }
        let members = self.settings.members;
        self.settings.spare_machines = self.between(1, (MAX_MACHINES - members).min(4));
        let settings = &mut self.settings;
        settings.undialable_member = settings.undialable_member.min(members);
        // A member becomes a voter only after it has published its name.
        (settings.publish_attributes, settings.catchup_check, settings.expiry_check_ttl) =
            (true, false, 0);
        let first = self.settings.members as u8;
        for machine in first + 1..=first + self.settings.spare_machines as u8 {
            let at = self.span(200 * MILLI, self.settings.duration * 3 / 4);
            if self.chance(40) {
                self.add_learner(at, Target::Member(machine));
            } else {
                self.change(at, Target::Member(machine), MemberOp::Add);
            }
        }
        for _ in 0..self.between(0, self.settings.members) {
            let at = self.span(300 * MILLI, self.settings.duration);
            let machine = Target::Member(self.machine());
            let target = if self.chance(30) { Target::Leader } else { machine };
            self.change(at, target, MemberOp::Remove);
            if self.chance(50) {
                let later = at + self.span(50 * MILLI, 3 * SECOND);
                self.change(later, machine, MemberOp::Return);
            }
        }
        if self.chance(40) {
            let at = self.span(300 * MILLI, self.settings.duration);
            let target = Target::Member(self.machine());
            self.change(at, target, MemberOp::Update);
        }
        if self.chance(60) {
            self.lose_data();
        }
        if self.chance(40) {
            // A stopping leader chooses its successor, which must be a voter.
            let at = self.span(SECOND, self.settings.duration);
            let lasts = self.span(100 * MILLI, SECOND);
            self.add(Trigger::At(at), lasts, FaultKind::Stop(Target::Leader));
        }
    }

    /// Picks any machine, whether or not it is a member.
    pub(super) fn machine(&mut self) -> u8 {
        self.between(1, self.settings.machines() as u64) as u8
    }

    /// Adds a learner, which is then promoted, or removed and added again.
    fn add_learner(&mut self, at: Micros, target: Target) {
        self.change(at, target, MemberOp::AddLearner);
        if self.chance(40) {
            let removed_at = at + self.span(500 * MILLI, 3 * SECOND);
            self.change(removed_at, target, MemberOp::Remove);
            let readded_at = removed_at + self.span(50 * MILLI, 2 * SECOND);
            return self.change(readded_at, target, MemberOp::AddLearner);
        }
        // Try several times, because a promotion fails until the learner has caught up.
        for _ in 0..3 {
            let later = at + self.span(50 * MILLI, 4 * SECOND);
            self.change(later, target, MemberOp::Promote);
        }
    }

    /// Adds a membership change, and often a fault right after it.
    pub(super) fn change(&mut self, at: Micros, target: Target, op: MemberOp) {
        self.add(Trigger::At(at), MILLI, FaultKind::Members(target, op));
        if !self.chance(60) {
            return;
        }
        let moments = [
            (Moment::Appends, 6),
            (Moment::Commits, 6),
            (Moment::Syncs, 6),
            (Moment::Applies, 6),
            (Moment::Reconfigures, 4),
            (Moment::Reconfigures, 4),
            (Moment::Leads, 1),
        ];
        let (moment, max) = self.pick(&moments);
        let nth = self.between(1, max) as u32;
        let who = self.pick(&[Who::Leader, Who::Leader, Who::Anyone]);
        let when = Trigger::Nth { who, moment, nth, after: at };
        let lasts = self.span(20 * MILLI, 2 * SECOND);
        let partition = self.isolate(Target::It);
        let what = self.pick(&[
            FaultKind::Crash(Target::It),
            FaultKind::PowerLoss(Target::It),
            FaultKind::PowerLoss(Target::All),
            FaultKind::Pause(Target::It),
            partition.clone(),
            partition,
        ]);
        self.add(when, lasts, what);
    }
}
