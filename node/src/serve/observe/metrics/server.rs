//! Metrics of consensus, of applying what it agreed on, and of health.

use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use quorate_core::api::Refusal;
use quorate_core::raft::RoleKind;
use quorate_core::request::Answer;
use quorate_core::store::Operation;
use quorate_core::wal::Identity;

use super::histogram::{Histogram, Memory};
use super::page::Page;
use super::values::{By, Counter, Gauge, Label, Metric, metrics};
use crate::http::{Check, READY};
use crate::serve::Member;
use crate::serve::config::Feature;
use crate::serve::version;

/// Confirmations that take longer are slow: etcd asks for them again then.
const SLOW_READ: Duration = Duration::from_millis(500);

/// What etcd has behind switches: the name, its stage there, and whether it is done here.
const FEATURES: [(&str, &str, bool); 5] = [
    ("AllAlpha", "ALPHA", false),
    ("AllBeta", "BETA", false),
    ("LeaseCheckpoint", "ALPHA", true),
    ("LeaseCheckpointPersist", "ALPHA", true),
    ("SetMemberLocalAddr", "ALPHA", false),
];

metrics! {
    /// What a member did as part of its cluster.
    pub struct Server {
        /// Proposals that ended without an answer of the store.
        failed_proposals: Counter = "etcd_server_proposals_failed_total",
        /// Reads that could not be confirmed.
        failed_reads: Counter = "etcd_server_read_indexes_failed_total",
        /// Reads whose confirmation took more than 500 ms.
        slow_reads: Counter = "etcd_server_slow_read_indexes_total",
        /// Heartbeats that this member sent too late as the leader.
        late_heartbeats: Counter = "etcd_server_heartbeat_send_failures_total",
        /// Time of applying an entry of the log.
        applies: By<Operation, By<Outcome, Histogram<Memory>>> =
            "etcd_server_apply_duration_seconds",
        /// Time of reading a range from the store.
        ranges: By<bool, Histogram<Memory>> = "etcd_server_range_duration_seconds",
        /// 1 while a received snapshot takes the place of the store.
        installing: Gauge = "etcd_server_snapshot_apply_in_progress_total",
        /// Learners that this member promoted as the leader.
        promotions: Counter = "etcd_server_learner_promote_successes",
        /// Promotions that it refused as the leader, by the reason.
        refused_promotions: By<NotPromoted, Counter> = "etcd_server_learner_promote_failures",
        /// Good answers of /health.
        healthy: Counter = "etcd_server_health_success",
        /// Bad answers of /health.
        unhealthy: Counter = "etcd_server_health_failures",
        /// The latest result of each check of /livez and /readyz: 1 is good.
        checks: By<HealthCheck, LastResult> = "etcd_server_healthcheck",
        /// Checks of /livez and /readyz, by result.
        checked: By<HealthCheck, By<CheckStatus, Counter>> = "etcd_server_healthchecks_total",
    }
}

/// Whether an entry had an effect. A second label says which of etcd's API it belongs to.
#[derive(Clone, Copy, Debug)]
pub struct Outcome(pub bool);

/// What consensus was asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Asked {
    /// To put a command into the log.
    Proposal,
    /// To confirm that a read sees the newest state.
    Read,
    /// Something that etcd does not count.
    Other,
}

/// Why a learner was not promoted.
#[derive(Clone, Copy, Debug)]
pub struct NotPromoted(Refusal);

/// All reasons that there are (CL-9).
const NOT_PROMOTED: [Refusal; 4] = [
    Refusal::MemberNotFound,
    Refusal::NotLearner,
    Refusal::LearnerNotReady,
    Refusal::NotEnoughStarted,
];

/// A check of health, and whether it was asked for on `/readyz`; else it was on `/livez`.
#[derive(Clone, Copy, Debug)]
pub struct HealthCheck {
    /// The check.
    pub check: Check,
    /// Whether it was on `/readyz`.
    pub of_ready: bool,
}

/// The result of a check.
#[derive(Clone, Copy, Debug)]
pub struct CheckStatus(bool);

/// 0 before the first result, then 1 if the latest was bad, and 2 if it was good.
#[derive(Debug, Default)]
pub struct LastResult(AtomicU8);

/// A request that waits for consensus. A proposal whose client gives up has failed, as in etcd.
pub struct Unanswered<'a> {
    server: &'a Server,
    asked: Asked,
    /// True until it has a good answer.
    has_failed: bool,
}

impl Unanswered<'_> {
    /// Counts its answer, which took so long.
    pub fn answered(mut self, answer: &Answer, time: Duration) {
        self.has_failed = matches!(answer, Answer::Failed(_));
        if self.asked == Asked::Read && self.has_failed {
            self.server.failed_reads.add(1);
        }
        if self.asked == Asked::Read && time > SLOW_READ {
            self.server.slow_reads.add(1);
        }
    }
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if self.asked == Asked::Proposal && self.has_failed {
            self.server.failed_proposals.add(1);
        }
    }
}

