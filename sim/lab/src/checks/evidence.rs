//! Compares what a node reports with the messages and the writes that the lab itself has seen.
//!
//! The lab cannot read either. But a vote is a message from a node that has reached the term, and an
//! acknowledgment is one from a node that has had the entry. From stage 3 on, each follows a
//! confirmed write. Any message that could be one counts as one, so every correct Raft passes.
//!
//! If there is no majority without some node, that node has really voted or acknowledged. That is a
//! *promise*, which it must keep after a restart.

use std::collections::BTreeMap;

use super::calm::EARLY_ENTRIES;
use super::logs::Step;
use super::quorums::Quorums;
use super::{Check, Property, Violation};
use crate::protocol::{Change, MAX_NODES, Message, Moment, NodeId, Position, Stamp, names};
use crate::stage::Stage;

#[derive(Debug)]
pub(crate) struct Evidence {
    stage: Stage,
    clock: Moment,
    nodes: BTreeMap<NodeId, History>,
    /// When any node first reached each term.
    terms: BTreeMap<u64, Moment>,
    /// When each node first had an entry, by the entry's index and term.
    entries: BTreeMap<(u64, u64), Holders>,
    has_had_leader: bool,
    /// The end of the snapshot that a program begins with, which it can have without a disk.
    initial_snapshot: u64,
}

type Holders = [Option<Moment>; MAX_NODES as usize];

/// What one node has done, in all of its processes.
#[derive(Debug, Default)]
struct History {
    stamp: Stamp,
    /// The latest of each field, in the messages from each other node.
    heard: BTreeMap<NodeId, Stamp>,
    /// The least up-to-date log with which it could have voted in each term.
    logs: BTreeMap<u64, Position>,
    /// Its term and snapshot index when it last sent a message with all its writes confirmed.
    stored_term: u64,
    stored_snapshot: u64,
    /// The latest term in which an election has needed it, and the last entry whose commit has.
    promised_term: u64,
    promised_entry: Position,
}

impl Evidence {
    pub(crate) fn new(stage: Stage) -> Self {
        let (nodes, terms, entries) = Default::default();
        Self { stage, clock: 0, nodes, terms, entries, has_had_leader: false, initial_snapshot: 0 }
    }

    pub(crate) fn on_step(&mut self, step: &Step<'_>, message: Option<&Message>) {
        let Step { node, before, after, is_start, .. } = *step;
        self.clock += 1;
        self.terms.entry(after.term).or_insert(self.clock);
        let history = self.nodes.entry(node).or_default();
        history.stamp.step = self.clock;
        history.stamp.term = after.term;
        if let Some(Message { from, stamp, .. }) = message {
            let heard = history.heard.entry(*from).or_default();
            heard.step = heard.step.max(stamp.step);
            heard.write = heard.write.max(stamp.write);
            heard.term = heard.term.max(stamp.term);
            heard.applied = heard.applied.max(stamp.applied);
        }
        let earlier = if is_start { after.last() } else { before.last() };
        let lowest = history.logs.entry(after.term).or_insert(earlier);
        *lowest = after.last().min(*lowest);
        if !after.has_same_log(before) {
            for (index, entry) in after.entries() {
                let holders = self.entries.entry((index, entry.term)).or_default();
                holders[usize::from(node) - 1].get_or_insert(self.clock);
            }
        }
    }

    pub(crate) fn on_written(&mut self, node: NodeId) {
        self.clock += 1;
        self.nodes.entry(node).or_default().stamp.write = self.clock;
    }

    /// Returns the stamp for the messages of a step.
    pub(crate) fn on_send(&mut self, step: &Step<'_>, is_all_stored: bool) -> Stamp {
        let history = self.nodes.entry(step.node).or_default();
        if is_all_stored {
            history.stored_term = step.after.term;
            history.stored_snapshot = step.after.snapshot.index;
        }
        history.stamp
    }

    /// Checks that the node could know each state that it restores.
    pub(crate) fn check_changes(&mut self, step: &Step<'_>, changes: &[Change]) -> Check {
        for change in changes {
            match *change {
                Change::Apply { index, .. } => self.learn(step.node, index),
                Change::Restore { index, .. } => self.check_snapshot(step, index)?,
            }
        }
        Ok(())
    }

