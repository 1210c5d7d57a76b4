//! A client watches from a revision that is compacted before the hub sees the watch or the
//! revision.
//!
//! ```text
//!   hub      stalled ................................ gets the watch first, then what was applied
//!   client   put     watch from the next revision     put put     compact     put
//! ```
//! The watch request waits for the hub while its start revision is written and compacted. Each step
//! is common, but the whole sequence occurred once in 100,000 random runs.
//!
//! The requests come from an additional client, so the rest of the plan does not change.

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros};
use crate::plan::{
    Actor, FaultKind, Keys, Op, Put, PutLease, Request, RevisionRef, Stream, Target, Trigger, Watch,
};

/// How many plans in a million have this scenario.
const SHARE_PPM: u32 = 30_000;
/// How long the hubs are stalled.
const STALL_TIME: Micros = 500 * MILLI;

impl PlanBuilder {
    /// Adds the scenario to some plans.
    pub(super) fn late_compaction(&mut self, ops: &mut Vec<Op>) {
        let rng = KeyedRng::new(self.settings.seed, "late-news");
        if !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        let at = (500 + rng.named("at").below(1500)) * MILLI;
        self.add(Trigger::At(at), STALL_TIME, FaultKind::Stall(Target::All, Actor::Hub));
        let client = self.settings.clients as u8;
        self.settings.clients += 1;
        let first = ops.iter().map(|op| op.number).max().unwrap_or(0) + 1;
        let requests = [
            put(),
            Request::Watch(watch_from_next_revision()),
            put(),
            put(),
            Request::Compact { at: RevisionRef::Back(0), physical: false },
            put(),
        ];
        ops.extend((first..).zip(requests).map(|(number, request)| {
            let think = if number == first { at + MILLI } else { MILLI };
            Op { number, client, think, request }
        }));
    }
}

fn put() -> Request {
    Request::Put(Put { key: 0, size: Some(8), lease: PutLease::None, prev: false })
}

fn watch_from_next_revision() -> Watch {
    Watch {
        stream: Stream(0),
        keys: Keys::From(0),
        from: Some(RevisionRef::Ahead(1)),
        id: None,
        without: None,
        prev: false,
        fragment: false,
        progress: false,
    }
}
