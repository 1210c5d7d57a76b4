//! A member is killed just before a snapshot's backend is durable, and loses power once it has
//! restarted. The snapshot's file must outlast both.
//!
//! The store is tiny, so that the last steps of its replacement are easy to hit.

use super::Density;
use super::mechanisms::SERVER;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{
    FaultKind, Moment, Op, Plan, Put, PutLease, Request, Settings, Target, Trigger, Who,
};

/// The share of plans at the default fault density, per million.
const SHARE_PPM: u32 = 10_000;

impl Plan {
    pub(super) fn with_interrupted_install(self, density: Density) -> Self {
        let rng = KeyedRng::new(self.settings.seed, "interrupted install");
        if density != Density::Usual || !rng.happens(SHARE_PPM) {
            return self;
        }
        let settings = Settings {
            seed: self.settings.seed,
            duration: 4 * SECOND,
            heartbeat_interval: 40 * MILLI,
            election_timeout: 200 * MILLI,
            wal_segment_bytes: 4096,
            compaction_batch: 1,
            trailing_entries: 1,
            backend_batch_interval: 100 * MILLI,
            backend_sync_interval: 100 * MILLI,
            ..SERVER
        };
        let put =
            || Request::Put(Put { key: 1, size: Some(0), lease: PutLease::None, prev: false });
        let ops =
            (1..=3).map(|number| Op { number, client: 0, think: 400 * MILLI, request: put() });
        let mut plan = Self { settings, ops: ops.collect(), ..Self::default() };
        let when = |moment, nth| Trigger::Nth { who: Who::Member(3), moment, nth, after: SECOND };
        let step = 4 + rng.named("step").below(2) as u32;
        plan.add_fault(Trigger::At(0), 2 * SECOND, FaultKind::Crash(Target::Member(3)));
        plan.add_fault(when(Moment::Replaces, step), 100 * MILLI, FaultKind::Crash(Target::It));
        plan.add_fault(when(Moment::Opens, 2), 100 * MILLI, FaultKind::PowerLoss(Target::It));
        plan
    }
}
