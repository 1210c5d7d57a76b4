//! Corrupts or deletes a member's WAL, backend or data directory, or restores a stale copy.
//!
//! At most a minority of the members is affected. Otherwise the plan itself would destroy the
//! cluster. Backends are the exception, because a WAL or a single peer can replace them.

use quorate_timeline::Category;

use super::{quorum_guard, skip};
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::spec;
use crate::base::time::MILLI;
use crate::cluster::event::Event;
use crate::cluster::hooks::Hooks;
use crate::cluster::host::Host;
use crate::cluster::{Cluster, admission, process};
use crate::env::data_directory::DataDirectory;
use crate::env::disk::Disk;
use crate::plan::Files;

/// The file in which a repaired WAL records what it had acknowledged.
const PROMISED_FILE: &str = "promised.wal";

/// Kills a member, and flips a bit in one of its files or deletes its WAL, unless too many members
/// have already lost data.
pub(crate) fn corrupt(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    files: Files,
    fault: u32,
) {
    let is_new = files == Files::WholeWal && !admission::has_joined(cluster, member);
    if is_spared(cluster, member) || !cluster.hosts[member].wal_initialized || is_new {
        return skip(cluster, fault, Some(member));
    }
    process::crash(cluster, hooks, member, false);
    let rng = cluster.keyed_rng("corruption").of(u64::from(fault));
    let base = cluster.raft_model.log(member).base.index;
    let host = &mut cluster.hosts[member];
    if files == Files::WholeWal {
        (host.corrupted, host.needs_repair, host.data.log) = (true, true, Disk::default());
        cluster.out.count(Counter::WalsLost);
        return cluster.log(member, Category::Faults, format_args!("has lost its log"));
    }
    let disk = if files == Files::Snapshot { &mut host.data.snapshots } else { &mut host.data.log };
    let among = |name: &str| files != Files::WalSegments || name != PROMISED_FILE;
    let Some((name, offset)) = disk.rot(among, rng) else { return };
    if files != Files::Snapshot {
        (host.corrupted, host.needs_repair) = (true, true);
    }
    // Until a snapshot is in the backend, the keyspace consists of its file and the WAL record that
    // names it. If either is corrupted, only a peer can supply the keyspace.
    host.backend_lost |= host.data.synced_position().index < base;
    cluster.out.count(Counter::BitsFlipped);
    cluster.log(member, Category::Faults, format_args!("has rot in {name} at {offset}"));
}

/// Whether this member must not lose data, because too many already have. During bootstrap no
/// member may, because those that have not joined need a quorum of those that have.
fn is_spared(cluster: &Cluster, member: usize) -> bool {
    if cluster.may_reconfigure {
        return !quorum_guard::can_lose(cluster, member);
    }
    let lost = Host::has_lost_data;
    if !(0..cluster.hosts.len())
        .all(|member| lost(&cluster.hosts[member]) || admission::has_joined(cluster, member))
    {
        return true;
    }
    let max_lost = (cluster.hosts.len() - 1) / 2;
    (0..cluster.hosts.len()).filter(|it| *it == member || lost(&cluster.hosts[*it])).count()
        > max_lost
}

/// Kills a member and deletes its data directory. This is skipped until every initial member has
/// voted or followed a leader. Otherwise such members could unknowingly bootstrap the cluster
/// again, together with the wiped one.
pub(crate) fn wipe(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, fault: u32) {
    let initial_count = cluster.plan.settings.members as usize;
    let all_promised = (0..initial_count).all(|member| cluster.raft_model.has_promised(member));
    if is_spared(cluster, member) || !all_promised || would_bootstrap_again(cluster, member) {
        return skip(cluster, fault, Some(member));
    }
    process::crash(cluster, hooks, member, false);
    replace_directory(cluster, member, DataDirectory::default());
    cluster.hosts[member].wal_initialized = false;
    cluster.out.count(Counter::DirectoriesLost);
    cluster.log(member, Category::Faults, format_args!("has lost its data directory"));
}

/// Whether at least half of the initial members would have lost their directories. They could not
/// distinguish that from a first bootstrap, however the cluster has changed since.
fn would_bootstrap_again(cluster: &Cluster, member: usize) -> bool {
    let initial_count = cluster.plan.settings.members as usize;
    let lost = cluster.hosts[..initial_count].iter().filter(|host| host.data_lost).count();
    member < initial_count && lost + 1 > (initial_count - 1) / 2
}

