//! Data directories that are lost or replaced by a stale copy, and clusters that bootstrap while
//! clients already send requests.
//!
//! ```text
//!   all lose power --> one member has also lost its data directory
//!                      it restarts together with lagging members; the leader returns later
//! ```

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::{FaultKind, Files, Plan, Target, Trigger};

/// How many runs in a million have such faults.
const SHARE_PPM: u32 = 60_000;

impl PlanBuilder {
    /// Adds a lost or stale data directory to a few runs.
    pub(super) fn directories(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "directories");
        if self.settings.members == 1 || !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        self.settings.bootstrap = rng.named("founding").below(2) == 1;
        let (from, until) = (3 * SECOND / 2, self.settings.duration);
        let at = from + rng.named("at").below(until.saturating_sub(from).max(1)) / MILLI * MILLI;
        let member = rng.named("member").below(self.settings.members) as u8;
        if rng.named("copy").happens(400_000) {
            let lasts = (100 + rng.named("lasts").below(3000)) * MILLI;
            let target = Target::Member(member + 1);
            self.add(Trigger::At(at), lasts, FaultKind::OldCopy(target));
            if rng.named("again").happens(500_000) {
                self.start_alone(at + lasts, target);
            }
            return;
        }
        if rng.named("log").happens(200_000) {
            let rot = FaultKind::Corrupt(Target::Member(member + 1), Files::WholeWal);
            return self.add(Trigger::At(at), 300 * MILLI, rot);
        }
        if rng.named("power").happens(500_000) {
            let away = (member + 1) % self.settings.members as u8;
            self.add(Trigger::At(at), 200 * MILLI, FaultKind::PowerLoss(Target::All));
            let back = Trigger::At(at + 201 * MILLI);
            self.add(back, 2 * SECOND, FaultKind::Crash(Target::Member(away + 1)));
        }
        self.add(Trigger::At(at + MILLI), 300 * MILLI, FaultKind::Wipe(Target::Member(member + 1)));
    }

    /// Starts the member several times with the stale copy before it can reach a peer.
    fn start_alone(&mut self, at: Micros, target: Target) {
        let partition = Self::full_partition(target);
        self.add(Trigger::At(at - MILLI), 600 * MILLI, partition);
        self.add(Trigger::At(at + 200 * MILLI), 100 * MILLI, FaultKind::Crash(target));
    }
}

impl Plan {
    /// Takes a copy earlier if the run would end before it is restored.
    pub(super) fn with_timely_copies(mut self) -> Self {
        let duration = self.settings.duration;
        for fault in self.faults.iter_mut().filter(|it| matches!(it.what, FaultKind::OldCopy(_))) {
            let is_late = matches!(fault.when, Trigger::At(at) if at + fault.lasts >= duration);
            let lasts = fault.lasts.min(2 * SECOND);
            let at = duration.saturating_sub(lasts + 100 * MILLI);
            // Any earlier, the cluster may still be bootstrapping.
            if is_late && at >= 3 * SECOND {
                (fault.when, fault.lasts) = (Trigger::At(at), lasts);
            }
        }
        self
    }
}
