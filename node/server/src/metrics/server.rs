//! Metrics of consensus, apply and health checks.

use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use quorate_common::metric_group;
use quorate_common::metrics::exposition::{Labels, MetricType, Page, label};
use quorate_common::metrics::values::{By, Counter, Gauge, Label, Metric};
use quorate_core::api::Refusal;
use quorate_core::request::RequestOutcome;
use quorate_core::store::Operation;

use super::histogram::{Histogram, Memory};

/// The latency above which a ReadIndex request is slow. etcd retries it after this time.
const SLOW_READ: Duration = Duration::from_millis(500);

metric_group! {
    /// Consensus, apply and health check metrics.
    pub struct Server {
        /// Proposals that failed without an apply result.
        failed_proposals: Counter = "etcd_server_proposals_failed_total",
        /// Failed read index requests.
        failed_reads: Counter = "etcd_server_read_indexes_failed_total",
        /// Read index requests that took more than 500 ms.
        slow_reads: Counter = "etcd_server_slow_read_indexes_total",
        /// Heartbeats that this member sent too late as the leader.
        late_heartbeats: Counter = "etcd_server_heartbeat_send_failures_total",
        /// Latency of applying a Raft entry.
        applies: By<Op, By<Outcome, Histogram<Memory>>> =
            "etcd_server_apply_duration_seconds",
        /// Latency of reading a range from the keyspace.
        ranges: By<bool, Histogram<Memory>> = "etcd_server_range_duration_seconds",
        /// 1 while a received snapshot is being installed.
        installing: Gauge = "etcd_server_snapshot_apply_in_progress_total",
        /// Learners that this member promoted as the leader.
        promotions: Counter = "etcd_server_learner_promote_successes",
        /// Learner promotions that this member rejected as the leader, by reason.
        refused_promotions: By<NotPromoted, Counter> = "etcd_server_learner_promote_failures",
        /// Successful /health checks.
        healthy: Counter = "etcd_server_health_success",
        /// Failed /health checks.
        unhealthy: Counter = "etcd_server_health_failures",
        /// Latest result of each /livez and /readyz check: 1 for success, 0 for failure.
        checks: By<HealthCheck, LastResult> = "etcd_server_healthcheck",
        /// Checks of /livez and /readyz, by result.
        checked: By<HealthCheck, By<CheckStatus, Counter>> = "etcd_server_healthchecks_total",
    }
}

/// The label for whether an entry was applied successfully. It also adds the API `version` label.
#[derive(Clone, Copy, Debug)]
pub struct Outcome(pub bool);

/// The kind of a request to consensus.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestKind {
    /// A command to append to the Raft log.
    Proposal,
    /// A ReadIndex request.
    Read,
    /// A request for which etcd has no metric.
    Other,
}

/// Why a learner was not promoted.
#[derive(Clone, Copy, Debug)]
pub struct NotPromoted(Refusal);

/// Every possible reason (CL-9).
const NOT_PROMOTED: [Refusal; 4] = [
    Refusal::MemberNotFound,
    Refusal::NotLearner,
    Refusal::LearnerNotReady,
    Refusal::NotEnoughStarted,
];

/// The labels of a health check.
#[derive(Clone, Copy, Debug)]
pub struct HealthCheck {
    pub check: Check,
    /// Whether the endpoint was `/readyz` rather than `/livez`.
    pub is_readyz: bool,
}

/// The result of a check.
#[derive(Clone, Copy, Debug)]
pub struct CheckStatus(bool);

/// The latest result of a check: 0 for none yet, 1 for failure, 2 for success.
#[derive(Debug, Default)]
pub struct LastResult(AtomicU8);

/// Tracks a request that is waiting for consensus. As in etcd, an abandoned proposal has failed.
pub struct InFlight<'a> {
    server: &'a Server,
    kind: RequestKind,
    /// True until the request succeeds.
    has_failed: bool,
}

