//! What a member is waiting for, to explain a run that makes no progress.

use quorate_core::raft::RoleKind;
use quorate_timeline::{Kind, Subject};

use super::of;
use crate::base::ids::id;
use crate::base::subjects;
use crate::cluster::host::{Running, Stage};
use crate::cluster::{Cluster, Name};

/// An event has this many of a member's waiting calls as subjects.
const MAX_CALLS: usize = 2;

/// Adds an event for each member that is waiting. Returns those members, and their oldest calls.
pub(crate) fn show_all(cluster: &mut Cluster) -> Vec<Subject> {
    let mut all = Vec::new();
    for member in 0..cluster.hosts.len() {
        let reasons = reasons(cluster, member);
        if reasons.is_empty() {
            continue;
        }
        all.push(Subject::Member(member));
        let calls = cluster.hosts[member].as_running().into_iter().flat_map(|it| it.waiters.iter());
        all.extend(calls.take(MAX_CALLS).map(|(request, _)| subjects::request(request)));
        let text = format!("waits for {}", reasons.join("; "));
        cluster.out.trace.add_detail(cluster.now, || of(member, Kind::Waits, text));
    }
    all
}

/// Lists what a member needs before it is idle.
pub(crate) fn reasons(cluster: &Cluster, member: usize) -> Vec<String> {
    let host = &cluster.hosts[member];
    match host.process.as_ref().map(|process| &process.stage) {
        None if host.retired => Vec::new(),
        None => vec!["its restart".to_owned()],
        Some(Stage::Starting(_)) => vec!["its startup".to_owned()],
        Some(Stage::Waiting(_)) => vec!["its peers to admit it".to_owned()],
        Some(Stage::Running(running)) => reasons_of_process(cluster, member, running),
    }
}

fn reasons_of_process(cluster: &Cluster, member: usize, running: &Running) -> Vec<String> {
    let (view, mut reasons) = (running.view, Vec::new());
    if view.leader.is_none() {
        reasons.push(format!("a leader, as a {} in term {}", view.role, view.term));
    }
    if view.durable < view.last.index {
        reasons.push(format!("its WAL to persist {}..{}", view.durable.next(), view.last.index));
    }
    if view.commit < view.last.index {
        let whom = if view.role == RoleKind::Leader { "a quorum" } else { "the leader" };
        reasons.push(format!("{whom} to commit {}..{}", view.commit.next(), view.last.index));
    }
    if view.applied < view.commit {
        reasons.push(format!("its store to apply {}..{}", view.applied.next(), view.commit));
    }
    if let Some(leader) = cluster.leader()
        && let Some(leading) = cluster.hosts[leader].as_running()
        && leading.view.last.index > view.last.index
    {
        let entries = format!("{}..{}", view.last.index.next(), leading.view.last.index);
        let record = match leading.consensus.raft_node().progress(id(member)) {
            Some(it) => {
                format!("match {}, next {}, {}", it.match_index(), it.next_index(), it.state_name())
            }
            None => "which does not replicate to it".to_owned(),
        };
        reasons.push(format!("entries {entries} from {} ({record})", Name(leader)));
    }
    if running.consensus.raft_node().membership().is_joint() {
        reasons.push("the leader to leave the joint configuration".to_owned());
    }
    if !running.waiters.is_ready() {
        reasons.push("its first read index, before it serves clients".to_owned());
    }
    let counts = running.consensus.in_flight().map(|(what, count)| format!("{what}: {count}"));
    let counts = Vec::from_iter(counts);
    if !counts.is_empty() {
        reasons.push(format!("work in consensus ({})", counts.join(", ")));
    }
    reasons
}
