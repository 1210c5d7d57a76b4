//! The phase of a run, and the conditions that currently apply to the cluster.
//!
//! [`crate::invariants::liveness`] advances the timeline. Workloads and invariants read it to learn what they
//! can expect of the cluster.

use std::fmt;

use quorate_core::types::{Index, Term};

use super::Cluster;
use crate::base::counters::Counter;
use crate::base::time::{Micros, SECOND};
use crate::base::violation::Invariant;

/// The length of each stage of a disturbance, in election timeouts. A failed leadership transfer
/// takes one.
pub(crate) const STAGE_TIMEOUTS: u64 = 3;
/// The time during which earlier messages may still arrive.
pub(crate) const SETTLE_TIME: Micros = 2 * SECOND;

/// The progress of a run.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    pub phase: Phase,
    /// When the cluster first became healthy after the faults.
    pub healthy_since: Option<Micros>,
    /// The revision at that time.
    pub revision_when_healthy: Option<i64>,
    /// When a compaction that began before that time last failed.
    pub compaction_failed_at: Option<Micros>,
    /// The follower that must catch up.
    pub lagging: Option<usize>,
    /// When that follower was reconnected.
    pub reconnected_at: Option<Micros>,
    pub disturbance: Option<Disturbance>,
    /// The term whose leader must stay, once the cluster is stable.
    pub stable_term: Option<Term>,
    /// When the members last disagreed about the leader.
    unstable_at: Micros,
    /// When the last WAL operation that a fault has slowed down completes.
    slow_disk_until: Micros,
    /// When the simulator last requested a leadership transfer.
    pub transfer_at: Option<Micros>,
    /// Until when a disturbance may delay calls.
    pub delayed_until: Option<Micros>,
}

/// A sequence of faults of one member at a time, which clients of the other members must not
/// notice.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Disturbance {
    pub follower: usize,
    pub stage: Stage,
    pub until: Micros,
    /// How long the follower's disk was busy while the leader waited to transfer leadership to it.
    pub disk: Micros,
}

/// The stages of a disturbance. Their names appear in the trace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    /// The follower is partitioned from the leader only.
    Unheard,
    /// Leadership is transferred to the follower. Holds its last index at that time, if it can
    /// become leader.
    Leading(Option<Index>),
    /// The target of a leadership transfer is partitioned.
    Chosen,
    /// That partition has healed.
    Back,
    /// The leader has lost power.
    Lost,
    /// The last fault has ended, and the member must rejoin.
    Found,
    /// Messages to the leader are dropped.
    Muted,
    /// The target of a leadership transfer cannot send.
    Unheeded,
    Over,
}

/// The phases of a run, each with its deadline.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Phase {
    /// Faults are injected.
    #[default]
    Safety,
    /// Members must agree on a leader.
    Leader(Micros),
    /// Pending client calls must complete.
    Pending(Micros),
    /// Each member must serve a put and a read.
    Probing(Micros),
    /// A follower is disturbed, and the others must not notice.
    Disturbed(Micros),
    /// A partitioned follower must catch up.
    CatchingUp(Micros),
    /// The leases, which are no longer renewed, must expire.
    Lapsing(Micros),
    /// All watchers must see everything up to this revision.
    Watching(Micros, i64),
    /// The stores must become equal.
    Settling(Micros),
}

