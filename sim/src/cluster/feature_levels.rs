//! The feature level that each process supports, and what it knows of its peers' levels.
//!
//! As in the server, a process starts knowing only its own level, and learns the others from
//! handshakes. A process at the base level is upgraded when a peer rejects it, when it exits at
//! data that it cannot read, or when the faults end.

use prost::Message as _;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::feature::{FeatureLevel, ReportedLevels};
use quorate_core::raft::Entry;
use quorate_core::request::check_txn;
use quorate_timeline::Category;

use super::event::Event;
use super::hooks::Hooks;
use super::timeline::Phase;
use super::{Cluster, process};
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::time::{MILLI, Micros};

/// The downtime of an upgrade.
const UPGRADE_DOWNTIME: Micros = 100 * MILLI;
/// The number of restarts per million that are rollbacks, with `feature-rollbacks`.
const ROLLBACK_PPM: u32 = 300_000;

/// The state of a machine's latest process.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProcessLevels {
    is_base_level: bool,
    needs_upgrade: bool,
    reported: ReportedLevels,
    /// With `network messages`, the boot of each peer at the latest handshake.
    met: Vec<Option<u64>>,
}

/// Chooses the level of a process that starts.
pub(crate) fn start(cluster: &mut Cluster, member: usize) {
    let (settings, boot) = (&cluster.plan.settings, cluster.hosts[member].boots);
    if !settings.feature_levels {
        return;
    }
    let is_chosen = if boot == 1 {
        member + settings.base_level_count as usize >= cluster.hosts.len()
    } else {
        settings.feature_rollbacks
            && !cluster.levels[member].needs_upgrade
            && cluster.keyed_rng("rollback").of(member as u64).of(boot).happens(ROLLBACK_PPM)
    };
    let is_base_level = is_chosen && cluster.timeline.phase == Phase::Safety;
    let met = vec![None; cluster.hosts.len()];
    cluster.levels[member] = ProcessLevels { is_base_level, met, ..ProcessLevels::default() };
    let own = supported(cluster, member);
    cluster.levels[member].reported.note(id(member), own);
    if is_base_level {
        cluster.log(member, Category::Members, format_args!("supports only feature level {own}"));
    }
}

/// The highest level that a member's latest process supports.
pub(crate) fn supported(cluster: &Cluster, member: usize) -> FeatureLevel {
    if cluster.levels[member].is_base_level || !cluster.plan.settings.feature_levels {
        FeatureLevel::BASE
    } else {
        FeatureLevel::LATEST
    }
}

/// The levels that a member has learned, unless its release predates them.
pub(crate) fn reported(cluster: &Cluster, member: usize) -> Option<ReportedLevels> {
    (supported(cluster, member) > FeatureLevel::BASE)
        .then(|| cluster.levels[member].reported.clone())
}

/// A member receives the level of a peer in a handshake.
pub(crate) fn handshake(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, peer: usize) {
    let Some(store) = cluster.hosts[member].store() else { return };
    let level = supported(cluster, peer);
    if level < store.feature_level() {
        cluster.levels[peer].needs_upgrade = true;
    } else {
        cluster.levels[member].reported.note(id(peer), level);
        cluster.report(hooks.checker.on_handshake(cluster, member, peer));
    }
}

/// Runs after each turn of consensus, and so before the entries of that turn are applied.
pub(crate) fn after_turn(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    if !cluster.plan.settings.feature_levels {
        return;
    }
    if !cluster.plan.settings.has_peer_connections() {
        meet_reachable_peers(cluster, hooks, member);
    }
    let levels = &cluster.levels[member];
    let Some(running) = cluster.hosts[member].as_running().filter(|_| levels.is_base_level) else {
        return;
    };
    if levels.needs_upgrade
        || running.store.feature_level() > FeatureLevel::BASE
        || running.entries.iter().any(exceeds_base_level)
    {
        cluster.out.count(Counter::ReleasesRejected);
        upgrade(cluster, hooks, member);
    }
}

/// Restarts a member with the latest release, if it runs at the base level.
pub(crate) fn upgrade(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    if cluster.levels[member].is_base_level && cluster.hosts[member].process.is_some() {
        cluster.log(
            member,
            Category::Members,
            format_args!("is upgraded to feature level {}", FeatureLevel::LATEST),
        );
        cluster.levels[member].needs_upgrade = true;
        process::crash(cluster, hooks, member, false);
        cluster.schedule_after(UPGRADE_DOWNTIME, Event::Start { host: member });
    }
}

fn meet_reachable_peers(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    for peer in (0..cluster.hosts.len()).filter(|peer| *peer != member) {
        let boot = cluster.hosts[peer].boot();
        if cluster.levels[member].met[peer] != boot
            && cluster.hosts[peer].as_running().is_some()
            && cluster.network.is_open(member, peer)
        {
            cluster.levels[member].met[peer] = boot;
            handshake(cluster, hooks, member, peer);
        }
    }
}

fn exceeds_base_level(entry: &Entry) -> bool {
    let action = Command::decode(entry.command.clone()).unwrap_or_default().action;
    matches!(action, Some(Action::Txn(txn)) if check_txn(&txn, usize::MAX).is_err())
}
