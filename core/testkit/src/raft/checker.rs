//! Checks Raft's safety properties against each output as it is emitted.

use std::collections::BTreeMap;

use quorate_core::member::View;
use quorate_core::quorum::Configuration;
use quorate_core::raft::{
    AppendEntries, Config, Envelope, Message, Output, Raft, ReadId, RoleKind,
};
use quorate_core::snap::SnapshotTask;
use quorate_core::types::{Index, LogId, NodeId, Term, Ticks};

use crate::raft::node::Node;
use crate::wal::model::Model;

/// The global history of commits, leaders and reads.
pub(crate) struct Checker {
    /// The committed configurations, each with its log index.
    voters: Vec<(Index, Configuration)>,
    /// The committed entries, each with the term in which it was first seen committed.
    committed: Vec<(LogId, Term)>,
    /// The leader of each term, and its log from the first entry on.
    leaders: BTreeMap<Term, (NodeId, Vec<LogId>)>,
    /// The last entry of each candidate when it requested votes.
    candidates: BTreeMap<(Term, NodeId), LogId>,
    /// The latest heartbeat round of each term's leader.
    rounds: BTreeMap<Term, u64>,
    /// The number of committed entries at the start of each read.
    reads: Vec<usize>,
}

impl Checker {
    pub(crate) fn new(initial: Configuration) -> Self {
        let (committed, leaders, candidates, rounds, reads) = Default::default();
        Self { voters: vec![(Index(0), initial)], committed, leaders, candidates, rounds, reads }
    }

    /// Returns the configuration in effect after a committed entry.
    pub(crate) fn voters(&self, at: LogId) -> Configuration {
        self.voters.iter().rfind(|(since, _)| *since <= at.index).unwrap().1.clone()
    }

    /// Checks that a node uses the newest configuration in its log.
    pub(crate) fn check_voters(&self, node: &Node) {
        let log = &node.written;
        let newest = log.entries.iter().rev().find_map(|it| Configuration::in_command(&it.command));
        let newest = newest.or_else(|| (!node.raft.is_recovering()).then(|| self.voters(log.base)));
        let active = node.raft.node().membership();
        assert!(
            newest.as_ref().is_none_or(|it| it == active),
            "the configuration is {active}, not {newest:?}"
        );
    }

    /// Returns whether the node is leader, and has flushed since its election.
    pub(crate) fn has_seen_lead(&self, raft: &Raft) -> bool {
        raft.node().is_leader() && self.leaders.contains_key(&raft.node().current_term())
    }

    /// Returns the number of committed entries.
    pub(crate) fn committed(&self) -> usize {
        self.committed.len()
    }

    /// Records the start of a read, and returns its number.
    pub(crate) fn read(&mut self) -> u64 {
        self.reads.push(self.committed.len());
        self.reads.len() as u64 - 1
    }

    pub(crate) fn check_read(&self, round: u64, index: Index) {
        let min_index = self.reads[round as usize];
        assert!(index.0 >= min_index as u64, "a read at {index}, after {min_index} was committed");
    }

    /// Checks and records a node's state after a flush. `node.written` must include that flush's
    /// writes.
    pub(crate) fn observe(&mut self, node: &Node) {
        let (id, view, log) = (node.raft.node().id(), View::of(node.raft.node()), &node.written);
        expect_eq!(view.last, log.last(), "{id} has other entries than it writes");
        let durable = log.at(view.durable);
        assert!(
            durable.is_none_or(|it| node.disk.log.covers(it)),
            "{id} has not persisted {durable:?}"
        );
        let may_lead = node.disk.lost_through.is_none() && !node.raft.is_recovering();
        assert!(may_lead || view.role == RoleKind::Follower, "{node} campaigns despite data loss");
        if view.role == RoleKind::Leader {
            self.note_leader(id, view.term, log);
        }
        for index in self.committed.len() as u64 + 1..=view.commit.0 {
            let entry = &log.entries[(index - log.base.index.0 - 1) as usize];
            self.committed.push((entry.id(), view.term));
            self.voters
                .extend(Configuration::in_command(&entry.command).map(|it| (entry.index, it)));
        }
        log.at(view.commit).into_iter().for_each(|entry| self.check_committed(entry));
    }

