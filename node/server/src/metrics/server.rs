//! Metrics of consensus and health checks.

use std::time::Duration;

use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec};
use quorate_common::metric_group;
use quorate_core::api::RequestError;
use quorate_core::request::RequestOutcome;

/// The latency above which a ReadIndex request is slow. etcd retries it after this time.
const SLOW_READ: Duration = Duration::from_millis(500);

metric_group! {
    /// Consensus and health check metrics.
    pub struct Server {
        /// Proposals that failed without an apply result.
        failed_proposals: IntCounter = "etcd_server_proposals_failed_total",
        /// Failed read index requests.
        failed_reads: IntCounter = "etcd_server_read_indexes_failed_total",
        /// Read index requests that took more than 500 ms.
        slow_reads: IntCounter = "etcd_server_slow_read_indexes_total",
        /// Heartbeats that this member sent too late as the leader.
        late_heartbeats: IntCounter = "etcd_server_heartbeat_send_failures_total",
        /// 1 while a received snapshot is being installed.
        installing: IntGauge = "etcd_server_snapshot_apply_in_progress_total",
        /// Learners that this member promoted as the leader.
        promotions: IntCounter = "etcd_server_learner_promote_successes",
        /// Learner promotions that this member rejected as the leader, by reason.
        refused_promotions: IntCounterVec = "etcd_server_learner_promote_failures" by ["Reason"],
        /// Successful /health checks.
        healthy: IntCounter = "etcd_server_health_success",
        /// Failed /health checks.
        unhealthy: IntCounter = "etcd_server_health_failures",
        /// Latest result of each /livez and /readyz check: 1 for success, 0 for failure.
        checks: IntGaugeVec = "etcd_server_healthcheck" by ["name", "type"],
        /// Checks of /livez and /readyz, by result.
        checked: IntCounterVec = "etcd_server_healthchecks_total" by ["name", "type", "status"],
    }
}

/// The kind of a request to consensus.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestKind {
    /// A command to append to the Raft log.
    Proposal,
    /// A ReadIndex request.
    Read,
    /// A request for which etcd has no metric.
    Other,
}

/// The labels of a health check.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HealthCheck {
    pub check: Check,
    /// Whether the endpoint was `/readyz` rather than `/livez`.
    pub is_readyz: bool,
}

/// Tracks a request that is waiting for consensus. As in etcd, an abandoned proposal has failed.
pub(crate) struct InFlight<'a> {
    server: &'a Server,
    kind: RequestKind,
    /// True until the request succeeds.
    has_failed: bool,
}

impl InFlight<'_> {
    /// Records the request's result and latency.
    pub(crate) fn finish(mut self, result: &RequestOutcome, time: Duration) {
        self.has_failed = matches!(result, RequestOutcome::Failed(_));
        if self.kind == RequestKind::Read && self.has_failed {
            self.server.failed_reads.inc();
        }
        if self.kind == RequestKind::Read && time > SLOW_READ {
            self.server.slow_reads.inc();
        }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        if self.kind == RequestKind::Proposal && self.has_failed {
            self.server.failed_proposals.inc();
        }
    }
}

impl Server {
    /// Starts tracking a request to consensus.
    pub(crate) fn begin_request(&self, kind: RequestKind) -> InFlight<'_> {
        InFlight { server: self, kind, has_failed: true }
    }

    /// Counts the result of a learner promotion, on the leader.
    pub(crate) fn count_promotion(&self, done: Result<(), RequestError>) {
        match done {
            Ok(()) => self.promotions.inc(),
            Err(reason) => self.refused_promotions.with_label_values(&[reason.status().1]).inc(),
        }
    }

    /// Counts the result of a health check.
    pub(crate) fn count_check(&self, check: HealthCheck, is_ok: bool) {
        let (name, endpoint) =
            (check.check.name(), if check.is_readyz { "readyz" } else { "livez" });
        self.checks.with_label_values(&[name, endpoint]).set(is_ok.into());
        let status = if is_ok { "success" } else { "error" };
        self.checked.with_label_values(&[name, endpoint, status]).inc();
    }
}

/// A check of the member's health.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Check {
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
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::DataCorruption => "data_corruption",
            Self::SerializableRead => "serializable_read",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
        }
    }
}

/// The checks of `/readyz`: all of them, in declaration order.
pub(crate) const READY: [Check; 4] =
    [Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner];
