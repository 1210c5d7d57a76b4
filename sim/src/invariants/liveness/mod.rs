//! Checks that the cluster recovers once fault injection has stopped.
//!
//! A cluster that never responds violates no safety property. So the run must complete each
//! [`Phase`] before a deadline: elect a leader, serve requests, expire leases and converge. No
//! member is paused or has a skewed clock by then, so deadlines are in virtual time. Unlike the
//! other checkers, this module also acts on the cluster.

mod catch_up;
mod disturbance;
mod leaks;
mod spare_segments;

use quorate_core::types::{LeaseId, Seconds};
use quorate_timeline::{Category, Kind, Lane};

use self::catch_up::{CATCH_UP_TIME, CatchUp};
use crate::base::subjects;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::event::Event;
use crate::cluster::host::Host;
use crate::cluster::timeline::{self, Phase};
use crate::cluster::{Cluster, lifecycle, links, membership, releases};
use crate::workloads::clients::driver::LONG_LEASE;
use crate::workloads::{Workloads, alarms, operator};

/// The time between two checks of the progress.
const CHECK_EVERY: Micros = 10 * MILLI;
/// The number of election timeouts that each phase may take.
const PHASE_ELECTION_TIMEOUTS: u64 = 20;
/// Extra time for each phase, because a request times out after 5 s plus two election timeouts.
const PHASE_EXTRA_TIME: Micros = 8 * SECOND;
/// The interval between leadership transfers while waiting for the long lease to expire.
const TRANSFER_INTERVAL: Micros = 5 * SECOND;
/// The number of transfers that the expiry may take. Each leader must deduct at least half of the
/// interval from the TTL.
const MAX_TRANSFERS: u64 = 5;
/// Leases with a longer TTL may outlive the run.
const LONG_TTL: Seconds = Seconds(10);
/// The time for all other leases to expire: their TTL plus a new leader's grace period.
const LEASE_EXPIRY: Micros = 12 * SECOND;

/// The state of the scenarios that follow the faults.
#[derive(Debug, Default)]
pub(crate) struct Liveness {
    /// When leadership is next transferred.
    next_leader_change: Option<Micros>,
    catch_up: Option<CatchUp>,
}

impl Liveness {
    /// Checks the progress of the cluster, and advances through the phases.
    pub(crate) fn inspect(
        &mut self,
        cluster: &mut Cluster,
        workloads: &mut Workloads,
        checker: &mut dyn Checker,
    ) -> Check {
        let deadline = match cluster.timeline.phase {
            Phase::Safety => {
                cluster.timeline.phase = Phase::Leader(deadline(cluster));
                None
            }
            Phase::Leader(deadline)
            | Phase::Pending(deadline)
            | Phase::Probing(deadline)
            | Phase::Disturbed(deadline)
            | Phase::CatchingUp(deadline)
            | Phase::Lapsing(deadline)
            | Phase::Watching(deadline, _)
            | Phase::Settling(deadline) => Some(deadline),
        };
        while self.is_done(cluster, workloads, cluster.timeline.phase) {
            if matches!(cluster.timeline.phase, Phase::Settling(_)) {
                check_watch_progress(cluster, workloads)?;
                return compare_stores(cluster, checker);
            }
            self.enter_next_phase(cluster, workloads);
        }
        let is_connecting = matches!(cluster.timeline.phase, Phase::Leader(_));
        if is_connecting && links::is_connection_overdue(cluster) {
            let what = format!("members are not connected in time: {}", describe_members(cluster,));
            return Violation::of(Invariant::Liveness, what);
        }
        if deadline.is_some_and(|deadline| cluster.now > deadline) {
            return Err(missed_deadline(cluster, workloads));
        }
        if let Some(leader) = cluster.leader() {
            alarms::disarm_alarm(cluster, leader);
            operator::cancel_downgrade(cluster, leader);
        }
        timeline::update_stability(cluster);
        match cluster.timeline.phase {
            Phase::Disturbed(_) => disturbance::disturb(cluster, workloads, checker),
            Phase::Watching(_, newest) => workloads.clients.streams.catch_up(cluster, newest),
            Phase::Lapsing(_) => self.change_leader(cluster),
            Phase::CatchingUp(_) => self.advance_catch_up(cluster),
            Phase::Safety
            | Phase::Leader(_)
            | Phase::Pending(_)
            | Phase::Probing(_)
            | Phase::Settling(_) => {}
        }
        cluster.schedule_after(CHECK_EVERY, Event::Inspect);
        Ok(())
    }

