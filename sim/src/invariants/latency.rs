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
use crate::plan::types::Settings;

/// So many calls tell something.
const ENOUGH: usize = 12;
/// Calls that also wait for disks.
const PUTS: &str = "puts";
/// Calls that need no entry, and so no leader that takes any.
pub const LEASES: &str = "lease requests";

/// How prompt members are.
#[derive(Debug, Default)]
pub struct Latency {
    /// The time that calls took, by kind.
    took: BTreeMap<&'static str, Vec<Micros>>,
    /// For each member, the time that its log has spent on new files.
    new_files: BTreeMap<usize, Spent>,
}

/// Time that was spent on something.
#[derive(Clone, Copy, Debug, Default)]
struct Spent {
    before: Micros,
    /// Since when it is being spent, if it is.
    since: Option<Micros>,
}

impl Spent {
    fn until(self, now: Micros) -> Micros {
        self.before + self.since.map_or(0, |since| now - since)
    }
}

impl Latency {
    /// How long the log of each member has been busy with new files until now.
    pub fn new_files(&self, now: Micros) -> BTreeMap<usize, Micros> {
        self.new_files.iter().map(|(member, spent)| (*member, spent.until(now))).collect()
    }

    /// The same since then, for the member with the most.
    pub fn new_files_since(&self, then: &BTreeMap<usize, Micros>, now: Micros) -> Micros {
        let since = |(member, spent): (&usize, &Spent)| {
            spent.until(now) - then.get(member).copied().unwrap_or(0)
        };
        self.new_files.iter().map(since).max().unwrap_or(0)
    }

    /// A call has succeeded. While it was under way, a log was busy with new files for so long.
    pub fn note(&mut self, kind: Option<&'static str>, took: Micros, new_files: Micros) {
        if let Some(kind) = kind {
            let took = if kind == PUTS { took.saturating_sub(new_files) } else { took };
            self.took.entry(kind).or_default().push(took);
        }
    }

    /// The log of a member does something else from now on.
    pub fn note_new_files(&mut self, cluster: &Cluster, member: usize) {
        let is_busy = cluster.hosts[member].process.as_ref().is_some_and(is_busy_with_new_file);
        let spent = self.new_files.entry(member).or_default();
        *spent = Spent { before: spent.until(cluster.now), since: is_busy.then_some(cluster.now) };
    }

    /// Whether calls took no longer than they had to.
    pub fn check_promptness(&mut self, cluster: &Cluster) -> Check {
        let settings = &cluster.plan.settings;
        for (kind, took) in self.took.iter_mut().filter(|(_, took)| took.len() >= ENOUGH) {
            let most = usual_time(settings, *kind == PUTS);
            let half = took.len() / 2;
            let (_, median, _) = took.select_nth_unstable(half);
            if *median > most {
                let what = format!(
                    "the median latency of {kind} without faults is {}; expected at most {}",
                    Span(*median),
                    Span(most)
                );
                return Violation::of(Invariant::Latency, what);
            }
        }
        Ok(())
    }
}

/// The kind of a call that needs no more than a round of messages and syncs.
pub fn kind(request: &Request) -> Option<&'static str> {
    match request {
        Request::Put(_) => Some(PUTS),
        Request::Range(range) if range.range_end.is_empty() => Some("reads"),
        Request::TimeToLive(_) => Some(LEASES),
        _ => None,
    }
}

/// What a call takes while nothing is in its way.
pub fn usual_time(settings: &Settings, awaits_disks: bool) -> Micros {
    let step = settings.scheduling_delay.max(settings.range_step_delay);
    let message = settings.latency + settings.jitter / 2 + 2 * step;
    // These are the shortest, and many take twice as long.
    let write = 2 * (settings.disk_write_latency + settings.fsync_latency);
    // To a member and its leader, to a quorum and back, once more if another round is under way, and home.
    8 * message + if awaits_disks { 2 * write } else { 0 } + MILLI
}

/// Whether a log makes a new file, or waits for the one that is made ahead. The writes into it are like others.
fn is_busy_with_new_file(process: &Process) -> bool {
    let Stage::Running(running) = &process.stage else { return false };
    match process.ops.front() {
        None => !running.writes.is_empty() && running.wal.must_wait(&running.writes),
        Some(FileOp::Create { .. } | FileOp::Rename { .. } | FileOp::SyncDir) => {
            running.unsynced.is_some()
        }
        Some(FileOp::Write { .. } | FileOp::Sync { .. } | FileOp::Remove { .. }) => false,
    }
}
