//! Who the members are, as the data directory has them, and whether the flags mean the member whose data it is.
//!
//! Not here: the list of a running member (core's `store/cluster.rs`).

use std::collections::BTreeSet;
use std::path::Path;

use prost::Message;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::raft::Entry;
use quorate_core::store::Store;
use quorate_core::types::{Index, NodeId};
use quorate_core::wal::{Identity, Recovered};

use super::datadir::DataDir;
use super::directory_identity::end_removed;
use crate::serve::config::url::{Url, same_places};
use crate::serve::config::{Config, texts};

/// All members: those in the store, or the founding members if nothing was applied yet. If this one was added
/// by an entry that the durable copy does not hold yet, those that come of the log.
pub fn members(data: &DataDir, store: &Store, log: &Recovered) -> Result<Vec<Member>, String> {
    let own = log.identity.member;
    let known = match store.members() {
        [] => founders(log).ok_or(
            "neither the key space nor the log says who the members of this cluster are; restore both from \
             the same backup",
        )?,
        members => members.to_vec(),
    };
    if lists(&known, own) {
        return Ok(known);
    }
    if store.has_removed(own) {
        end_removed(data.root(), own);
    }
    Ok(last_list(store.clone(), &log.entries, own))
}

/// The last list of members that entries lead to, and that has this one. Its removal may not be committed: then the others
/// need it. If it is, they say so.
fn last_list(mut store: Store, entries: &[Entry], own: NodeId) -> Vec<Member> {
    let mut last = Vec::new();
    for entry in unapplied(store.applied().index, entries) {
        store.replay(entry);
        if lists(store.members(), own) && last != store.members() {
            last = store.members().to_vec();
        }
    }
    last
}

/// A store with the effects of all entries of a log, committed or not.
pub fn replayed(mut store: Store, log: &Recovered) -> Store {
    for entry in unapplied(store.applied().index, &log.entries) {
        store.replay(entry);
    }
    store
}

fn unapplied(applied: Index, entries: &[Entry]) -> &[Entry] {
    &entries[entries.partition_point(|entry| entry.index <= applied)..]
}

/// Whether a list has a member.
pub fn lists(members: &[Member], id: NodeId) -> bool {
    members.iter().any(|member| member.id == id.0)
}

/// The founding members, if the log still begins with them.
pub fn founders(recovered: &Recovered) -> Option<Vec<Member>> {
    let founding = recovered.entries.first().filter(|entry| entry.index == Index(1))?;
    let action = Command::decode(founding.command.clone()).ok()?.action?;
    let Action::Configuration(configuration) = action else { return None };
    Some(configuration.members)
}

/// Whether a log has an entry that changes the members.
pub fn changes_members(log: &Recovered) -> bool {
    let action = |entry: &Entry| Command::decode(entry.command.clone()).ok()?.action;
    log.entries
        .iter()
        .skip(1)
        .filter_map(action)
        .any(|action| matches!(action, Action::MemberChange(_) | Action::Configuration(_)))
}

/// Refuses the data of another member: the flags name the URLs of a member that is not the one in
/// the data. Apart from that, what is on the disk counts more than the flags (BO-1).
pub fn check_member(
    config: &Config,
    root: &Path,
    identity: Identity,
    members: &[Member],
) -> Result<(), String> {
    let urls = |member: &Member| -> Vec<Url> {
        member.peer_ur_ls.iter().filter_map(|url| url.parse().ok()).collect()
    };
    let Some(own) = members.iter().find(|member| NodeId(member.id) == identity.member) else {
        return Err(format!(
            "data directory {} is of member {}, who is no member of its own cluster",
            root.display(),
            identity.member
        ));
    };
    let others = members.iter().filter(|member| NodeId(member.id) != identity.member);
    let mut others = others.filter(|member| same_places(&urls(member), &config.advertise_peer));
    if let Some(other) = others.next() {
        return Err(format!(
            "data directory {} is of member {} ({}, peer URLs {}), but \
             --initial-advertise-peer-urls {} is of member {} ({}); start each member with its own \
             --data-dir",
            root.display(),
            identity.member,
            own.name,
            own.peer_ur_ls.join(","),
            texts(&config.advertise_peer).join(","),
            NodeId(other.id),
            other.name
        ));
    }
    Ok(())
}

/// Names the flags about founding and joining a cluster that have no effect, since the member has data.
pub fn name_ignored_flags(config: &Config, root: &Path, own: NodeId, members: &[Member]) {
    let other = other_flags(config, own, members);
    let state = (!config.may_found).then_some("--initial-cluster-state=existing");
    let names: Vec<&str> = state.into_iter().chain(other.iter().copied()).collect();
    if names.is_empty() {
        return;
    }
    let verb = if names.len() == 1 { "has" } else { "have" };
    let (names, root, members) = (names.join(", "), root.display(), listed(members));
    let text = format!("{names} {verb} no effect: {root} is of member {own} of {members}");
    if other.is_empty() {
        tracing::info!("{text}");
    } else {
        tracing::warn!("{text}, and the data wins");
    }
}

/// The flags that say something else than the data. The cluster's id need not follow from them: that of a
/// restored cluster does not.
fn other_flags(config: &Config, own: NodeId, members: &[Member]) -> Vec<&'static str> {
    if !config.founders_given {
        return Vec::new();
    }
    let by_flags = config.founders().members();
    let ids = |members: &[Member]| members.iter().map(|member| member.id).collect::<Vec<_>>();
    let urls = |members: &[Member]| -> BTreeSet<_> {
        members.iter().map(|member| member.peer_ur_ls.clone()).collect()
    };
    let is_own = config.founders().identity(&by_flags).member == own;
    if urls(&by_flags) != urls(members) {
        // After a change of address the ids are still those of the flags.
        return if is_own && ids(&by_flags) == ids(members) {
            vec![]
        } else {
            vec!["--initial-cluster"]
        };
    }
    // Ids are made of the URLs and the token; that of a member that was added, of the time as well.
    if config.may_found && !is_own { vec!["--initial-cluster-token"] } else { Vec::new() }
}

fn listed(members: &[Member]) -> String {
    members.iter().map(|member| NodeId(member.id).to_string()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use quorate_core::api::wire::MemberChange;
    use quorate_core::api::wire::member_change::Change;
    use quorate_core::request::{self, Request, RequestLimits};
    use quorate_core::types::{RequestId, Seconds, Term};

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
        let commands = [request::found(vec![member(1)])].into_iter().chain(changes).zip(1..);
        let entries: Vec<Entry> = commands
            .map(|(command, index)| Entry { index: Index(index), term: Term(1), command })
            .collect();
        let mut all = Store::new();
        all.apply(&entries);
        assert!(all.has_removed(NodeId(2)));
        assert_eq!(last_list(Store::new(), &entries, NodeId(2)), [member(1), member(2)]);
    }
}