    fn note_leader(&mut self, id: NodeId, term: Term, log: &Model) {
        let (leader, entries) = self.leaders.entry(term).or_insert_with(|| {
            let earlier = self.committed.iter().rfind(|(_, known)| *known < term);
            let lacks = earlier.filter(|(entry, _)| !log.covers(*entry));
            expect_eq!(lacks, None, "{id} leads term {term} without a committed entry");
            let discarded = &self.committed[..log.base.index.0 as usize];
            (id, discarded.iter().map(|(entry, _)| *entry).collect())
        });
        expect_eq!(id, *leader, "two leaders of term {term}");
        let new = entries.len() as u64 + 1..=log.last().index.0;
        entries.extend(new.map(|index| log.at(Index(index)).expect("it is not discarded yet")));
    }

    pub(crate) fn check_committed(&self, entry: LogId) {
        let committed = entry.index.0.checked_sub(1).map(|at| self.committed.get(at as usize));
        assert!(
            committed.is_none_or(|it| it.is_some_and(|it| it.0 == entry)),
            "{entry} is not committed"
        );
    }

    /// Checks an outgoing message.
    pub(crate) fn sent(&mut self, node: &Node, envelope: &Envelope) {
        let (Envelope { from, to, term, message }, disk) = (envelope, &node.disk);
        // A later term may have overwritten the state that the message depends on.
        let is_same_term = disk.log.hard.term == *term;
        if let Message::RequestVote { last_log: last } = message {
            self.candidates.insert((*term, *from), *last);
        } else if let Message::Heartbeat { read_round: round, .. } = message {
            self.rounds.insert(*term, *round);
        } else if let Message::HeartbeatResponse { read_round: round @ 1.. } = message {
            assert!(self.rounds.get(term) >= Some(round), "{envelope} echoes an unknown round");
        } else if let Message::ReadIndexResponse { id: ReadId { sequence: round, .. }, index } =
            message
        {
            self.check_read(*round, *index);
        } else if *message == (Message::RequestVoteResponse { vote_granted: true }) {
            let is_durable = disk.log.hard.term > *term || disk.log.hard.vote == Some(*to);
            let last = self.candidates[&(*term, *to)];
            let is_recent =
                disk.lost_through.is_none_or(|lost_through| last.is_as_recent_as(lost_through));
            assert!(
                is_durable && is_recent,
                "{envelope} is not durable, or is for a stale log: {disk:?}"
            );
        } else if let Message::AppendAccepted { match_index: matched } = message
            && is_same_term
            && let Some(at) = matched.0.checked_sub(1)
        {
            let entry = self.leaders[term].1.get(at as usize);
            assert!(
                entry.is_some_and(|it| disk.log.covers(*it)),
                "{envelope} acknowledges an entry that is not durable: {disk:?}"
            );
        }
    }
}

/// Checks that a leader can be elected after the permanent loss of any one node. A node that has
/// lost data is treated as that node.
pub(crate) fn check_electable(nodes: &[Node]) {
    let corrupt = nodes.iter().position(|node| !node.disk.is_intact());
    for down in corrupt.map_or(0..nodes.len(), |at| at..at + 1) {
        let up = |id: NodeId| nodes.get(id.0 as usize - 1).filter(|_| id.0 as usize - 1 != down);
        let can_win = |node: &Node| {
            let (id, log) = (node.raft.node().id(), node.raft.node().log());
            let votes = |it| {
                up(it).is_some_and(|it| log.last().is_as_recent_as(it.raft.node().log().last()))
            };
            up(id).is_some() && log.may_be_voter(id) && log.membership().is_quorum(votes)
        };
        assert!(
            nodes.iter().any(can_win),
            "no leader can be elected without n{}: {}",
            down + 1,
            describe_nodes(nodes)
        );
    }
}

/// Checks that a node that has lost entries would not vote for a candidate with the same truncated
/// log. Random elections rarely exercise this.
pub(crate) fn check_rejects_own_log(node: &Node, from: NodeId) {
    let (to, term, last) = (
        node.raft.node().id(),
        node.raft.node().current_term().next(),
        node.raft.node().log().last(),
    );
    if node.disk.lost_through.is_some_and(|lost_through| !last.is_as_recent_as(lost_through)) {
        let mut raft = node.raft.clone();
        raft.step(Envelope { from, to, term, message: Message::RequestVote { last_log: last } });
        assert_ne!(
            View::of(raft.node()).vote,
            Some(from),
            "{node} would vote for a log like its own"
        );
    }
}

