//! Retries the operator's membership changes, and waits until the cluster has settled.
//!
//! It has settled when the expected members are connected, agree on the membership, and have
//! applied a new write. Each must then have all writes that were acknowledged before.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::{Member as MemberInfo, RangeRequest};
use quorate_core::api::wire::member_change::Change;
use quorate_core::api::wire::{MemberChange, command};
use quorate_core::quorum::Configuration;
use quorate_core::startup::AdmissionState;
use quorate_core::store::{Step, Store};
use quorate_core::types::NodeId;

use super::cluster::{Check, Cluster};
use crate::base::violation::{Invariant, Violation};

/// Ticks between two checks of whether the cluster has settled.
const POLL: u64 = 5;
const MAX_POLLS: u64 = 200;

/// The expected members, by machine.
type Members = BTreeMap<usize, MemberInfo>;

/// The membership changes since the cluster last settled.
#[derive(Default)]
pub(super) struct Pending {
    pub changes: Vec<Change>,
    /// The machine of the member that is being removed.
    pub leaving: Option<usize>,
}

impl Pending {
    /// Lets `ticks` pass.
    pub(crate) fn advance(&self, cluster: &mut Cluster, members: &Members, ticks: u64) -> Check {
        (0..=ticks / POLL).try_for_each(|poll| {
            self.propose(cluster, members, poll);
            cluster.pass(POLL.min(ticks - poll * POLL))
        })
    }

    pub(crate) fn settle(&self, cluster: &mut Cluster, members: &Members) -> Check {
        let before = cluster.acknowledged.len();
        let mut obstacle = String::new();
        for poll in 0..MAX_POLLS {
            self.propose(cluster, members, poll);
            cluster.pass(POLL)?;
            match self.check_settled(cluster, members, before) {
                Ok(()) => return check_writes(cluster, members, before),
                Err(found) => obstacle = found,
            }
        }
        let ticks = POLL * MAX_POLLS;
        let what = format!("all members must serve within {ticks} ticks of a step: {obstacle}");
        Violation::of(Invariant::Liveness, what)
    }

    /// Sends the first change that has not taken effect to one of the members.
    fn propose(&self, cluster: &mut Cluster, members: &Members, poll: u64) -> Option<()> {
        let (last, earlier) = self.changes.split_last()?;
        let mut machines = reachable(cluster, members);
        // A member may have to add its own successor.
        machines.extend(self.leaving.filter(|_| !earlier.is_empty()));
        let machine = &mut cluster.machines[machines[poll as usize % machines.len()]];
        let member = machine.member_mut().filter(|it| it.has_leader())?;
        let change = earlier.iter().find(|it| !has_applied(&member.store, it)).unwrap_or(last);
        let change = Some(change.clone());
        let change = MemberChange { change, most_learners: 3, ..Default::default() };
        member.propose(command::Action::MemberChange(change));
        Some(())
    }

    fn check_settled(
        &self,
        cluster: &Cluster,
        members: &Members,
        writes: usize,
    ) -> Result<(), String> {
        let machines = reachable(cluster, members);
        let stores = machines.iter().map(|at| store_of(cluster, *at));
        let stores = stores.collect::<Result<Vec<_>, _>>()?;
        let key = cluster.acknowledged.get(writes);
        let key = key.ok_or("no member acknowledged a put; expected at least one")?;
        for (at, store) in machines.iter().zip(stores) {
            let n = at + 1;
            self.check_membership(store, members).map_err(|found| format!("n{n} {found}"))?;
            if let Some(to) = machines.iter().find(|to| *to != at && !cluster.has_dialed(*at, **to))
            {
                return Err(format!("n{n} has no connection to n{}; expected one", to + 1));
            }
            if !contains(store, key) {
                return Err(format!("n{n} lacks the new key {key:?}; expected it to catch up"));
            }
        }
        Ok(())
    }

    fn check_membership(&self, store: &Store, members: &Members) -> Result<(), String> {
        let voters = members.values().filter(|it| !it.is_learner).map(|it| NodeId(it.id));
        let (found, expected) = (store.configuration(), Configuration::of(voters));
        if *found != expected {
            return Err(format!("has \"{found}\"; expected \"{expected}\""));
        }
        let (found, expected) = (store.members().len(), members.len());
        if found != expected {
            return Err(format!("lists {found} members; expected {expected}"));
        }
        if let Some(change) = self.changes.iter().find(|it| !has_applied(store, it)) {
            return Err(format!("has not applied {change:x?}; expected it to be committed"));
        }
        match members.iter().find(|(_, member)| !store.has_published(NodeId(member.id))) {
            Some((at, _)) => Err(format!("lists no client URL of n{}; expected one", at + 1)),
            None => Ok(()),
        }
    }
}

pub(super) fn contains(store: &Store, key: &Bytes) -> bool {
    let request = RangeRequest { key: key.clone(), ..Default::default() };
    matches!(store.range(&request, None, usize::MAX), Ok(Step::Done(found)) if found.count == 1)
}

fn check_writes(cluster: &mut Cluster, members: &Members, count: usize) -> Check {
    // A lagging member may acknowledge an earlier write after a later one.
    cluster.pass(2 * POLL)?;
    for at in reachable(cluster, members) {
        let store = store_of(cluster, at).expect("a member that exits fails the run");
        let mut lost = cluster.acknowledged[..count].iter().filter(|key| !contains(store, key));
        if let Some(key) = lost.next() {
            let (n, found) = (at + 1, count - 1 - lost.count());
            let what = format!(
                "acknowledged writes must survive: n{n} has {found} of {count} keys, and lacks \
                 {key:?}; expected all"
            );
            return Violation::of(Invariant::Durability, what);
        }
    }
    Ok(())
}

fn store_of(cluster: &Cluster, at: usize) -> Result<&Store, String> {
    let machine = &cluster.machines[at];
    match machine.member() {
        Some(member) if member.admission.state() == AdmissionState::Admitted => Ok(&member.store),
        Some(_) | None => Err(format!("n{} {}; expected it to serve", at + 1, machine.process)),
    }
}

fn reachable(cluster: &Cluster, members: &Members) -> Vec<usize> {
    members.keys().copied().filter(|at| !cluster.machines[*at].partitioned).collect()
}

fn has_applied(store: &Store, change: &Change) -> bool {
    let listed = |id: u64| store.members().iter().find(|member| member.id == id);
    let (id, is_visible) = match change {
        Change::Add(member) => (member.id, listed(member.id).is_some()),
        Change::Promote(id) => (*id, listed(*id).is_some_and(|member| !member.is_learner)),
        Change::Remove(id) => (*id, false),
        Change::Update(_) => unreachable!("no step changes a peer URL"),
    };
    is_visible || store.has_removed(NodeId(id))
}
