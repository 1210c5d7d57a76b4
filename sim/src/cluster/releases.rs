//! Runs members with different releases. A release that is too old for the cluster is replaced.

use std::collections::BTreeMap;

use quorate_core::member::Input;
use quorate_core::types::NodeId;
use quorate_core::version::{ClusterVersion, Release, ReleaseTooOld};
use quorate_timeline::Category;

use super::event::Event;
use super::hooks::Hooks;
use super::member_time::MemberTime;
use super::{Cluster, feature_levels, process};
use crate::base::counters::Counter;
use crate::base::ids::{id, index_of};
use crate::base::time::{MILLI, Micros};

/// The minor versions of release 3 that a process may run. Repetition weights the common ones.
const MINORS: [u64; 7] = [5, 6, 6, 7, 7, 7, 8];
/// The delay before a rejected process restarts with another release.
const RESTART_DELAY: Micros = 100 * MILLI;

/// The release that each member runs.
#[derive(Debug, Default)]
pub(crate) struct Releases {
    /// The release of each machine's current process, and every member's time when it started.
    pub runs: BTreeMap<usize, (Release, Vec<MemberTime>)>,
    /// The release that a machine's next process must run.
    pub wanted: BTreeMap<usize, Release>,
    /// The boot numbers of each pair of members when one last learned the other's release.
    pub met: BTreeMap<(usize, usize), (u64, u64)>,
}

/// Chooses the release of a starting process.
pub(crate) fn choose_release(cluster: &mut Cluster, member: usize) {
    feature_levels::start(cluster, member);
    if !cluster.has_versions() {
        return;
    }
    let rng = cluster.keyed_rng("release").of(member as u64).of(cluster.hosts[member].boots);
    let minor = MINORS[rng.below(MINORS.len() as u64) as usize];
    let wanted = cluster.releases.wanted.remove(&member);
    let release = wanted.unwrap_or(Release { major: 3, minor });
    let times = (0..cluster.hosts.len()).map(|it| cluster.time_of(it)).collect();
    cluster.releases.runs.insert(member, (release, times));
    cluster.log(member, Category::Members, format_args!("runs {release}"));
}

/// Restarts a member with a newer release if its own is too old for the cluster version.
pub(crate) fn exit_if_too_old(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let Some((release, _)) = cluster.releases.runs.get(&member) else { return };
    let store = cluster.hosts[member].store();
    let Some(Err(error)) = store.map(|store| store.version().admit(*release)) else { return };
    replace_release(cluster, hooks, member, error);
}

pub(crate) fn release_of(cluster: &Cluster, member: usize) -> Release {
    cluster.releases.runs.get(&member).map_or(Release::FIRST, |(release, _)| *release)
}

/// Restarts a member with a release that its cluster accepts.
pub(crate) fn replace_release(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    error: ReleaseTooOld,
) {
    cluster.log(member, Category::Members, format_args!("ends: {error}"));
    cluster.out.count(Counter::ReleasesRejected);
    cluster.releases.wanted.insert(member, error.cluster);
    process::crash(cluster, hooks, member, false);
    cluster.schedule_after(RESTART_DELAY, Event::Start { host: member });
}

/// Exchanges feature levels and releases after a turn of consensus.
pub(crate) fn tick(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    feature_levels::after_turn(cluster, hooks, member);
    if !cluster.has_versions() {
        return;
    }
    report_releases(cluster, member);
    hooks.callers.on_release_tick(cluster, member);
}

/// Reports its own and each reachable peer's release to a member, once per pair of boots.
fn report_releases(cluster: &mut Cluster, member: usize) {
    let Some(own) = cluster.hosts[member].boot() else { return };
    for other in 0..cluster.hosts.len() {
        let Some(boot) = cluster.hosts[other].boot() else { continue };
        let reached = other == member || cluster.network.is_open(member, other);
        let met = Some(&(own, boot)) == cluster.releases.met.get(&(member, other));
        let Some((release, _)) = cluster.releases.runs.get(&other).filter(|_| reached && !met)
        else {
            continue;
        };
        let Some(running) = cluster.hosts[member].running() else { return };
        running.inbox.push(Input::PeerRelease(id(other), *release));
        cluster.releases.met.insert((member, other), (own, boot));
    }
}

/// Whether the cluster version equals the oldest release that a member runs. If a listed member is
/// retired, its next release is unknown, so the version stays as it is.
pub(crate) fn version_is_settled(cluster: &Cluster) -> bool {
    let store = cluster.leader().and_then(|leader| cluster.hosts[leader].store());
    let Some(store) = store.filter(|_| cluster.has_versions()) else { return true };
    let listed = || store.members().iter().map(|member| index_of(NodeId(member.id)));
    let runs = listed().filter_map(|member| cluster.releases.runs.get(&member));
    let earliest = runs.map(|(release, _)| *release).min();
    let ClusterVersion { release, target } = store.version();
    listed().any(|member| cluster.hosts[member].retired)
        || target.is_none() && Some(release) == earliest
}