impl InFlight<'_> {
    /// Records the request's result and latency.
    pub fn finish(mut self, result: &RequestOutcome, time: Duration) {
        self.has_failed = matches!(result, RequestOutcome::Failed(_));
        if self.kind == RequestKind::Read && self.has_failed {
            self.server.failed_reads.add(1);
        }
        if self.kind == RequestKind::Read && time > SLOW_READ {
            self.server.slow_reads.add(1);
        }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        if self.kind == RequestKind::Proposal && self.has_failed {
            self.server.failed_proposals.add(1);
        }
    }
}

impl Server {
    /// Starts tracking a request to consensus.
    pub fn begin_request(&self, kind: RequestKind) -> InFlight<'_> {
        InFlight { server: self, kind, has_failed: true }
    }

    /// Counts the result of a learner promotion, on the leader.
    pub fn count_promotion(&self, done: Result<(), Refusal>) {
        match done {
            Ok(()) => self.promotions.add(1),
            Err(reason) => self.refused_promotions.of(NotPromoted(reason)).add(1),
        }
    }

    /// Counts the result of a health check.
    pub fn count_check(&self, check: HealthCheck, is_ok: bool) {
        self.checks.of(check).0.store(1 + u8::from(is_ok), Ordering::Relaxed);
        self.checked.of(check).of(CheckStatus(is_ok)).add(1);
    }
}

/// The `op` label.
#[derive(Clone, Copy, Debug)]
pub struct Op(pub Operation);

impl Label for Op {
    const COUNT: usize = Operation::ALL.len();

    fn place(self) -> usize {
        self.0 as usize
    }

    fn labels(index: usize) -> Labels {
        vec![label("op", format_args!("{:?}", Operation::ALL[index]))]
    }
}

impl Label for Outcome {
    const COUNT: usize = 2;

    fn place(self) -> usize {
        self.0.place()
    }

    fn labels(index: usize) -> Labels {
        [bool::labels(index), vec![label("version", "v3")]].concat()
    }
}

impl Label for NotPromoted {
    const COUNT: usize = NOT_PROMOTED.len();

    fn place(self) -> usize {
        let index = NOT_PROMOTED.iter().position(|reason| *reason == self.0);
        index.unwrap_or_else(|| unreachable!("{:?} is not a promotion error", self.0))
    }

    fn labels(index: usize) -> Labels {
        vec![label("Reason", NOT_PROMOTED[index].status().1)]
    }
}

impl Label for HealthCheck {
    const COUNT: usize = 2 * READY.len();

    fn place(self) -> usize {
        2 * self.check as usize + usize::from(self.is_readyz)
    }

    fn labels(index: usize) -> Labels {
        let page = if index % 2 == 1 { "readyz" } else { "livez" };
        vec![label("name", READY[index / 2].name()), label("type", page)]
    }
}

impl Label for CheckStatus {
    const COUNT: usize = 2;

    fn place(self) -> usize {
        usize::from(self.0)
    }

    fn labels(index: usize) -> Labels {
        vec![label("status", if index == 1 { "success" } else { "error" })]
    }
}

impl Metric for LastResult {
    const KIND: MetricType = MetricType::GAUGE;

    fn is_untouched(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }

    fn show(&self, labels: Labels, page: &mut Page) {
        page.sample(labels, self.0.load(Ordering::Relaxed).saturating_sub(1));
    }
}

/// A check of the member's health.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Check {
    /// No CORRUPT alarm is active.
    DataCorruption,
    /// A local read succeeds.
    SerializableRead,
    /// A quorum confirms a read.
    LinearizableRead,
    /// The member is a voter.
    NonLearner,
}

impl Check {
    /// Returns the name used in paths, queries and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::DataCorruption => "data_corruption",
            Self::SerializableRead => "serializable_read",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
        }
    }
}

/// The checks of `/readyz`: all of them, in declaration order.
pub const READY: [Check; 4] =
    [Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner];
