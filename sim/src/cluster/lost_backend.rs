//! Supports a member that has lost its backend and fetches the keyspace from a peer.
//!
//! Peers that run the previous release do not understand that request, and must not receive it.

use quorate_core::member::Input;
use quorate_core::version::Release;

use super::Cluster;
use crate::base::counters::Counter;
use crate::base::ids::id;

/// Informs a member without a backend which peers support keyspace requests.
pub(crate) fn report_peer_releases(cluster: &mut Cluster, member: usize) {
    for other in (0..cluster.hosts.len()).filter(|other| *other != member) {
        if cluster.hosts[other].is_spare {
            continue;
        }
        let release = (!cluster.runs_old_release(other)).then_some(Release::FIRST);
        if let Some(running) = cluster.hosts[member].running() {
            running.inbox.push(Input::PeerRelease(id(other), release));
        }
    }
}

/// Updates all members without a backend after a process has started, possibly with another
/// release.
pub(crate) fn refresh_peer_releases(cluster: &mut Cluster) {
    if !cluster.has_old_release(cluster) {
        return;
    }
    let lost = |member: &usize| cluster.hosts[*member].backend_lost;
    let fetching: Vec<usize> = (0..cluster.hosts.len()).filter(lost).collect();
    fetching.into_iter().for_each(|member| report_peer_releases(cluster, member));
}

/// Records that a member has a backend again, if it had lost it.
pub(crate) fn mark_recovered(cluster: &mut Cluster, member: usize) {
    if std::mem::take(&mut cluster.hosts[member].backend_lost) {
        cluster.out.count(Counter::StoresReplaced);
    }
}