    /// Checks that the node could have a snapshot up to `index`.
    pub(crate) fn check_snapshot(&mut self, step: &Step<'_>, index: u64) -> Check {
        let (node, history) = (step.node, &self.nodes[&step.node]);
        let stamps = history.heard.values().chain([&history.stamp]);
        let known = stamps.map(|stamp| stamp.applied).max().unwrap_or(0);
        let has_written = history.stamp.write > 0;
        self.learn(node, index);
        if !self.has_had_leader {
            self.initial_snapshot = self.initial_snapshot.max(index);
        }
        if index <= self.initial_snapshot {
            Ok(())
        } else if step.is_start && !has_written {
            let what = format!("n{node} starts with a snapshot, but has never stored anything");
            Property::SnapshotSource.fails_at(index, what)
        } else if index > known {
            let what = format!(
                "n{node} has a snapshot up to entry {index}, but neither it nor a node that it has \
                 heard from had applied that entry"
            );
            Property::SnapshotSource.fails_at(index, what)
        } else {
            Ok(())
        }
    }

    fn learn(&mut self, node: NodeId, index: u64) {
        let stamp = &mut self.nodes.entry(node).or_default().stamp;
        stamp.applied = stamp.applied.max(index);
    }

    /// Checks the step in which a node has become the leader.
    pub(crate) fn check_election(&mut self, step: &Step<'_>, quorums: &Quorums) -> Check {
        let (node, term) = (step.node, step.after.term);
        self.has_had_leader = true;
        let mut voters = self.senders(node, |_, stamp| stamp.term >= term);
        if !is_majority(node, &voters, quorums) {
            let what = format!(
                "n{node} becomes the leader of term {term}, but has messages of that term from {}",
                only(&voters)
            );
            return Property::Election.fails_in(term, what);
        }
        let early = self.remove_unstored(node, &mut voters, self.terms[&term]);
        if !is_majority(node, &voters, quorums) {
            let what = format!(
                "n{node} becomes the leader of term {term}, but {} responded before a write of that \
                 term was confirmed",
                names(&early)
            );
            return Property::Persistence.fails_in(term, what);
        }
        let last = step.before.last();
        let is_ahead = |voter: &mut NodeId| {
            self.nodes[voter].logs.range(term..).next().is_some_and(|(_, log)| *log > last)
        };
        let ahead = Vec::from_iter(voters.extract_if(.., is_ahead));
        if is_majority(node, &voters, quorums) {
            for voter in needed(node, &voters, quorums) {
                let promised = &mut self.nodes.entry(voter).or_default().promised_term;
                *promised = term.max(*promised);
            }
            return Ok(());
        }
        let what = format!(
            "n{node} becomes the leader of term {term} with a log that ends with entry {} of term {}. \
             It needed a vote from {}, whose log was more up-to-date",
            last.index,
            last.term,
            names(&ahead)
        );
        Property::ElectionRestriction.fails_in(term, what)
    }

    /// Checks the step that was the first to commit an entry.
    pub(crate) fn check_commit(
        &mut self,
        step: &Step<'_>,
        index: u64,
        term: Option<u64>,
        quorums: &Quorums,
    ) -> Check {
        // The initial members may all begin with the same entries.
        if !self.has_had_leader {
            return Ok(());
        }
        // A leader that waits for its disk may tell a follower of a commit before it reports that.
        let is_follower = !step.before.is_leader() || step.before.term != step.after.term;
        let others = self.senders(step.node, |_, _| is_follower);
        if others.into_iter().any(|node| self.acknowledgments(node, index, term, quorums).is_ok()) {
            return Ok(());
        }
        let holders = self.acknowledgments(step.node, index, term, quorums)?;
        if let Some(term) = term.filter(|_| !is_follower) {
            for holder in needed(step.node, &holders, quorums) {
                self.nodes.entry(holder).or_default().promised_entry = Position { index, term };
            }
        }
        Ok(())
    }

