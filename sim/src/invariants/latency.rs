//! The latency of calls while there are no faults, for `availability.rs`.
//!
//! A forgotten call is picked up by some timer, so it succeeds late. One slow call proves nothing,
//! so the median of each kind is checked. Time spent creating WAL segments is subtracted.

use std::collections::BTreeMap;

use quorate_core::router::Request;
use quorate_core::wal::FileOp;

use crate::base::time::{MILLI, Micros, Span};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::Cluster;
use crate::cluster::checker::Check;
use crate::cluster::host::{Process, Stage};
use crate::plan::Plan;

/// The minimum number of calls for a meaningful median.
const MIN_SAMPLES: usize = 12;
/// Calls that also wait for disks.
const PUTS: &str = "puts";
/// Calls that need no log entry, and so can be served while the leader accepts no proposals.
pub(crate) const LEASES: &str = "lease requests";

/// The observed latencies.
#[derive(Debug, Default)]
pub(crate) struct Latency {
    /// The time that calls took, by kind.
    samples: BTreeMap<&'static str, Vec<Micros>>,
    /// The time that each member's WAL has spent creating segments.
    segment_time: BTreeMap<usize, Stopwatch>,
}

/// Accumulates the time spent on an activity.
#[derive(Clone, Copy, Debug, Default)]
struct Stopwatch {
    before: Micros,
    /// The start of the current interval, if it is running.
    since: Option<Micros>,
}

impl Stopwatch {
    fn until(self, now: Micros) -> Micros {
        self.before + self.since.map_or(0, |since| now - since)
    }
}

impl Latency {
    /// Returns the time that each member's WAL has spent creating segments so far.
    pub(crate) fn segment_times(&self, now: Micros) -> BTreeMap<usize, Micros> {
        self.segment_time.iter().map(|(member, spent)| (*member, spent.until(now))).collect()
    }

    /// Returns the longest time that any member has spent creating segments since `then` was
    /// sampled.
    pub(crate) fn max_segment_time_since(
        &self,
        then: &BTreeMap<usize, Micros>,
        now: Micros,
    ) -> Micros {
        let since = |(member, spent): (&usize, &Stopwatch)| {
            spent.until(now) - then.get(member).copied().unwrap_or(0)
        };
        self.segment_time.iter().map(since).max().unwrap_or(0)
    }

    /// Records the latency of a successful call. For a put, the time spent creating segments is
    /// subtracted.
    pub(crate) fn record(
        &mut self,
        kind: Option<&'static str>,
        took: Micros,
        segment_time: Micros,
    ) {
        if let Some(kind) = kind {
            let took = if kind == PUTS { took.saturating_sub(segment_time) } else { took };
            self.samples.entry(kind).or_default().push(took);
        }
    }

    /// Starts or stops a member's stopwatch when its WAL changes activity.
    pub(crate) fn update_segment_time(&mut self, cluster: &Cluster, member: usize) {
        let is_busy = cluster.hosts[member].process.as_ref().is_some_and(is_creating_segment);
        let spent = self.segment_time.entry(member).or_default();
        *spent =
            Stopwatch { before: spent.until(cluster.now), since: is_busy.then_some(cluster.now) };
    }

    /// Checks the median latency of each kind of call.
    pub(crate) fn check_medians(&mut self, cluster: &Cluster) -> Check {
        for (kind, took) in self.samples.iter_mut().filter(|(_, took)| took.len() >= MIN_SAMPLES) {
            let max = expected_latency(&cluster.plan, *kind == PUTS);
            let half = took.len() / 2;
            let (_, median, _) = took.select_nth_unstable(half);
            if *median > max {
                let what = format!(
                    "the median latency of {kind} without faults is {}; expected at most {}",
                    Span(*median),
                    Span(max)
                );
                return Violation::of(Invariant::Latency, what);
            }
        }
        Ok(())
    }
}

/// Returns the category of a call, if it needs at most one round of messages and fsyncs.
pub(crate) fn kind(request: &Request) -> Option<&'static str> {
    match request {
        Request::Put(_) => Some(PUTS),
        Request::Range(range) if range.range_end.is_empty() => Some("reads"),
        Request::TimeToLive(_) => Some(LEASES),
        _ => None,
    }
}

/// Returns the latency bound for a call that nothing delays.
pub(crate) fn expected_latency(plan: &Plan, awaits_disks: bool) -> Micros {
    let settings = &plan.settings;
    let step = settings.scheduling_delay.max(settings.range_step_delay);
    let message = plan.max_latency() + settings.jitter / 2 + 2 * step;
    // The settings are minimums, and an operation can take twice as long.
    let write = 2 * (settings.disk_write_latency + settings.fsync_latency);
    // Two hops to the leader, a round trip to a quorum, another if a round is in progress, and two
    // hops back.
    8 * message + if awaits_disks { 2 * write } else { 0 } + MILLI
}

/// Whether the WAL is creating a segment or waiting for a preallocated one. Writes to that segment
/// are not included.
fn is_creating_segment(process: &Process) -> bool {
    let Stage::Running(running) = &process.stage else { return false };
    match process.ops.front() {
        None => !running.writes.is_empty() && running.wal.must_wait(&running.writes),
        Some(FileOp::Create { .. } | FileOp::Rename { .. } | FileOp::SyncDir) => {
            running.unsynced.is_some()
        }
        Some(FileOp::Write { .. } | FileOp::Sync { .. } | FileOp::Remove { .. }) => false,
    }
}