    fn is_done(&mut self, cluster: &mut Cluster, workloads: &mut Workloads, phase: Phase) -> bool {
        match phase {
            Phase::Safety => false,
            Phase::Leader(_) => cluster.agrees_on_leader() && links::are_connected(cluster),
            Phase::Pending(_) => {
                workloads.clients.are_idle()
                    && workloads.locks.are_idle()
                    && lifecycle::unlisted(cluster).is_empty()
                    && membership::members_are_settled(cluster)
                    && releases::version_is_settled(cluster)
            }
            Phase::Probing(_) => workloads.clients.probers_done(),
            Phase::Disturbed(_) => disturbance::is_undisturbed(cluster, workloads),
            Phase::CatchingUp(_) => self.has_caught_up(cluster),
            Phase::Lapsing(_) => overdue_lease(cluster).is_none(),
            Phase::Watching(_, newest) => {
                workloads.clients.streams.have_seen(newest)
                    && workloads.locks.observers.all_know_final_leader()
            }
            Phase::Settling(_) => {
                is_settled(cluster) && leaks::find_leak(cluster, workloads).is_none()
            }
        }
    }

    fn enter_next_phase(&mut self, cluster: &mut Cluster, workloads: &mut Workloads) {
        let deadline = deadline(cluster);
        let is_probed = matches!(cluster.timeline.phase, Phase::Probing(_));
        let is_disturbed = is_probed && disturbance::has_disturbance(cluster);
        let catches_up = is_probed && !is_disturbed && self.begin_catch_up(cluster, workloads);
        cluster.timeline.phase = match cluster.timeline.phase {
            Phase::Safety => Phase::Leader(deadline),
            Phase::Leader(_) => {
                cluster.timeline.healthy_since = Some(cluster.now);
                cluster.timeline.revision_when_healthy = Some(cluster.newest_revision());
                Phase::Pending(deadline)
            }
            Phase::Pending(_) => {
                self.next_leader_change = Some(cluster.now + TRANSFER_INTERVAL);
                workloads.clients.start_probers(cluster);
                Phase::Probing(deadline)
            }
            Phase::Probing(_) if is_disturbed => Phase::Disturbed(deadline + CATCH_UP_TIME),
            Phase::Probing(_) if catches_up => Phase::CatchingUp(deadline + CATCH_UP_TIME),
            Phase::Probing(_) | Phase::Disturbed(_) | Phase::CatchingUp(_) => {
                (self.catch_up, cluster.timeline.lagging) = (None, None);
                let long = cluster.plan.settings.expiry_check_ttl > 0;
                Phase::Lapsing(
                    deadline
                        + LEASE_EXPIRY
                        + if long { MAX_TRANSFERS * TRANSFER_INTERVAL } else { 0 },
                )
            }
            Phase::Lapsing(_) => Phase::Watching(deadline, cluster.newest_revision()),
            Phase::Watching(..) | Phase::Settling(_) => {
                Phase::Settling(deadline + resume_time(cluster))
            }
        };
        let name = cluster.timeline.phase.name();
        cluster.log_outside(Category::Checks, format_args!("phase {name}"));
    }

    /// Transfers leadership periodically, to check that a long lease still expires (LE-14).
    fn change_leader(&mut self, cluster: &mut Cluster) {
        let due = self.next_leader_change.is_some_and(|until| cluster.now >= until);
        if cluster.plan.settings.expiry_check_ttl == 0 || !due {
            return;
        }
        self.next_leader_change = Some(cluster.now + TRANSFER_INTERVAL);
        let Some(leader) = cluster.leader() else { return };
        let Some(successor) = cluster.follower_of(leader) else { return };
        timeline::expect_transfer(cluster);
        disturbance::transfer_leadership(cluster, leader, successor);
    }
}

/// Describes what keeps the current phase from completing.
fn missed_deadline(cluster: &mut Cluster, workloads: &mut Workloads) -> Violation {
    let phase = cluster.timeline.phase;
    let mut what = format!("{phase} in time: {}", describe_members(cluster));
    let mut about = Vec::new();
    if let Phase::Watching(_, newest) = phase {
        let Some(late) = workloads.clients.streams.lagging_watcher(newest) else {
            let what = "an election observer never learns the final leader".to_owned();
            return Violation::new(Invariant::TrueLeader, what);
        };
        what = format!("{late}, does not reach revision {newest}; {what}");
        about.extend(late.subject());
    } else if let (Phase::Lapsing(_), Some(lease)) = (phase, overdue_lease(cluster)) {
        what = format!("lease {} remains; {what}", lease.0);
        about.push(subjects::lease(lease));
    }
    if let (Phase::Settling(_), Some(left)) = (phase, leaks::find_leak(cluster, workloads)) {
        return Violation { what: format!("{}; {what}", left.what), ..left };
    }
    let unlisted = lifecycle::unlisted(cluster);
    if !unlisted.is_empty() {
        what = format!("{what}; URLs not published: {}", unlisted.join(", "));
    }
    Violation::new(phase.invariant(), what).about(about)
}