/// Ticks a node. A candidate must not time out while its term is being persisted, because it has
/// not requested votes yet. Otherwise no election could succeed when an fsync takes an election
/// timeout.
pub(crate) fn tick_and_check(node: &mut Node, election: Ticks) {
    let is_unsynced = node.written.hard.term > node.disk.log.hard.term;
    let waits = is_unsynced && View::of(node.raft.node()).role == RoleKind::Candidate;
    node.raft.tick(Ticks(1));
    node.unacked_chunks.values_mut().for_each(|ticks| *ticks += 1);
    assert!(
        !waits || View::of(node.raft.node()).role == RoleKind::Candidate,
        "{node} times out before requesting votes"
    );
    if node.raft.node().is_leader() {
        check_stall(node, election);
    }
}

/// Checks that a leader reports a stall only after waiting two election timeouts for one entry, not
/// merely because it is always busy. Its store may take 3 s longer.
fn check_stall(node: &mut Node, election: Ticks) {
    let view = View::of(node.raft.node());
    node.ticks.retain(|(term, _)| *term == view.term);
    node.ticks.push((view.term, view.commit));
    let then = node.ticks.iter().nth_back(2 * election.0 as usize - 1);
    let log_is_late = then.is_some_and(|(_, committed)| view.durable < *committed);
    let store_may_be_late = node.ticks.len() as u64 >= 2 * election.0 + Ticks::from_millis(3000).0;
    assert!(
        !view.is_stalled || log_is_late || store_may_be_late,
        "{node} reports a stall, but its WAL keeps up"
    );
}

/// Delivers a message. A node without its store accepts each matching append, because a quorum may need
/// it, until its backlog exceeds `max_unapplied` and the leader has committed enough to send a snapshot.
pub(crate) fn receive_and_check(node: &mut Node, envelope: Envelope, max_unapplied: u64) {
    if let Message::SnapshotAck { id: outgoing, .. } = envelope.message {
        node.unacked_chunks.remove(&(envelope.from, outgoing));
    }
    let raft = &mut node.raft;
    let before = View::of(raft.node());
    let (mut due, mut is_full) = (None, false);
    if let Message::AppendEntries(AppendEntries {
        prev_log: prev,
        entries,
        leader_commit: commit,
        ..
    }) = &envelope.message
        && raft.is_recovering()
    {
        let backlog = raft.node().log().bytes_between(before.base.index, before.commit);
        is_full = backlog > max_unapplied && *commit >= before.base.index;
        let fits = !is_full
            && envelope.term >= raft.node().current_term()
            && raft.node().log().contains(*prev);
        due = entries.last().filter(|_| fits).map(|entry| entry.id());
    }
    raft.step(envelope);
    assert!(
        !is_full || raft.node().log().last() == before.last,
        "the backlog grows without a store"
    );
    assert!(
        due.is_none_or(|end| raft.node().log().contains(end)),
        "{due:?} is not taken without a store"
    );
}

/// Checks that an unacknowledged snapshot chunk is resent within two election timeouts, unless the
/// transfer is aborted. Otherwise each lost chunk would cost a whole snapshot.
pub(crate) fn check_retransmissions(node: &mut Node, outputs: &[Output], election: Ticks) {
    for output in outputs {
        if let Output::Send(Envelope {
            to,
            message: Message::InstallSnapshot { id: outgoing, .. },
            ..
        }) = output
        {
            node.unacked_chunks.insert((*to, *outgoing), 0);
        } else if let Output::Snapshot(SnapshotTask::Release { to, id: outgoing, .. }) = output {
            node.unacked_chunks.remove(&(*to, *outgoing));
        }
    }
    let is_late = |(_, ticks): &(_, &u64)| **ticks > 2 * election.0;
    let late = node.unacked_chunks.iter().find(is_late).filter(|_| node.raft.node().is_leader());
    expect_eq!(late, None, "{node} does not resend a chunk");
}

/// Checks that the log retained for lagging peers is within the retention limit or the snapshot
/// size, whichever is larger.
pub(crate) fn check_retention(node: &Node, config: &Config, snapshot: u64) {
    let (view, log) = (View::of(node.raft.node()), node.raft.node().log());
    let tail = Index(node.applied.index.0.saturating_sub(config.limits.trailing_entries));
    let dispensable = tail.min(node.stored).min(view.durable);
    let batch_end = Index(view.base.index.0 + config.limits.compaction_batch);
    let retained =
        if batch_end < dispensable { log.bytes_between(batch_end, dispensable) } else { 0 };
    assert!(
        retained <= snapshot.max(config.limits.catch_up_bytes as u64),
        "{node} keeps {retained} bytes for others"
    );
}

/// Formats all nodes on one line.
pub(crate) fn describe_nodes(nodes: &[Node]) -> String {
    nodes.iter().map(Node::to_string).collect::<Vec<_>>().join("; ")
}
