//! Starts the machines of added members, and stops those of removed members.

use quorate_core::api::etcdserverpb::Member;
use quorate_core::startup::RejectReason;
use quorate_core::types::NodeId;

use super::event::Event;
use super::hooks::Hooks;
use super::host::Host;
use super::{Cluster, links, process};
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::time::{Micros, SECOND};

/// An added machine is started within this time.
const MAX_START_DELAY: Micros = SECOND;
/// The longest that a removed member keeps running.
const MAX_EXIT_DELAY: Micros = SECOND;

/// Handles an applied membership change: updates the links and the corruption check, and starts
/// added machines.
pub(crate) fn members_changed(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let Some(store) = cluster.hosts[member].store() else { return };
    let listed: Vec<usize> = store.members().iter().map(|member| member.id as usize - 1).collect();
    let ids = listed.iter().map(|member| id(*member)).collect();
    let urls: Vec<Vec<String>> =
        store.members().iter().map(|member| member.peer_ur_ls.clone()).collect();
    for (peer, urls) in listed.iter().zip(urls) {
        links::update_peer_urls(cluster, hooks, member, *peer, &urls);
    }
    for added in listed {
        if std::mem::take(&mut cluster.hosts[added].is_spare) {
            cluster.hosts[added].retired = false;
            cluster.out.count(Counter::MembersAdded);
            let after = cluster.keyed_rng("added").of(added as u64).below(MAX_START_DELAY);
            cluster.hosts[added].added_at = cluster.now + after;
            cluster.schedule_after(after, Event::Start { host: added });
        }
    }
    if let Some(check) = cluster.hosts[member].running().and_then(|it| it.corruption_check.as_mut())
    {
        check.set_members(ids);
    }
}

/// Whether a reachable member knows that this one was removed, and would report that when dialed.
fn can_learn_of_removal(cluster: &Cluster, member: usize) -> bool {
    cluster.may_reconfigure
        && (0..cluster.hosts.len()).any(|by| {
            cluster.hosts[by].store().is_some_and(|store| store.has_removed(id(member)))
                && cluster.network.is_open(member, by)
        })
}

/// Stops a removed member, a random time after it could have learned of its removal.
pub(crate) fn exit_if_removed(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    if !can_learn_of_removal(cluster, member) {
        return;
    }
    let now = cluster.now;
    let since = *cluster.hosts[member].removal_visible_at.get_or_insert(now);
    let rng = cluster.keyed_rng("removal delay").of(member as u64).of(cluster.hosts[member].boots);
    if now >= since + rng.below(MAX_EXIT_DELAY) {
        retire_removed(cluster, hooks, member);
    }
}

/// Stops a removed member permanently.
pub(crate) fn retire_removed(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    cluster.out.count(Counter::MembersRemoved);
    process::retire(cluster, hooks, member, RejectReason::Removed);
    let host = &mut cluster.hosts[member];
    host.removed = true;
    host.removal_visible_at.get_or_insert(cluster.now);
}

/// Whether the voter set matches the member list, and no membership change is pending. A pending
/// request may reach the leader seconds after the faults, and cause a leadership transfer.
pub(crate) fn members_are_settled(cluster: &Cluster) -> bool {
    if cluster.hosts.iter().any(Host::has_pending_member_change) {
        return false;
    }
    let Some(store) = cluster.leader().and_then(|leader| cluster.hosts[leader].store()) else {
        return false;
    };
    let configuration = store.configuration();
    let is_settled = |member: &Member| {
        let votes = configuration.voters.contains(&NodeId(member.id));
        // A rejected member may never have become a voter.
        votes != member.is_learner || (!votes && cluster.hosts[member.id as usize - 1].retired)
    };
    !configuration.is_joint() && store.members().iter().all(is_settled)
}