fn deadline(cluster: &Cluster) -> Micros {
    let settings = &cluster.plan.settings;
    cluster.now
        + PHASE_ELECTION_TIMEOUTS * settings.election_timeout.max(settings.max_election_timeout / 2)
        + settings.client_timeout
        + PHASE_EXTRA_TIME
}

/// How long members may hold a snapshot for a peer that has stopped for good, in case it reconnects.
fn resume_time(cluster: &Cluster) -> Micros {
    let settings = &cluster.plan.settings;
    let has_stopped = cluster.hosts.iter().any(|host| host.retired && host.boots > 0);
    let time = 60 * SECOND + settings.timeout_scale().number(10 * SECOND);
    if settings.has_peer_streams() && has_stopped { time } else { 0 }
}

/// Returns a lease that must expire before the run can end.
fn overdue_lease(cluster: &Cluster) -> Option<LeaseId> {
    let stores = cluster.in_service().filter_map(|host| host.store());
    let mut leases = stores.flat_map(|store| store.leases());
    let checked = (cluster.plan.settings.expiry_check_ttl > 0).then_some(LONG_LEASE);
    leases.find(|(id, span)| span.ttl <= LONG_TTL || Some(*id) == checked).map(|(id, _)| id)
}

/// Whether every member has applied the whole log, and has no pending requests.
fn is_settled(cluster: &Cluster) -> bool {
    let Some(view) = cluster.leader().and_then(|member| cluster.hosts[member].view()) else {
        return false;
    };
    let all = view.last.index;
    let settled = |host: &Host| {
        host.store().is_some_and(|store| store.applied().index == all)
            && host.view().is_some_and(|view| view.pending == 0)
            && host.waiting() == 0
    };
    view.commit == all && cluster.in_service().all(settled)
}

/// Checks that watchers with `progress_notify` received a notification, if the cluster has been
/// healthy for several intervals. An interval that had an event may be skipped.
fn check_watch_progress(cluster: &Cluster, workloads: &Workloads) -> Check {
    let since =
        cluster.now.saturating_sub(3 * cluster.plan.settings.watch_progress_interval + SECOND / 10);
    if cluster.timeline.healthy_since.is_none_or(|healthy| healthy > since) {
        return Ok(());
    }
    // A watcher gets no notification before its start revision, or while it or its stream lags.
    let kept_up =
        |member: &usize| cluster.hosts[*member].hub_behind_at().is_none_or(|at| at < since);
    let members: Vec<usize> = (0..cluster.hosts.len()).filter(kept_up).collect();
    match workloads.clients.streams.overdue_progress(
        &members,
        cluster.timeline.revision_when_healthy.unwrap_or(0),
        since,
    ) {
        Some(watcher) => {
            let what = format!("no progress notification for {watcher}");
            Err(Violation::new(Invariant::WatchProgress, what).about(watcher.subject()))
        }
        None => Ok(()),
    }
}

fn compare_stores(cluster: &mut Cluster, checker: &mut dyn Checker) -> Check {
    let hashes: Vec<(u64, u64)> = cluster
        .hosts
        .iter()
        .filter_map(|host| host.store())
        .map(|store| (store.state_hash(), store.full_hash()))
        .collect();
    let (state, full) = hashes.first().copied().unwrap_or_default();
    cluster.out.trace.add(cluster.now, &[state, full], || {
        let text = format!("equal? {hashes:016x?}");
        quorate_timeline::Event::new(Lane::Outside, Kind::Other(Category::Checks), text)
    });
    if hashes.windows(2).any(|pair| pair[0] != pair[1]) {
        let members = (1..).zip(&cluster.hosts).filter(|(_, host)| host.store().is_some());
        let list: Vec<String> = members
            .zip(&hashes)
            .map(|((n, _), (incremental, full))| format!("n{n} {incremental:x}/{full:x}"))
            .collect();
        let what = format!(
            "the members' final keyspaces differ; expected equal incremental and full hashes: {}",
            list.join(", ")
        );
        return Violation::of(Invariant::ReplicaEquality, what);
    }
    checker.on_settled(cluster)?;
    cluster.out.verdict = Some(Ok(()));
    Ok(())
}

fn describe_members(cluster: &Cluster) -> String {
    let show = |(member, host): (usize, &Host)| match host.view() {
        None => format!("n{} is not running", member + 1),
        Some(view) => {
            let leader = view.leader.map_or_else(|| "unknown".to_owned(), |id| format!("n{id}"));
            let role = view.role;
            format!(
                "n{} is {role} in term {} (leader {leader}, last {}, commit {}, applied {}, {} \
                 pending)",
                member + 1,
                view.term,
                view.last.index,
                view.commit,
                view.applied,
                view.pending
            )
        }
    };
    cluster
        .hosts
        .iter()
        .enumerate()
        .filter(|(_, host)| !host.is_spare)
        .map(show)
        .collect::<Vec<_>>()
        .join("; ")
}
