//! Supports a member that has lost its backend and fetches the keyspace from a peer.
//!
//! Peers that run the previous release do not understand that request, and must not receive it.

use quorate_core::member::Input;
use quorate_core::version::Release;

use super::Cluster;
use crate::base::counters::Counter;
use crate::base::ids::id;

/// Informs a member without a backend which peers support keyspace requests.
pub fn tell_who_may_be_asked(cluster: &mut Cluster, member: usize) {
    for other in (0..cluster.hosts.len()).filter(|other| *other != member) {
        if cluster.hosts[other].in_reserve {
            continue;
        }
        let release = (!cluster.is_former(other)).then_some(Release::FIRST);
        if let Some(running) = cluster.hosts[member].running() {
            running.inbox.push(Input::Runs(id(other), release));
        }
    }
}

/// Updates all members without a backend after a process has started, possibly with another
/// release.
pub fn tell_those_without_store(cluster: &mut Cluster) {
    if !cluster.has_former(cluster) {
        return;
    }
    let lost = |member: &usize| cluster.hosts[*member].store_lost;
    let asking: Vec<usize> = (0..cluster.hosts.len()).filter(lost).collect();
    asking.into_iter().for_each(|member| tell_who_may_be_asked(cluster, member));
}

/// Records that a member has a backend again, if it had lost it.
pub fn store_is_replaced(cluster: &mut Cluster, member: usize) {
    if std::mem::take(&mut cluster.hosts[member].store_lost) {
        cluster.out.count(Counter::StoresReplaced);
    }
}
