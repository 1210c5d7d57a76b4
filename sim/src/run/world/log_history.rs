//! Each member's Raft log after every event, for the table in a summary and in the timeline.
//!
//! It is recorded only if the trace has a reader, and does not affect the run.

use quorate_core::types::{Index, LogId};
use quorate_timeline::{Change, Log};

use crate::cluster::Cluster;
use crate::cluster::events::raft::role_name;

#[derive(Clone, Debug, Default)]
pub(crate) struct LogHistory {
    /// The number of the event with each change, and its member.
    pub changes: Vec<(u64, usize, Change)>,
    /// The latest logs.
    pub logs: Vec<Log>,
}

impl LogHistory {
    /// Records the changes of a step, as of its first event in the trace.
    pub(crate) fn observe(&mut self, cluster: &Cluster, earlier_events: u64) {
        let number = cluster.out.trace.last_number().min(earlier_events + 1);
        self.logs.resize_with(cluster.hosts.len(), Log::default);
        for (member, log) in self.logs.iter_mut().enumerate() {
            if let Some(change) = change(cluster, member, log) {
                log.apply(&change);
                self.changes.push((number, member, change));
            }
        }
    }
}

fn change(cluster: &Cluster, member: usize, before: &Log) -> Option<Change> {
    let (host, model) = (&cluster.hosts[member], cluster.raft_model.log(member));
    let role = match host.view().map(|view| view.role) {
        None if host.is_spare => "spare",
        None if host.retired => "removed",
        None => "down",
        Some(role) => role_name(role),
    };
    // A member that is down keeps its last commit index, which explains what it has applied.
    let commit = host.view().map_or(before.commit, |view| view.commit.0);
    let (LogId { index: Index(base), .. }, Index(last)) = (model.base, model.last());
    // Logs that share an entry are equal up to it (Log Matching).
    let is_kept = |index: &u64| {
        base >= before.base
            && model.at(Index(*index)).map(|it| it.term.0) == before.entry(*index).map(|it| it.0)
    };
    let first = (base + 1..=last).rev().find(is_kept).unwrap_or(base) + 1;
    let digests = (first..=last).filter_map(|index| model.at(Index(index)));
    let entries = Vec::from_iter(digests.map(|it| (it.term.0, cluster.out.labels.of(it))));
    let term = model.hard.term.0;
    let is_unchanged = entries.is_empty()
        && (role, term, commit) == (before.role, before.term, before.commit)
        && (base, last) == (before.base, before.last_index());
    (!is_unchanged).then_some(Change { first, log: Log { role, term, commit, base, entries } })
}
