//! Drives the core's startup planner, and checks its decisions against the injected faults.
//!
//! WAL operations take time, so a fault can come between any two. The other operations take effect
//! at once; only the startup fault scenarios in `crate::run::startup` interrupt those.

use std::collections::VecDeque;

use quorate_core::api::etcdserverpb::Member;
use quorate_core::startup::{
    ErrorKind, Notice, Operation, Options, Planner, RejectReason, RunningCluster, StartError,
    Started, Step,
};
use quorate_core::types::NodeId;
use quorate_core::wal::Identity;
use quorate_timeline::Category;

use super::boot::startup_violation;
use super::checker::Check;
use super::hooks::Hooks;
use super::host::Stage;
use super::{
    CLUSTER, Cluster, admission, initial_members, membership, process, releases, values, wal_writer,
};
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::env::data_directory::DirectoryReader;

/// A startup in progress.
#[derive(Debug)]
pub(crate) struct Startup {
    planner: Planner,
    pending: VecDeque<Operation>,
    /// Whether it waits for a peer that lists this member.
    pub is_searching: bool,
}

pub(crate) fn new_startup(cluster: &Cluster, member: usize) -> Startup {
    let initial = cluster.plan.settings.members as usize;
    let mut options = Options::new(cluster.layout(), releases::release_of(cluster, member));
    options.joins_existing = member >= initial;
    // Whether `--initial-cluster` would list other members.
    options.names_peers = options.joins_existing || initial > 1;
    // Peers use these two IDs to detect a copied or replaced data directory.
    let start_id =
        cluster.keyed_rng("start").of(member as u64).of(cluster.hosts[member].boots).number();
    let directory_id = admission::incarnation(cluster, member);
    let planner = Planner::new(options, directory_id, start_id);
    Startup { planner, pending: VecDeque::new(), is_searching: false }
}

/// Runs a startup until it has to wait for the disk or for a peer.
pub(crate) fn continue_startup(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> Check {
    let identity = Identity { cluster: CLUSTER, member: id(member) };
    let cache = values::cache(cluster, member);
    loop {
        let host = &mut cluster.hosts[member];
        let Some(process) = &mut host.process else { return Ok(()) };
        let Stage::Starting(startup) = &mut process.stage else { return Ok(()) };
        if !process.ops.is_empty() && !matches!(startup.pending.front(), Some(Operation::Wal(_))) {
            wal_writer::schedule_next(cluster, hooks, member);
            return Ok(());
        }
        match startup.pending.pop_front() {
            Some(Operation::Wal(op)) => process.ops.push_back(op),
            Some(Operation::Report(notice)) => check_notice(cluster, member, &notice)?,
            Some(operation) => host.data.execute(operation),
            None => {
                let mut dir = DirectoryReader { data: &host.data, cache: Some(cache) };
                let advertised = |members: &[Member]| {
                    members.iter().map(|it| NodeId(it.id)).filter(|it| *it == id(member)).collect()
                };
                match startup.planner.step(&mut dir, advertised) {
                    Ok(Step::Execute(operations)) => startup.pending = operations.into(),
                    Ok(Step::Bootstrap) => {
                        let members = initial_members(cluster.plan.settings.members as usize);
                        startup.planner.bootstrap(identity, members);
                    }
                    Ok(Step::FindCluster { .. }) if search(cluster, member, identity) => {}
                    Ok(Step::FindCluster { .. }) => return Ok(()),
                    Ok(Step::AskPeers { .. }) => {
                        unreachable!("only startup plans force a new cluster")
                    }
                    Ok(Step::Start(started)) => {
                        return finish_startup(cluster, hooks, member, started);
                    }
                    Err(error) => return fail_startup(cluster, hooks, member, &error),
                }
            }
        }
    }
}

/// Returns whether a peer lists the member. If none does, the search is repeated later.
fn search(cluster: &mut Cluster, member: usize, identity: Identity) -> bool {
    let found = cluster_as_reported(cluster, member);
    let Some(process) = &mut cluster.hosts[member].process else { return false };
    let Stage::Starting(startup) = &mut process.stage else { return false };
    startup.is_searching = found.is_none();
    let Some(found) = found else {
        admission::schedule_join_tick(cluster, member);
        return false;
    };
    startup.planner.cluster_found(identity, found);
    true
}

/// The cluster according to the first reachable peer that lists the member.
pub(crate) fn cluster_as_reported(cluster: &Cluster, member: usize) -> Option<RunningCluster> {
    let identity = Identity { cluster: CLUSTER, member: id(member) };
    (0..cluster.hosts.len())
        .filter(|peer| *peer != member && cluster.network.is_open(member, *peer))
        .filter_map(|peer| RunningCluster::of(CLUSTER, cluster.hosts[peer].store()?))
        .find(|found| found.identify(Some(identity), |_| false).is_some())
}

/// A repair would hide a bug, so each one needs a fault that explains it.
fn check_notice(cluster: &mut Cluster, member: usize, notice: &Notice) -> Check {
    cluster.log(member, Category::Members, format_args!("reports: {notice}"));
    let host = &mut cluster.hosts[member];
    match notice {
        Notice::Bootstrapping | Notice::Joining(_) if host.wal_initialized => {
            return startup_violation(member, &"its WAL is missing");
        }
        Notice::RepairingWal(corruption, _) if !host.corrupted => {
            return startup_violation(member, corruption);
        }
        Notice::RepairingWal(_, lost) => {
            host.repaired = true;
            cluster.out.count(Counter::CorruptionDetected);
            cluster.out.count(Counter::WalsRepaired);
            cluster.out.add(Counter::EntriesLost, u64::from(lost.is_some()));
        }
        Notice::RebuildingBackend(cause) | Notice::FetchingBackend(cause) if !host.backend_lost => {
            return startup_violation(member, cause);
        }
        Notice::TornTail(_) => cluster.out.count(Counter::TornTails),
        Notice::ResumingSnapshot(_) => cluster.out.count(Counter::SnapshotsResumed),
        _ => {}
    }
    Ok(())
}

fn fail_startup(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    error: &StartError,
) -> Check {
    let host = &cluster.hosts[member];
    match error.kind {
        ErrorKind::StateLost if host.corrupted => {
            cluster.out.count(Counter::CorruptionDetected);
            process::reject_startup(cluster, hooks, member, error);
        }
        ErrorKind::Version(too_old) => {
            releases::replace_release(cluster, hooks, member, too_old);
        }
        ErrorKind::Rejected(_, it)
            if it.reason == RejectReason::Removed && host.removal_requested =>
        {
            membership::retire_removed(cluster, hooks, member);
        }
        _ => return startup_violation(member, error),
    }
    Ok(())
}

fn finish_startup(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    started: Box<Started>,
) -> Check {
    hooks.checker.on_wal_recovered(cluster, member, &started.wal)?;
    // A member with a new data directory must wait until its peers accept it.
    admission::begin_admission(cluster, hooks, member, started)
}