/// Kills a member, copies its data directory and restarts it. The sole voter of a cluster that may
/// grow is not copied: with that copy it would become leader before any peer could reject it.
pub(crate) fn copy_directory(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    process::crash(cluster, hooks, member, false);
    let alone = cluster.may_reconfigure && cluster.raft_model.has_one_voter();
    let host = &mut cluster.hosts[member];
    host.copy = (!alone).then(|| Box::new(host.data.clone()));
    host.copy_is_corrupted = host.corrupted;
    host.copy_has_wal = host.wal_initialized;
    host.copy_lacks_backend = host.backend_lost;
    cluster.schedule_after(MILLI, Event::Start { host: member });
}

/// Kills a member and restores the copy of its data directory. This is skipped unless every peer
/// has seen a later start of the member, because a peer that has not could mistake the copy for the
/// current state.
pub(crate) fn restore_stale_copy(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    fault: u32,
) {
    let Some(copy) = cluster.hosts[member].copy.take() else { return };
    // A copy taken before the WAL was initialized is equivalent to an empty directory.
    if !cluster.hosts[member].copy_has_wal {
        wipe(cluster, hooks, member, fault);
        return cluster.schedule_after(MILLI, Event::Start { host: member });
    }
    admission::handshake_with_all(cluster, hooks, member);
    let others = (0..cluster.hosts.len())
        .filter(|other| *other != member && !cluster.hosts[*other].is_spare);
    if cluster.hosts[member].retired
        || is_spared(cluster, member)
        || !others.clone().all(|other| admission::knows_later_start(cluster, other, member, &copy))
    {
        return skip(cluster, fault, Some(member));
    }
    process::crash(cluster, hooks, member, false);
    replace_directory(cluster, member, *copy);
    cluster.hosts[member].corrupted |= cluster.hosts[member].copy_is_corrupted;
    cluster.hosts[member].needs_repair = cluster.hosts[member].copy_is_corrupted;
    cluster.hosts[member].backend_lost = cluster.hosts[member].copy_lacks_backend;
    cluster.out.count(Counter::OldCopiesRestored);
    cluster.log(member, Category::Faults, format_args!("has an older data directory"));
    cluster.schedule_after(MILLI, Event::Start { host: member });
}

pub(crate) fn replace_directory(cluster: &mut Cluster, member: usize, by: DataDirectory) {
    cluster.introduced.retain(|(by, _), _| *by != member); // It forgets its peers' starts.
    let host = &mut cluster.hosts[member];
    host.data = by;
    host.data_lost = true;
}

/// Whether all lost backends can be replaced if this member loses its own too. Each needs a
/// complete WAL, or a voter whose backend reaches the start of that WAL: without a quorum of
/// backends, there may be no leader to bring that voter up to date.
fn can_replace_backends(cluster: &Cluster, member: usize) -> bool {
    let members = || (0..cluster.hosts.len()).filter(|it| !cluster.hosts[*it].retired);
    let is_lost = |it: &usize| *it == member || cluster.hosts[*it].backend_lost;
    let has_wal = |it: usize| {
        let host = &cluster.hosts[it];
        !host.corrupted && !host.data_lost && admission::has_joined(cluster, it)
    };
    let is_replaceable = |lost: usize| {
        let base = cluster.raft_model.log(lost).base.index;
        let is_source = |peer: usize| {
            spec::is_voter(cluster.raft_model.configuration_of(lost), id(peer))
                && !cluster.hosts[peer].removal_requested
                && cluster.hosts[peer].data.synced_position().index >= base
        };
        base.0 == 0 || members().filter(|it| !is_lost(it)).any(is_source)
    };
    members().all(has_wal) && members().filter(is_lost).all(is_replaceable)
}

/// Kills a member and deletes its backend, unless the cluster could not recover from that.
pub(crate) fn lose_backend(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, fault: u32) {
    let can_recover = !is_spared(cluster, member) || can_replace_backends(cluster, member);
    if !can_recover || !cluster.hosts[member].wal_initialized {
        return skip(cluster, fault, Some(member));
    }
    process::crash(cluster, hooks, member, false);
    let host = &mut cluster.hosts[member];
    host.data.store.clear();
    host.data.store.sync();
    host.backend_lost = true;
    cluster.out.count(Counter::StoresLost);
    cluster.log(member, Category::Faults, format_args!("has lost its key space"));
}
