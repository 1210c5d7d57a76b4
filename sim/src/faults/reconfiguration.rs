//! Membership changes that an operator requests during a run.

use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::wire::MemberChange;
use quorate_core::api::wire::member_change::Change;
use quorate_core::router::Request;

use super::{data_loss, quorum_guard};
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::cluster::event::Event;
use crate::cluster::origin::CallOrigin;
use crate::cluster::{Cluster, Name};
use crate::env::data_directory::DataDirectory;
use crate::plan::MemberOp;
use crate::workloads::operator;

/// Sends a membership change to the leader, or to any running member if there is none.
pub(crate) fn change_members(cluster: &mut Cluster, number: u32, op: MemberOp, target: usize) {
    match op {
        MemberOp::Return => return start_removed(cluster, target),
        MemberOp::Add | MemberOp::AddLearner => wipe_removed(cluster, target),
        MemberOp::Remove if quorum_guard::must_keep(cluster, target) => {
            return super::skip(cluster, number, Some(target));
        }
        MemberOp::Remove | MemberOp::Promote | MemberOp::Update => {}
    }
    let target_id = id(target).0;
    let member = |is_learner| Member {
        id: target_id,
        peer_ur_ls: vec![format!("sim://{}", Name(target))],
        is_learner,
        ..Member::default()
    };
    let change = match op {
        MemberOp::Add => Change::Add(member(false)),
        MemberOp::AddLearner => Change::Add(member(true)),
        MemberOp::Promote => Change::Promote(target_id),
        MemberOp::Remove => Change::Remove(target_id),
        MemberOp::Return | MemberOp::Update => Change::Update(Member {
            peer_ur_ls: vec![updated_url(number, target)],
            ..member(false)
        }),
    };
    let strict = cluster.keyed_rng("strict").of(u64::from(number)).below(2) == 0;
    let change =
        MemberChange { change: Some(change), strict, most_learners: 2, ..MemberChange::default() };
    let runs = |host: &usize| cluster.hosts[*host].store().is_some();
    let Some(recipient) = cluster.leader().or_else(|| (0..cluster.hosts.len()).find(runs)) else {
        return;
    };
    let call = operator::root_call(cluster, Request::ChangeMembers(change));
    cluster.submit(recipient, CallOrigin::MemberChange, call);
    if let Some(running) = cluster.hosts[recipient].running() {
        running.member_changes += 1;
    }
}

fn updated_url(number: u32, target: usize) -> String {
    format!("sim://{}/{number}", Name(target))
}

/// Whether the most recent member list is as a change would leave it.
pub(crate) fn is_applied(cluster: &Cluster, number: u32, op: MemberOp, target: usize) -> bool {
    let stores = cluster.hosts.iter().filter_map(|host| host.store());
    let Some(store) = stores.max_by_key(|store| store.applied().index) else { return false };
    let listed = store.members().iter().find(|member| member.id == id(target).0);
    match op {
        MemberOp::Add | MemberOp::AddLearner | MemberOp::Return => listed.is_some(),
        MemberOp::Promote => listed.is_some_and(|member| !member.is_learner),
        MemberOp::Remove => store.has_removed(id(target)),
        MemberOp::Update => listed.is_some_and(|it| it.peer_ur_ls == [updated_url(number, target)]),
    }
}

/// Restarts a removed member with its existing data.
fn start_removed(cluster: &mut Cluster, member: usize) {
    if std::mem::take(&mut cluster.hosts[member].removed) {
        cluster.hosts[member].retired = false;
        cluster.out.count(Counter::RemovedStarted);
        cluster.schedule_at(cluster.now, Event::Start { host: member });
    }
}

/// Wipes a removed machine before it is added again, as an operator would. The cluster remembers
/// its ID, and must reject it.
fn wipe_removed(cluster: &mut Cluster, member: usize) {
    let added = member >= cluster.plan.settings.members as usize;
    if added && std::mem::take(&mut cluster.hosts[member].removed) {
        data_loss::replace_directory(cluster, member, DataDirectory::default());
        (cluster.hosts[member].wal_initialized, cluster.hosts[member].is_spare) = (false, true);
    }
}
