//! Decides which members can lose data or be removed while the membership changes.
//!
//! Raft guarantees progress only while a quorum is intact. Any configuration in any log may take
//! effect, and a member that is being removed may leave at any time, so in each configuration
//! the intact voters that stay must outnumber the members that have lost data. They are then a
//! majority once the removals complete, though not necessarily before.

use crate::base::ids::{id, index_of};
use crate::cluster::Cluster;

/// Whether the cluster can still make progress if this member also loses its data.
pub(crate) fn can_lose(cluster: &Cluster, member: usize) -> bool {
    let is_lost = |host: usize| host == member || cluster.hosts[host].has_lost_data();
    intact_outnumber_lost(cluster, is_lost, |_| false)
}

/// Returns whether the intact voters need this member to outnumber those that have lost data. If
/// not, marks the member as being removed.
pub(crate) fn must_keep(cluster: &mut Cluster, member: usize) -> bool {
    let is_lost = |host: usize| cluster.hosts[host].has_lost_data();
    let any = (0..cluster.hosts.len()).any(is_lost);
    if any && !is_lost(member) && !intact_outnumber_lost(cluster, is_lost, |host| host == member) {
        return true;
    }
    cluster.hosts[member].removal_requested = true;
    false
}

fn intact_outnumber_lost(
    cluster: &Cluster,
    is_lost: impl Fn(usize) -> bool,
    is_leaving: impl Fn(usize) -> bool,
) -> bool {
    let all = 0..cluster.hosts.len();
    let lost = all.filter(|host| is_lost(*host) && !is_removed(cluster, *host)).count();
    let is_intact =
        |host: usize| !is_lost(host) && !is_leaving(host) && !cluster.hosts[host].removal_requested;
    cluster
        .raft_model
        .voter_sets()
        .into_iter()
        .all(|voters| voters.iter().filter(|voter| is_intact(index_of(**voter))).count() > lost)
}

/// Whether any store has applied the member's removal, which is permanent.
fn is_removed(cluster: &Cluster, member: usize) -> bool {
    let stores = cluster.hosts.iter().filter_map(|host| host.store());
    stores.into_iter().any(|store| store.has_removed(id(member)))
}
