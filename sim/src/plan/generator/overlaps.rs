//! Makes long-running activities overlap on one member (`base/overlaps.rs`).
//!
//! ```text
//!   throughout   large entries in slow steps, compactions, backups, slow readers and watchers
//!   one member   |------ partitioned ------|-- snapshot --|-- its backend is replaced --|
//!   one actor         |----------- stalled in the middle of its work ------|
//! ```

use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::{
    Actor, Delete, FaultKind, Keys, Limit, Moment, Op, Plan, Put, PutLease, Request, RevisionRef,
    Settings, Stream, Target, Trigger, Txn, TxnOp, Watch, Who,
};

/// The share of the suitable plans with tiny caches, in millionths.
const SHARE: u32 = 450_000;
/// The share of other suitable plans in which the membership changes.
const MEMBERSHIP_SHARE: u32 = 300_000;
/// The keys of large entries. No other client writes them.
const FIRST_KEY: u8 = 70;
const KEYS: u8 = 20;

impl Plan {
    pub(super) fn with_overlaps(mut self) -> Self {
        let settings = &self.settings;
        let rng = KeyedRng::new(settings.seed, "overlaps");
        let has_tiny_caches = settings.value_cache_bytes == Limit::Random;
        // Permissions or a quota would reject the large entries, and the catch-up check is
        // calibrated for small ones.
        let is_suitable = settings.background_requests
            && !settings.require_success
            && (has_tiny_caches || settings.spare_machines > 0)
            && settings.members >= 3
            && settings.clients <= 16
            && !(settings.auth || settings.has_alarms() || settings.catchup_check);
        let share = if has_tiny_caches { SHARE } else { MEMBERSHIP_SHARE };
        if !is_suitable || !rng.happens(share) {
            return self;
        }
        prolong_activities(&mut self.settings, rng);
        add_client(&mut self, rng.named("writer"), 250, write);
        add_client(&mut self, rng.named("watcher"), 400, watch);
        let mut at = millis(rng, "first", 700, 1200);
        while at + 2 * SECOND < self.settings.duration {
            at = force_snapshot(&mut self, at, rng.of(at)) + millis(rng.of(at), "gap", 600, 1200);
        }
        self
    }
}

fn prolong_activities(settings: &mut Settings, rng: KeyedRng) {
    let pick = |name, all: &[u64]| all[rng.named(name).below(all.len() as u64) as usize];
    settings.use_tiny_caches();
    settings.slow_read_every = pick("readers", &[2, 4]);
    settings.response_pin_timeout = pick("pin", &[50, 300, 60_000]) * MILLI;
    settings.load_threads = pick("threads", &[1, 3, 64, 64]);
    settings.read_error_every = pick("errors", &[0, 0, 300, 1000]);
    settings.apply_step_delay = pick("steps", &[1, 4, 10]) * MILLI;
    settings.backups = rng.named("backups").below(2) == 0;
    (settings.compaction_batch, settings.trailing_entries) = (4, 2);
    settings.backend_sync_interval = 100 * MILLI;
    // With the smallest steps, the additional data would outlast the run.
    settings.range_step_keys = settings.range_step_keys.max(pick("range", &[5, 50]));
    settings.compaction_batch_limit = settings.compaction_batch_limit.max(10);
    settings.snapshot_chunk_bytes = pick("chunk", &[1000, 4000]);
}

/// Partitions a member until it needs a snapshot. Returns when the partition ends.
pub(super) fn force_snapshot(plan: &mut Plan, at: Micros, rng: KeyedRng) -> Micros {
    let Settings { members, .. } = plan.settings;
    let may_lose_backend = plan.settings.spare_machines == 0 && !plan.settings.bootstrap;
    let number = 1 + rng.named("member").below(members) as u8;
    let (member, away) = (Target::Member(number), millis(rng, "away", 600, 1200));
    let on = |moment, after| Trigger::Nth { who: Who::Member(number), moment, nth: 1, after };
    let stall = |actor| FaultKind::Stall(member, actor);
    let longer = away + millis(rng, "stall", 400, 1200);
    let mut start = Trigger::At(at);
    match rng.named("actor").below(6) {
        0 | 1 => {
            start = on(Moment::Suspends, at);
            plan.add_fault(start, longer, stall(Actor::Applier));
        }
        2 => plan.add_fault(
            on(Moment::Loads, at + away / 2),
            longer - away / 2,
            stall(Actor::Router),
        ),
        3 => plan.add_fault(on(Moment::CatchesUp, at), longer, stall(Actor::Hub)),
        _ => {}
    }
    plan.add_fault(start, away, super::PlanBuilder::full_partition(member));
    if rng.named("slow install").below(3) > 0 {
        plan.add_fault(
            on(Moment::Installs, at),
            millis(rng, "install", 500, 1500),
            stall(Actor::Storage),
        );
        if may_lose_backend {
            // That member may request a snapshot from the one that is still installing.
            let other = Target::Member(number % members as u8 + 1);
            plan.add_fault(on(Moment::Installs, at), 20 * MILLI, FaultKind::LoseBackend(other));
        }
    }
    at + away
}

/// Adds a client that pauses for up to `max_pause` milliseconds between requests.
pub(super) fn add_client(
    plan: &mut Plan,
    rng: KeyedRng,
    max_pause: u64,
    request: fn(KeyedRng, u32) -> Request,
) {
    let client = plan.settings.clients as u8;
    plan.settings.clients += 1;
    let first = plan.ops.iter().map(|op| op.number).max().unwrap_or(0) + 1;
    let mut left = plan.settings.duration;
    for index in 0.. {
        let rng = rng.of(u64::from(index));
        let think = millis(rng, "think", 1, max_pause);
        let Some(rest) = left.checked_sub(think) else { break };
        left = rest;
        plan.ops.push(Op { number: first + index, client, think, request: request(rng, index) });
    }
}

pub(super) fn write(rng: KeyedRng, _: u32) -> Request {
    let first = FIRST_KEY + rng.named("first").below(u64::from(KEYS - 2)) as u8;
    let end = (first + 2 + rng.named("keys").below(12) as u8).min(FIRST_KEY + KEYS);
    let prev = rng.named("prev").below(2) == 0;
    let put = |key| {
        // A value of more than 1 KiB costs more of a step's budget.
        let rng = rng.of(u64::from(key));
        let size = if rng.named("large").below(50) == 0 { 1100 } else { 8 << rng.below(4) };
        TxnOp::Put(Put { key, size: Some(size), lease: PutLease::None, prev })
    };
    match rng.named("request").below(8) {
        0 => Request::Delete(Delete { keys: Keys::Span(first, end), prev }),
        1 | 2 => Request::Compact { at: RevisionRef::Back(rng.below(4) as u32), physical: false },
        _ => Request::Txn(Txn { success: (first..end).map(put).collect(), ..Txn::default() }),
    }
}

/// Watches from the compact revision, and closes the stream after every second watch.
pub(super) fn watch(rng: KeyedRng, index: u32) -> Request {
    if index % 3 == 2 {
        return Request::Close(Stream(0));
    }
    Request::Watch(Watch {
        stream: Stream(0),
        keys: Keys::Span(FIRST_KEY, FIRST_KEY + KEYS),
        from: Some(RevisionRef::Mark(0)),
        id: None,
        without: None,
        prev: rng.named("prev").below(4) > 0,
        fragment: false,
        progress: false,
    })
}

pub(super) fn millis(rng: KeyedRng, name: &str, min: u64, max: u64) -> Micros {
    (min + rng.named(name).below(max - min + 1)) * MILLI
}
