//! Disturbs one member of a stable cluster. Clients of the other members must not notice.
//!
//! | Stage | Disturbance | Expectation |
//! |---|---|---|
//! | `Unheard` | A follower is partitioned from the leader only | It wins no election |
//! | `Leading` | Leadership is transferred to it | It leads, and no write is lost |
//! | `Chosen` | The target of a transfer is partitioned | Waiting calls complete |
//! | `Back` | The partition heals | The target follows |
//! | `Lost` | The leader loses power (`leader-power-loss`) | Forwarded calls complete |
//! | `Muted` | Messages to the leader are dropped (`lost-forwards`) | They are resent |
//! | `Unheeded` | The target of a transfer cannot send (`mute-transferee`) | All adopt its term later |
//! | `Found` | The disturbance ends | The member follows |
//!
//! No client writes during `Unheard`, so that the follower's log is long enough to win. With
//! `transfer`, nothing follows `Back`: a later term would propose lost writes again and hide
//! them.

use quorate_core::member::Input;
use quorate_core::request::Request as ConsensusRequest;
use quorate_core::store::Store;
use quorate_core::types::Index;
use quorate_timeline::Category;

use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::time::{MILLI, Micros, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::Checker;
use crate::cluster::event::Event;
use crate::cluster::hooks::Hooks;
use crate::cluster::timeline::{self, Disturbance, STAGE_TIMEOUTS, Stage};
use crate::cluster::{Cluster, Name, links, process, streams};
use crate::faults::partitions::links_around;
use crate::plan::AvailabilityCheck::{
    LeaderPowerLoss, LostForwards, LostMixedForwards, MuteTransferee,
};
use crate::plan::{Actor, Direction};
use crate::workloads::Workloads;

/// Long enough to lose forwarded requests, but too short to have any other effect.
const MUTE_TIME: Micros = 20 * MILLI;

/// Whether a follower is to be disturbed.
pub(crate) fn has_disturbance(cluster: &Cluster) -> bool {
    cluster.plan.settings.has_availability_check() && can_spare_a_follower(cluster)
}

/// Whether a quorum remains if any one member is partitioned.
pub(crate) fn can_spare_a_follower(cluster: &Cluster) -> bool {
    let in_service = (0..cluster.hosts.len()).filter(|member| !cluster.hosts[*member].retired);
    in_service.clone().count() > cluster.hosts.len() / 2 + 1
        && in_service.filter(|member| !cluster.is_learner(*member)).count() >= 3
}

/// Advances to the next stage once the current one has lasted long enough.
pub(crate) fn disturb(cluster: &mut Cluster, workloads: &mut Workloads, checker: &mut dyn Checker) {
    let Some(leader) = cluster.leader() else { return };
    let Some(Disturbance { follower, stage, until, disk }) = cluster.timeline.disturbance else {
        if cluster.is_stable() {
            begin_disturbance(cluster, leader);
        }
        return;
    };
    if cluster.now < until {
        return;
    }
    let check = cluster.plan.settings.availability_check;
    let (next, disturbed) = match stage {
        Stage::Unheard => {
            cluster.network.cut(&[(leader, follower), (follower, leader)], false);
            timeline::expect_transfer(cluster);
            transfer_leadership(cluster, leader, follower);
            (Stage::Leading(could_lead(cluster, leader, follower)), follower)
        }
        Stage::Leading(could_lead) => {
            if let Some(last) = could_lead.filter(|_| !is_disk_too_slow(cluster, disk)) {
                check_leads(cluster, leader, follower, last);
            }
            let Some(next) = cluster.follower_of(leader) else { return };
            cluster.network.cut(&links_around(cluster.hosts.len(), &[next], Direction::Both), true);
            cluster.report(checker.on_calls_excused(cluster, next));
            transfer_leadership(cluster, leader, next);
            (Stage::Chosen, next)
        }
        Stage::Chosen => {
            let around = links_around(cluster.hosts.len(), &[follower], Direction::Both);
            cluster.network.cut(&around, false);
            if streams::holds_timeout_now(cluster) {
                // The partition has only delayed the requested transfer.
                timeline::expect_transfer(cluster);
                cluster.timeline.transfer_at = Some(cluster.now);
            }
            (Stage::Back, follower)
        }
        Stage::Back if matches!(check, LostForwards | LostMixedForwards) => {
            cluster.network.cut(&links_around(cluster.hosts.len(), &[leader], Direction::In), true);
            (Stage::Muted, leader)
        }
        Stage::Back if check == LeaderPowerLoss => {
            timeline::expect_transfer(cluster);
            cluster.timeline.transfer_at = Some(cluster.now);
            cluster.report(checker.on_calls_excused(cluster, leader));
            process::crash(cluster, &mut Hooks::new(workloads, checker), leader, true);
            (Stage::Lost, leader)
        }
        Stage::Back if check == MuteTransferee => {
            let Some(next) = cluster.follower_of(leader) else { return };
            cluster.network.cut(&links_around(cluster.hosts.len(), &[next], Direction::Out), true);
            timeline::expect_transfer(cluster);
            cluster.report(checker.on_calls_excused(cluster, next));
            transfer_leadership(cluster, leader, next);
            (Stage::Unheeded, next)
        }
        Stage::Unheeded => {
            let around = links_around(cluster.hosts.len(), &[follower], Direction::Out);
            cluster.network.cut(&around, false);
            timeline::expect_transfer(cluster);
            cluster.timeline.transfer_at = Some(cluster.now);
            (Stage::Found, follower)
        }
        Stage::Lost => {
            cluster.schedule_at(cluster.now, Event::Start { host: follower });
            (Stage::Found, follower)
        }
        Stage::Muted => {
            let around = links_around(cluster.hosts.len(), &[follower], Direction::In);
            cluster.network.cut(&around, false);
            (Stage::Found, follower)
        }
        Stage::Back | Stage::Found => {
            cluster.out.count(Counter::Disturbances);
            (Stage::Over, follower)
        }
        Stage::Over => return,
    };
    // The stages expect a healed link to work at once.
    streams::retransmit_now(cluster);
    enter_stage(cluster, disturbed, next);
    if matches!(
        next,
        Stage::Leading(_) | Stage::Chosen | Stage::Lost | Stage::Muted | Stage::Unheeded
    ) {
        // A leadership transfer is aborted after an election timeout (thesis §3.10).
        let election = cluster.plan.settings.election_timeout;
        let delay = if next == Stage::Muted { MUTE_TIME } else { election };
        cluster.timeline.delayed_until = Some(cluster.now + delay);
        workloads.clients.resume_probers(cluster);
    }
}

/// Returns a member's last index if it could become leader soon: it is a voter, its connections
/// work, and the leader still has all entries that it lacks.
fn could_lead(cluster: &Cluster, leader: usize, target: usize) -> Option<Index> {
    let votes = |store: &Store| store.configuration().counts(id(target));
    let last = cluster.hosts[target].view()?.last.index;
    let is_able = cluster.hosts[leader].store().is_some_and(votes)
        && has_entries_after(cluster, leader, last);
    (is_able && !links::has_dead_route(cluster, target)).then_some(last)
}

/// Whether a member's log still has all entries after `last`.
fn has_entries_after(cluster: &Cluster, member: usize, last: Index) -> bool {
    cluster.hosts[member].view().is_some_and(|view| view.base.index <= last)
}

/// Checks that the target of a transfer became leader, unless the leader has since truncated
/// entries that the target lacked.
fn check_leads(cluster: &mut Cluster, leader: usize, target: usize, last: Index) {
    if leader != target && has_entries_after(cluster, leader, last) {
        let what = format!(
            "{} leads after a leadership transfer; expected its target, {}",
            Name(leader),
            Name(target)
        );
        cluster.fail(Violation::new(Invariant::TransferCompletes, what));
    }
}

/// Whether the target's disk was too slow for the transfer to complete. A transfer is aborted after
/// an election timeout (thesis §3.10), and a candidate persists its own vote before it requests
/// others.
fn is_disk_too_slow(cluster: &Cluster, disk: Micros) -> bool {
    let settings = &cluster.plan.settings;
    // Two writes: the missing entries, and the vote.
    let usual = 2 * 2 * (settings.disk_write_latency + settings.fsync_latency);
    // Four messages: the missing entries, their acknowledgment, `TimeoutNow`, and the vote request.
    let messages =
        4 * (cluster.plan.max_latency() + settings.jitter + 2 * settings.scheduling_delay);
    disk > usual
        && settings.heartbeat_interval + 2 * TICK + messages + disk > settings.election_timeout
}

fn begin_disturbance(cluster: &mut Cluster, leader: usize) {
    let Some(follower) = cluster.follower_of(leader) else { return };
    cluster.network.cut(&[(leader, follower), (follower, leader)], true);
    enter_stage(cluster, follower, Stage::Unheard);
}

fn enter_stage(cluster: &mut Cluster, follower: usize, stage: Stage) {
    cluster.log(follower, Category::Faults, format_args!("is disturbed: {stage:?}"));
    let lasts = if stage == Stage::Muted {
        MUTE_TIME
    } else {
        STAGE_TIMEOUTS * cluster.plan.settings.election_timeout
    };
    let until = cluster.now + lasts;
    cluster.timeline.disturbance = Some(Disturbance { follower, stage, until, disk: 0 });
}

/// Requests a leadership transfer to `successor`.
pub(crate) fn transfer_leadership(cluster: &mut Cluster, leader: usize, successor: usize) {
    let Some(running) = cluster.hosts[leader].running() else { return };
    let (request_id, target) = (running.waiters.id(), id(successor));
    running.inbox.push(Input::Request(request_id, ConsensusRequest::MoveLeader(target)));
    cluster.timeline.transfer_at = Some(cluster.now);
    cluster.wake(leader, Actor::Consensus);
}

/// Whether the disturbance is over, and the cluster is stable again.
pub(crate) fn is_undisturbed(cluster: &Cluster, workloads: &Workloads) -> bool {
    cluster.timeline.disturbance.is_some_and(|it| it.stage == Stage::Over)
        && workloads.clients.probers_done()
        && cluster.is_stable()
}