    /// Returns the nodes that may have acknowledged an entry to `node`, if they are enough.
    fn acknowledgments(
        &self,
        node: NodeId,
        index: u64,
        term: Option<u64>,
        quorums: &Quorums,
    ) -> Result<Vec<NodeId>, Violation> {
        let terms = (index, term.unwrap_or(0))..=(index, term.unwrap_or(u64::MAX));
        let copies = self.entries.range(terms).map(|(_, holders)| holders);
        let mut holders = self.senders(node, |sender, stamp| {
            let mut moments = copies.clone().filter_map(|it| it[usize::from(sender) - 1]);
            moments.any(|since| since <= stamp.step)
        });
        if !is_majority(node, &holders, quorums) {
            let what = format!(
                "n{node} commits entry {index}, but among the nodes that had it, it has heard from {}",
                only(&holders)
            );
            return Err(Violation { index: Some(index), ..Property::Replication.violation(what) });
        }
        let created = copies.flatten().flatten().min().copied().unwrap_or(0);
        let early = self.remove_unstored(node, &mut holders, created);
        if is_majority(node, &holders, quorums) {
            return Ok(holders);
        }
        let what = format!(
            "n{node} commits entry {index}, but {} responded before a write of that entry was confirmed",
            names(&early)
        );
        Err(Violation { index: Some(index), ..Property::Persistence.violation(what) })
    }

    /// Checks what a new process has loaded.
    pub(crate) fn check_restart(&self, step: &Step<'_>) -> Check {
        let Step { node, after, .. } = *step;
        let History { stored_term, stored_snapshot, promised_term, promised_entry, .. } =
            self.nodes[&node];
        let (term, last) = (after.term, after.last());
        if term < last.term && last.term <= stored_term {
            let what = format!(
                "n{node} restarts in term {term}, although it had stored an entry of term {}, and \
                 responded in that term with all its writes confirmed",
                last.term
            );
            return Property::Persistence.fails_at(last.index, what);
        }
        if term < promised_term {
            let what = format!(
                "n{node} restarts in term {term}, although the leader of term {promised_term} was \
                 elected with its vote"
            );
            return Property::Persistence.fails_in(promised_term, what);
        }
        let Position { index, term: entry_term } = promised_entry;
        if index > after.snapshot.index && after.entry(index).is_none_or(|it| it.term != entry_term)
        {
            let what = format!(
                "n{node} restarts without entry {index} of term {entry_term}, although its copy was \
                 part of the majority that committed it"
            );
            return Property::Persistence.fails_at(index, what);
        }
        if after.snapshot.index + EARLY_ENTRIES >= stored_snapshot {
            return Ok(());
        }
        let what = format!(
            "n{node} had reported a snapshot up to entry {stored_snapshot}, but restarts with one up \
             to entry {}",
            after.snapshot.index
        );
        Property::SnapshotSource.fails(what)
    }

    /// Returns the other nodes whose messages to `node` satisfy `filter`.
    fn senders(&self, node: NodeId, filter: impl Fn(NodeId, &Stamp) -> bool) -> Vec<NodeId> {
        let heard = self.nodes[&node].heard.iter().filter(|(sender, _)| **sender != node);
        heard.filter(|(sender, stamp)| filter(**sender, stamp)).map(|(id, _)| *id).collect()
    }

    /// Removes and returns the senders that had no write confirmed after `since`, when they sent.
    fn remove_unstored(
        &self,
        node: NodeId,
        senders: &mut Vec<NodeId>,
        since: Moment,
    ) -> Vec<NodeId> {
        let (heard, has_disks) = (&self.nodes[&node].heard, self.stage >= Stage::Persistence);
        senders.extract_if(.., |sender| has_disks && heard[sender].write < since).collect()
    }
}

fn is_majority(node: NodeId, others: &[NodeId], quorums: &Quorums) -> bool {
    quorums.includes_majority(&[others, &[node]].concat())
}

/// Returns those of `node` and `others` without which they are no majority.
fn needed(node: NodeId, others: &[NodeId], quorums: &Quorums) -> Vec<NodeId> {
    let all = [others, &[node]].concat();
    let without = |one: NodeId| Vec::from_iter(all.iter().copied().filter(|it| *it != one));
    all.iter().copied().filter(|one| !quorums.includes_majority(&without(*one))).collect()
}

fn only(nodes: &[NodeId]) -> String {
    if nodes.is_empty() { "no other node".to_owned() } else { format!("only {}", names(nodes)) }
}