impl Server {
    /// Consensus was asked for something.
    pub fn ask(&self, asked: Asked) -> Unanswered<'_> {
        Unanswered { server: self, asked, has_failed: true }
    }

    /// Counts a promotion, which the leader does.
    pub fn count_promotion(&self, done: Result<(), Refusal>) {
        match done {
            Ok(()) => self.promotions.add(1),
            Err(why) => self.refused_promotions.of(NotPromoted(why)).add(1),
        }
    }

    /// Counts a check of health.
    pub fn count_check(&self, check: HealthCheck, is_good: bool) {
        self.checks.of(check).0.store(1 + u8::from(is_good), Ordering::Relaxed);
        self.checked.of(check).of(CheckStatus(is_good)).add(1);
    }
}

impl Label for Operation {
    const COUNT: usize = Self::ALL.len();

    fn place(self) -> usize {
        self as usize
    }

    fn text(place: usize) -> String {
        format!("op=\"{:?}\"", Self::ALL[place])
    }
}

impl Label for Outcome {
    const COUNT: usize = 2;

    fn place(self) -> usize {
        self.0.place()
    }

    fn text(place: usize) -> String {
        format!("{},version=\"v3\"", bool::text(place))
    }
}

impl Label for NotPromoted {
    const COUNT: usize = NOT_PROMOTED.len();

    fn place(self) -> usize {
        let place = NOT_PROMOTED.iter().position(|why| *why == self.0);
        place.unwrap_or_else(|| unreachable!("{:?} is no reason not to promote", self.0))
    }

    fn text(place: usize) -> String {
        format!("Reason=\"{}\"", NOT_PROMOTED[place].status().1)
    }
}

impl Label for HealthCheck {
    const COUNT: usize = 2 * READY.len();

    fn place(self) -> usize {
        2 * self.check as usize + usize::from(self.of_ready)
    }

    fn text(place: usize) -> String {
        let page = if place % 2 == 1 { "readyz" } else { "livez" };
        format!("name=\"{}\",type=\"{page}\"", READY[place / 2].name())
    }
}

impl Label for CheckStatus {
    const COUNT: usize = 2;

    fn place(self) -> usize {
        usize::from(self.0)
    }

    fn text(place: usize) -> String {
        format!("status=\"{}\"", if place == 1 { "success" } else { "error" })
    }
}

impl Metric for LastResult {
    const KIND: &'static str = "gauge";

    fn is_untouched(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }

    fn show(&self, name: &str, labels: &str, page: &mut Page) {
        page.sample(name, labels, self.0.load(Ordering::Relaxed).saturating_sub(1));
    }
}

/// What is known of consensus now, and what was counted.
pub fn show(member: &Member, page: &mut Page) {
    let applied = member.store().applied().index;
    let view = member.status.view();
    let leads = u8::from(matches!(view.role, RoleKind::Leader));
    let knows = u8::from(view.leader.is_some());
    page.gauge("etcd_server_has_leader", "1 if this member knows a leader.", knows);
    page.gauge("etcd_server_is_leader", "1 if this member is the leader.", leads);
    let learner = u8::from(member.is_learner());
    page.gauge("etcd_server_is_learner", "1 if this member is a learner.", learner);
    let changes = member.status.leader_changes();
    page.counter("etcd_server_leader_changes_seen_total", "Leader changes noticed.", changes);
    page.gauge("etcd_server_proposals_committed_total", "Committed index.", view.commit.0);
    page.gauge("etcd_server_proposals_applied_total", "Applied index.", applied.0);
    let waiting = view.pending;
    page.gauge("etcd_server_proposals_pending", "Requests waiting for consensus.", waiting);
    let slow = member.slow.applies.get();
    page.counter("etcd_server_slow_apply_total", "Entries and reads that took too long.", slow);
    member.metrics.server.show(page);
    let mut labelled = |name: &str, labels: String| {
        page.gauges(name, "Always 1; the label carries the value.", [(labels, 1)]);
    };
    labelled("etcd_server_version", format!("server_version=\"{}\"", version::ETCD));
    let cluster = member.store().version().release;
    labelled("etcd_cluster_version", format!("cluster_version=\"{cluster}\""));
    labelled("etcd_server_id", format!("server_id=\"{}\"", member.identity.member));
    let switched = [
        (Feature::CompactHashCheck, member.compared.while_leading.compactions.is_some()),
        (Feature::InitialCorruptCheck, member.compared.at_start),
        (Feature::StopGrpcServiceOnDefrag, member.space.stops_for_defragmentation),
    ];
    let switched = switched.map(|(feature, is_on)| (feature.name(), "ALPHA", is_on));
    let features = FEATURES.into_iter().chain(switched).map(|(name, stage, is_on)| {
        (format!("name=\"{name}\",stage=\"{stage}\""), u8::from(is_on))
    });
    let help = "1 if a feature of etcd is on.";
    page.gauges("etcd_server_feature_enabled", help, features);
}

/// The same of a member that is not there yet. It may not know who it is.
pub fn show_start(identity: Option<Identity>, page: &mut Page) {
    page.gauge("etcd_server_has_leader", "1 if this member knows a leader.", 0);
    page.gauge("etcd_server_is_leader", "1 if this member is the leader.", 0);
    let help = "Always 1; the label carries the value.";
    let version = format!("server_version=\"{}\"", version::ETCD);
    page.gauges("etcd_server_version", help, [(version, 1)]);
    let id = identity.map(|own| (format!("server_id=\"{}\"", own.member), 1));
    page.gauges("etcd_server_id", help, id);
}