impl Phase {
    /// Returns the invariant that is violated if the phase misses its deadline.
    pub(crate) fn invariant(self) -> Invariant {
        match self {
            Self::Lapsing(_) => Invariant::LeaseExpires,
            Self::Watching(..) => Invariant::WatchReliable,
            Self::Safety
            | Self::Leader(_)
            | Self::Pending(_)
            | Self::Probing(_)
            | Self::Disturbed(_)
            | Self::CatchingUp(_)
            | Self::Settling(_) => Invariant::Liveness,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Safety => "safety",
            Self::Leader(_) => "leader",
            Self::Pending(_) => "pending",
            Self::Probing(_) => "probing",
            Self::Disturbed(_) => "disturbed",
            Self::CatchingUp(_) => "racing",
            Self::Lapsing(_) => "lapsing",
            Self::Watching(..) => "watching",
            Self::Settling(_) => "settling",
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Safety => "faults do not end",
            Self::Leader(_) => "members do not agree on a leader",
            Self::Pending(_) => {
                "pending calls, membership changes or URL publications do not complete"
            }
            Self::Probing(_) => "a put and a read at each member do not complete",
            Self::Disturbed(_) => "the cluster does not stabilize after a disturbance",
            Self::CatchingUp(_) => "a partitioned follower does not catch up under load",
            Self::Lapsing(_) => "unrenewed leases do not expire",
            Self::Watching(..) => "watchers do not receive all events",
            Self::Settling(_) => "stores do not converge",
        })
    }
}

/// Records the duration of a WAL operation, if the member is the target of a leadership transfer.
pub(crate) fn note_transferee_disk_time(cluster: &mut Cluster, member: usize, span: Micros) {
    let is_transferring =
        |it: &&mut Disturbance| it.follower == member && matches!(it.stage, Stage::Leading(_));
    let Some(transfer) = cluster.timeline.disturbance.as_mut().filter(is_transferring) else {
        return;
    };
    let deadline = transfer.until - (STAGE_TIMEOUTS - 1) * cluster.plan.settings.election_timeout;
    if cluster.now < deadline {
        transfer.disk += span;
    }
}

/// Whether a member is the leader, and by time `at` had begun a leadership transfer to a
/// partitioned follower.
pub(crate) fn is_transferring_to_unreachable(cluster: &Cluster, member: usize, at: Micros) -> bool {
    let began =
        |it: Disturbance| it.until - STAGE_TIMEOUTS * cluster.plan.settings.election_timeout;
    let is_transferring =
        cluster.timeline.disturbance.is_some_and(|it| it.stage == Stage::Chosen && began(it) <= at);
    is_transferring && cluster.leader() == Some(member)
}

/// Whether clients write at this member because another one is disturbed.
pub(crate) fn is_spared_by_disturbance(cluster: &Cluster, member: usize) -> bool {
    let spared = |it: Disturbance| it.stage != Stage::Over && it.follower != member;
    cluster.timeline.disturbance.is_some_and(spared)
        && !cluster.hosts[member].retired
        && !cluster.is_learner(member)
}

/// Records whether the cluster has stabilized after the faults.
pub(crate) fn update_stability(cluster: &mut Cluster) {
    let is_over = match cluster.timeline.phase {
        Phase::Safety | Phase::Leader(_) | Phase::Pending(_) => false,
        Phase::Probing(_)
        | Phase::Disturbed(_)
        | Phase::CatchingUp(_)
        | Phase::Lapsing(_)
        | Phase::Watching(..)
        | Phase::Settling(_) => true,
    };
    if cluster.timeline.stable_term.is_some() {
        return;
    }
    if !is_over || cluster.now < cluster.timeline.slow_disk_until || !cluster.agrees_on_leader() {
        cluster.timeline.unstable_at = cluster.now;
    } else if cluster.now
        >= cluster.timeline.unstable_at.max(cluster.plan.settings.duration) + SETTLE_TIME
    {
        let leader = cluster.leader().and_then(|leader| cluster.hosts[leader].view());
        cluster.timeline.stable_term = leader.map(|view| view.term);
        cluster.out.count(Counter::Settled);
    }
}

/// Records the start of a WAL operation. One that a fault has slowed may outlast the fault, and
/// make a leader step down.
pub(crate) fn note_disk_busy(cluster: &mut Cluster, member: usize, span: Micros) {
    if !cluster.hosts[member].slow.is_empty() {
        cluster.timeline.slow_disk_until = cluster.timeline.slow_disk_until.max(cluster.now + span);
    }
}

/// Marks the cluster as unstable, because a requested leadership transfer may change the term.
pub(crate) fn expect_transfer(cluster: &mut Cluster) {
    cluster.timeline.stable_term = None;
    cluster.timeline.unstable_at = cluster.now;
}
