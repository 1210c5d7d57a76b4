//! Members that lose their backend, but not their WAL.

use super::PlanBuilder;
use crate::base::keyed_rng::{ALWAYS, KeyedRng};
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::{FaultKind, Moment, Target, Trigger, Who};

/// How many runs in a million have such faults.
const SHARE_PPM: u32 = 60_000;
/// How many of those per million have a slow snapshot instead.
const SLOW_SNAPSHOT_PPM: u32 = 200_000;
/// The maximum number of backend loss episodes in a run.
const MAX_LOSSES: u64 = 3;

impl PlanBuilder {
    /// Adds backend losses to a few runs. The previous release is excluded, because it cannot start
    /// without a backend.
    pub(super) fn lost_backends(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "lost stores");
        let settings = &self.settings;
        if settings.members == 1 || !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        let (members, from) = (settings.members, SECOND / 2);
        let until = settings.duration.saturating_sub(from).max(1);
        if rng.named("slow").happens(SLOW_SNAPSHOT_PPM) {
            return self.slow_snapshot(rng);
        }
        for nth in 0..=rng.named("how many").below(MAX_LOSSES) {
            let rng = rng.of(nth);
            let at = from + rng.named("at").below(until) / MILLI * MILLI;
            let lasts = (50 + rng.named("lasts").below(2000)) * MILLI;
            let target = match rng.named("leader").happens(300_000) {
                true => Target::Leader,
                false => Target::Member(rng.named("member").below(members) as u8 + 1),
            };
            self.add(Trigger::At(at), lasts, FaultKind::LoseBackend(target));
            // These two would each try the other first.
            if members > 3 && rng.named("both").happens(300_000) {
                for target in [1, 2] {
                    self.add(
                        Trigger::At(at),
                        lasts,
                        FaultKind::LoseBackend(Target::Member(target)),
                    );
                }
            }
            if rng.named("helper").happens(500_000) {
                self.crash_during_fetch(at, rng.named("first"));
                self.crash_during_fetch(at, rng.named("second"));
            }
        }
    }

    /// Restarts a member without its backend after the leader has truncated its log, over links so
    /// slow that a snapshot takes many election timeouts.
    fn slow_snapshot(&mut self, rng: KeyedRng) {
        let settings = &mut self.settings;
        (settings.compaction_batch, settings.trailing_entries, settings.snapshot_chunk_bytes) =
            (2, 0, 1);
        let (election, duration) = (settings.election_timeout, settings.duration);
        let target = Target::Member(rng.named("member").below(settings.members) as u8 + 1);
        let at = duration / 4 / MILLI * MILLI;
        self.add(Trigger::At(at), SECOND, FaultKind::LoseBackend(target));
        let slow = FaultKind::Delay(target, ALWAYS, election / 3 / MILLI * MILLI);
        self.add(Trigger::At(at), duration - at, slow);
    }

    /// Crashes a random member, possibly the source, while a keyspace is being fetched.
    fn crash_during_fetch(&mut self, after: Micros, rng: KeyedRng) {
        let nth = 1 + rng.named("part").below(4) as u32;
        let when = Trigger::Nth { who: Who::Anyone, moment: Moment::StoresChunk, nth, after };
        let target = rng.named("which").below(self.settings.members) as u8 + 1;
        let lasts = (10 + rng.named("away").below(500)) * MILLI;
        self.add(when, lasts, FaultKind::Crash(Target::Member(target)));
        self.settings.snapshot_chunk_bytes = self.settings.snapshot_chunk_bytes.min(300);
    }
}
