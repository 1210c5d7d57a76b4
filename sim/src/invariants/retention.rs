//! Automatic compaction keeps the history within the retention, removes older history, and resumes
//! after the faults (KV-30).

use std::collections::{BTreeMap, VecDeque};

use quorate_core::maintenance::{CompactionInput, CompactionStep};
use quorate_core::member::Round;

use crate::base::time::{Micros, SECOND, Span, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::compactor::{self, RETAINED_REVISIONS};
use crate::cluster::member_time::MemberTime;
use crate::cluster::raft_model::Turn;
use crate::cluster::timeline::Phase;
use crate::cluster::{Cluster, Name};

/// The number of revision samples that span somewhat more than twice the retention. The core
/// samples ten times per retention period.
const MAX_SAMPLES: usize = 25;

#[derive(Debug, Default)]
pub(crate) struct HistoryRetention {
    windows: BTreeMap<usize, Window>,
    /// When a dead connection last caused an election after the faults, which delays compaction.
    late_election: Micros,
}

/// The recent revisions of one process.
#[derive(Debug, Default)]
struct Window {
    /// Whether the member leads, and must compact before it waits again.
    is_overdue: bool,
    retention: Micros,
    /// The store's revisions over the retention period, with their times.
    revisions: VecDeque<(MemberTime, i64)>,
    /// Whether the retention is a number of revisions rather than a duration.
    is_revision_mode: bool,
    /// The revisions that the compactor has sampled since its last compaction.
    samples: VecDeque<i64>,
    /// The revision of its last compaction request.
    last: i64,
}

impl Window {
    fn note(&mut self, now: MemberTime, revision: i64) {
        self.revisions.push_back((now, revision));
        while self.revisions.get(1).is_some_and(|(at, _)| now.clock_since(*at) >= self.retention) {
            self.revisions.pop_front();
        }
    }

    /// Whether compacting to this revision keeps all history within the retention.
    fn may_compact(&self, now: MemberTime, revision: i64) -> bool {
        if self.is_revision_mode {
            return self
                .revisions
                .back()
                .is_some_and(|(_, newest)| revision + RETAINED_REVISIONS <= *newest);
        }
        let oldest = self.revisions.front();
        oldest.is_some_and(|(at, had)| now.clock_since(*at) >= self.retention && revision <= *had)
    }

    /// Records a sample. Returns whether some history has been past the retention for so long that
    /// a leader must compact it, regardless of earlier leaders.
    fn must_compact(&mut self, revision: i64) -> bool {
        self.samples.push_back(revision);
        let oldest = if self.samples.len() > MAX_SAMPLES { self.samples.pop_front() } else { None };
        !self.is_revision_mode && oldest.is_some_and(|oldest| oldest > self.last)
    }
}

impl Checker for HistoryRetention {
    fn on_running(&mut self, cluster: &Cluster, member: usize) -> Check {
        let retention = cluster.plan.settings.auto_compaction_retention / TICK * TICK;
        let is_revision_mode = compactor::is_revision_mode(cluster);
        self.windows.insert(member, Window { retention, is_revision_mode, ..Window::default() });
        Ok(())
    }

    fn on_compactor_step(
        &mut self,
        cluster: &Cluster,
        member: usize,
        input: CompactionInput,
        step: &CompactionStep,
    ) -> Check {
        let window = self.windows.get_mut(&member).expect("the member is running");
        let now = cluster.time_of(member);
        match input {
            CompactionInput::Tick(_) => {
                let store = cluster.hosts[member].store();
                window.note(now, store.map_or(0, |store| store.revision()));
            }
            CompactionInput::Seen { revision, leads } => {
                window.note(now, revision);
                window.is_overdue |= window.must_compact(revision) && leads;
            }
            CompactionInput::Answered(true) => window.samples.clear(),
            CompactionInput::Answered(false) => {}
        }
        let what = match *step {
            CompactionStep::Wait(_) if window.is_overdue => {
                format!(
                    "leader {} last compacted to revision {}; expected another compaction within \
                     twice the retention of {}",
                    Name(member),
                    window.last,
                    Span(window.retention)
                )
            }
            CompactionStep::Wait(_) | CompactionStep::Look => return Ok(()),
            CompactionStep::Compact(revision) if window.may_compact(now, revision) => {
                (window.last, window.is_overdue) = (revision, false);
                return Ok(());
            }
            CompactionStep::Compact(revision) => {
                format!(
                    "{} compacts to revision {revision}; expected it to retain the last {}",
                    Name(member),
                    if window.is_revision_mode {
                        format!("{RETAINED_REVISIONS} revisions")
                    } else {
                        Span(window.retention).to_string()
                    }
                )
            }
        };
        Violation::of(Invariant::Retention, what)
    }

    fn on_outputs(&mut self, cluster: &Cluster, _: usize, turn: &Turn, _: &Round) -> Check {
        if turn.was_elected() && matches!(cluster.timeline.phase, Phase::Pending(_)) {
            self.late_election = cluster.now;
        }
        Ok(())
    }

    /// Checks that the history from before the cluster recovered is eventually compacted (KV-30). A
    /// compaction that a fault interrupted gets the time to fail, like any other call.
    fn on_settled(&mut self, cluster: &Cluster) -> Check {
        let by_time = Some(cluster.plan.settings.auto_compaction_retention)
            .filter(|_| !compactor::is_revision_mode(cluster));
        let (period, healthy) = (by_time.unwrap_or(0), cluster.timeline.healthy_since);
        let Some((since, revision)) =
            healthy.zip(cluster.timeline.revision_when_healthy).filter(|_| period > 0)
        else {
            return Ok(());
        };
        let compacted =
            cluster.hosts.iter().filter_map(|it| it.store()).map(|it| it.compact_revision());
        let compacted = compacted.max().unwrap_or(revision);
        let since = since
            .max(self.late_election)
            .max(cluster.timeline.compaction_failed_at.unwrap_or(since));
        if cluster.now < since + 6 * period + SECOND || compacted >= revision {
            return Ok(());
        }
        let what = format!(
            "the compact revision is {compacted}; expected at least {revision}, which is older \
             than the retention of {}",
            Span(period)
        );
        Violation::of(Invariant::Retention, what)
    }
}
