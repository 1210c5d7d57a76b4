//! Members that are added, promoted and removed while other things go wrong.
//!
//! ```text
//!   one machine after the other is added        some as learners, promoted later
//!   members are removed, often the leader       new ones take their places, and old ones come back
//!   right behind a change, somebody crashes or is cut off: the old leader, the new one, the member
//!   the former release is still there at first  nothing can change until all are upgraded
//! ```
//! This is drawn last and with a generator of its own, so that it does not change what else a seed
//! draws.
//!
//! Not here: members that lose their data meanwhile (`replacements.rs`).

use quorate_core::random::Random;

use super::{Draw, Profile};
use crate::base::fate::{ALWAYS, Fate};
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::types::{FaultKind, MemberOp, Moment, Target, Trigger, Who};

/// In so many runs of a million the members change.
const CHANGED: u32 = 150_000;
/// The most machines of a run.
const MOST: u64 = 9;

impl Draw {
    /// Adds such changes to some runs.
    pub(super) fn membership(&mut self) {
        let own = Random::new(Fate::new(self.settings.seed, "membership").number());
        let others = std::mem::replace(&mut self.random, own);
        // While a cluster is founded, there are no changes.
        let share = self.density.of(CHANGED) / (ALWAYS / 100);
        if self.chance(share.into())
            && self.settings.old_release_member == 0
            && !self.settings.bootstrap
        {
            self.change_members();
        }
        self.random = others;
    }

    fn change_members(&mut self) {
        if self.profile != Profile::FigureEight {
            self.settings.members = self.pick(&[1, 2, 3, 3, 3, 4, 5, 7]);
        }
        let members = self.settings.members;
        self.settings.spare_machines = self.between(1, (MOST - members).min(4));
        let settings = &mut self.settings;
        settings.undialable_member = settings.undialable_member.min(members);
        // Nobody counts before it has published its name.
        (settings.publish_attributes, settings.catchup_check, settings.expiry_check_ttl) =
            (true, false, 0);
        if self.chance(20) {
            self.upgrade_members();
        }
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
            let whom = if self.chance(30) { Target::Leader } else { machine };
            self.change(at, whom, MemberOp::Remove);
            if self.chance(50) {
                let later = at + self.span(50 * MILLI, 3 * SECOND);
                self.change(later, machine, MemberOp::Return);
            }
        }
        if self.chance(40) {
            let at = self.span(300 * MILLI, self.settings.duration);
            let whom = Target::Member(self.machine());
            self.change(at, whom, MemberOp::Readdress);
        }
        if self.chance(60) {
            self.lose_data();
        }
        if self.chance(40) {
            // A leader that stops chooses its successor, who must count.
            let at = self.span(SECOND, self.settings.duration);
            let lasts = self.span(100 * MILLI, SECOND);
            self.add(Trigger::At(at), lasts, FaultKind::Stop(Target::Leader));
        }
    }

    /// Any machine, whether it is a member or not.
    pub(super) fn machine(&mut self) -> u8 {
        self.between(1, self.settings.machines() as u64) as u8
    }

    /// A learner that is promoted, or removed and added again.
    fn add_learner(&mut self, at: Micros, whom: Target) {
        self.change(at, whom, MemberOp::AddLearner);
        if self.chance(40) {
            let gone = at + self.span(500 * MILLI, 3 * SECOND);
            self.change(gone, whom, MemberOp::Remove);
            let back = gone + self.span(50 * MILLI, 2 * SECOND);
            return self.change(back, whom, MemberOp::AddLearner);
        }
        // Too early at first: it must be in step.
        for _ in 0..3 {
            let later = at + self.span(50 * MILLI, 4 * SECOND);
            self.change(later, whom, MemberOp::Promote);
        }
    }

    /// Some members run the former release at first, and are upgraded one after the other.
    fn upgrade_members(&mut self) {
        let members = self.settings.members;
        self.settings.old_release_count = self.between(1, members);
        // The former release stops at an entry about versions, or about keys of API version 2.
        self.settings.downgrade_interval = 0;
        self.settings.v2_requests = false;
        let mut at = 300 * MILLI;
        for member in members - self.settings.old_release_count + 1..=members {
            at += self.span(50 * MILLI, 500 * MILLI);
            let lasts = self.span(20 * MILLI, 200 * MILLI);
            self.add(Trigger::At(at), lasts, FaultKind::Crash(Target::Member(member as u8)));
        }
    }

    /// A change, and often something that goes wrong right behind it.
    pub(super) fn change(&mut self, at: Micros, whom: Target, op: MemberOp) {
        self.add(Trigger::At(at), MILLI, FaultKind::Members(whom, op));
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
        let (moment, most) = self.pick(&moments);
        let nth = self.between(1, most) as u32;
        let who = self.pick(&[Who::Leader, Who::Leader, Who::Anyone]);
        let when = Trigger::Nth { who, moment, nth, after: at };
        let lasts = self.span(20 * MILLI, 2 * SECOND);
        let cut = self.isolate(Target::It);
        let what = self.pick(&[
            FaultKind::Crash(Target::It),
            FaultKind::PowerLoss(Target::It),
            FaultKind::PowerLoss(Target::All),
            FaultKind::Pause(Target::It),
            cut.clone(),
            cut,
        ]);
        self.add(when, lasts, what);
    }
}
