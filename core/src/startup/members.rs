//! The membership that a data directory records. The backend lags behind the WAL by a few
//! seconds, so both are consulted.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;

use prost::Message;

use super::report::{ErrorKind, StartError};
use super::{RejectReason, Rejection};
use crate::api::etcdserverpb::Member;
use crate::api::wire::Command;
use crate::api::wire::command::Action;
use crate::entry::Entry;
use crate::quorum::Configuration;
use crate::request::changes_members;
use crate::store::Store;
use crate::types::{Index, NodeId};
use crate::wal::Recovered;

/// Applies all entries of the WAL to `store`, committed or not.
#[must_use]
pub fn replayed(mut store: Store, wal: &Recovered) -> Store {
    for entry in unapplied(&store, &wal.entries) {
        store.replay(entry);
    }
    store
}

/// Returns the members according to the backend and the WAL, or none if both lack the entry that
/// adds this member.
pub(super) fn recorded(store: &Store, wal: &Recovered) -> Result<Vec<Member>, StartError> {
    let own = wal.identity.member;
    let known = match store.members() {
        [] => initial(wal).ok_or_else(|| {
            let cause = "neither the backend nor the WAL lists the members of this cluster";
            ErrorKind::Mismatch.because(cause.into()).with_remedy("restore a backup")
        })?,
        members => members.to_vec(),
    };
    let changes = unapplied(store, &wal.entries).iter().any(|it| changes_members(&it.command));
    if find(&known, own).is_some() && !changes {
        return Ok(known);
    }
    if store.has_removed(own) {
        return Err(StartError::rejected(own, Rejection::new(own, RejectReason::Removed)));
    }
    let mut members = last_list(store.clone(), &wal.entries, own);
    if find(&known, own).is_some() {
        // The removal of a peer may be uncommitted too.
        for old in known {
            if members.iter().all(|new| new.id != old.id && new.peer_ur_ls != old.peer_ur_ls) {
                members.push(old);
            }
        }
    }
    Ok(members)
}

/// Returns the last member list that includes `own`. A later removal may be uncommitted, in which
/// case the peers still need this member. If it is committed, the handshake reports it.
fn last_list(mut store: Store, entries: &[Entry], own: NodeId) -> Vec<Member> {
    let mut last = Vec::new();
    for entry in unapplied(&store, entries) {
        store.replay(entry);
        if find(store.members(), own).is_some() && last != store.members() {
            last = store.members().to_vec();
        }
    }
    last
}

/// Returns the initial members, if the WAL has all entries and none of them changes the membership.
pub(super) fn unchanged(wal: &Recovered) -> Option<Vec<Member>> {
    let changes = |entry: &Entry| {
        changes_members(&entry.command) || Configuration::in_command(&entry.command).is_some()
    };
    initial(wal).filter(|_| !wal.entries.iter().skip(1).any(changes))
}

fn initial(wal: &Recovered) -> Option<Vec<Member>> {
    configured(wal.entries.first().filter(|entry| entry.index == Index(1))?)
}

/// Returns the members in an entry that bootstraps a cluster or forces a new one.
pub(super) fn configured(entry: &Entry) -> Option<Vec<Member>> {
    Configuration::in_command(&entry.command)?; // Avoids decoding ordinary entries.
    let action = Command::decode(entry.command.clone()).ok()?.action?;
    let Action::Configuration(configuration) = action else { return None };
    Some(configuration.members)
}

/// If the latest configuration makes this member the sole voter, returns the voters of all
/// configurations since the backend's.
pub(super) fn sole_voter(store: &Store, wal: &Recovered) -> Option<BTreeSet<NodeId>> {
    let mut latest = store.configuration().clone();
    let mut former = BTreeSet::new();
    for entry in unapplied(store, &wal.entries) {
        if let Some(next) = Configuration::in_command(&entry.command) {
            former.extend(latest.all());
            latest = next;
        }
    }
    // Entries lost to corruption may have added voters. Such a member does not campaign.
    let is_sole = latest.all().eq([wal.identity.member]) && wal.lost_through.is_none();
    is_sole.then_some(former)
}

/// Rejects a directory whose flags advertise the peer URLs of another member. In every other
/// respect the data takes precedence over the flags (BO-1).
pub(super) fn check(
    members: &[Member],
    own: NodeId,
    root: &str,
    advertised: impl Fn(&[Member]) -> Vec<NodeId>,
) -> Result<(), StartError> {
    let Some(listed) = find(members, own) else {
        let cause = format!("{root} belongs to member {own}, which is not in its own member list");
        let remedy = "it was removed, or has not received the entry that adds it: if member list \
                      shows its peer URLs, start it with empty data and WAL directories and \
                      --initial-cluster-state existing; use --force-new-cluster only on a member \
                      that has served clients";
        return Err(StartError::wrong_member(cause, remedy));
    };
    // Several members match if a stopped peer's name still resolves to our address.
    let matching = advertised(members);
    let other = matching.first().and_then(|id| find(members, *id));
    let Some(other) = other.filter(|_| !matching.contains(&own)) else { return Ok(()) };
    let cause = format!(
        "data directory {root} belongs to member {own} ({}, peer URLs {}), but \
         --initial-advertise-peer-urls {} belongs to member {} ({})",
        listed.name,
        listed.peer_ur_ls.join(","),
        other.peer_ur_ls.join(","),
        NodeId(other.id),
        other.name
    );
    Err(StartError::wrong_member(cause, "start each member with its own --data-dir"))
}

pub(super) fn find(members: &[Member], id: NodeId) -> Option<&Member> {
    members.iter().find(|member| member.id == id.0)
}

pub(super) fn unapplied<'a>(store: &Store, entries: &'a [Entry]) -> &'a [Entry] {
    &entries[entries.partition_point(|entry| entry.index <= store.applied().index)..]
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;
    use alloc::vec;

    use crate::api::wire::MemberChange;
    use crate::api::wire::member_change::Change;
    use crate::request::{self, Request, RequestLimits};
    use crate::types::{RequestId, Seconds, Term};

    use super::*;

    #[test]
    fn a_removal_that_only_the_log_has_leaves_a_member_listed() {
        let member = |id: u64| Member { id, peer_ur_ls: vec![id.to_string()], ..Member::default() };
        let changes =
            [Change::Add(member(2)), Change::Remove(2)].into_iter().zip(1..).map(|(change, n)| {
                let action = Action::MemberChange(MemberChange {
                    change: Some(change),
                    ..Default::default()
                });
                let id = RequestId { member: NodeId(1), boot: 1, n };
                match request::command(id.into(), action, Seconds(1), RequestLimits::USUAL) {
                    Ok(Request::Propose(command)) => command,
                    other => panic!("{other:?}"),
                }
            });
        let commands =
            [request::bootstrap_command(vec![member(1)])].into_iter().chain(changes).zip(1..);
        let entries: Vec<Entry> = commands
            .map(|(command, index)| Entry { index: Index(index), term: Term(1), command })
            .collect();
        let mut all = Store::new();
        all.apply(&entries);
        assert!(all.has_removed(NodeId(2)));
        assert_eq!(last_list(Store::new(), &entries, NodeId(2)), [member(1), member(2)]);
    }
}
