//! Checks the properties of the Raft paper's Figure 3, durability, membership changes and reads.
//!
//! The checker only observes. It keeps its own record of entries, and counts majorities itself.
#![expect(clippy::disallowed_types, reason = "`LogId` has no order, and no check depends on one")]

use std::collections::{BTreeMap, BTreeSet, HashMap};

use quorate_raft::{
    Entry, Envelope, Index, LogId, Membership, MemoryStorage, Message, Node, NodeId, Payload,
    Quorum, ReadId, Snapshot, Term, Write,
};

use crate::Report;
use crate::world::Disks;

pub(crate) struct Checker {
    /// Every entry that was written, with the term of its predecessor.
    entries: HashMap<LogId, (Option<Term>, Payload)>,
    proposals: HashMap<LogId, Payload>,
    /// The committed entries from `0@0` on, each with the term in which it was committed.
    committed: Vec<(LogId, Term)>,
    /// The committed memberships, starting with the initial one.
    memberships: Vec<(LogId, Membership)>,
    /// Each term's leader and its last entry.
    leaders: BTreeMap<Term, (NodeId, LogId)>,
    /// The commit index at the start of each read.
    reads: Vec<Index>,
    confirmed_reads: BTreeSet<u64>,
}

impl Checker {
    pub(crate) fn new(bootstrap: Membership) -> Self {
        let (entries, proposals, leaders, reads, confirmed_reads) = Default::default();
        let (committed, memberships) =
            (vec![Default::default()], vec![(LogId::default(), bootstrap)]);
        Self { entries, proposals, committed, memberships, leaders, reads, confirmed_reads }
    }

    fn commit_index(&self) -> Index {
        Index(self.committed.len() as u64 - 1)
    }

    fn is_committed(&self, id: LogId) -> bool {
        self.committed.get(id.index.0 as usize).is_some_and(|(committed, _)| *committed == id)
    }

    fn membership_at(&self, index: Index) -> &Membership {
        &self.memberships[self.memberships.partition_point(|(id, _)| id.index <= index) - 1].1
    }

    fn membership_in(&self, id: LogId) -> Option<&Membership> {
        if let Payload::Membership(membership) = &self.entries[&id].1 {
            Some(membership)
        } else {
            None
        }
    }

    /// Returns the latest committed membership.
    pub(crate) fn membership(&self) -> &Membership {
        self.membership_at(self.commit_index())
    }

    pub(crate) fn record_proposal(&mut self, id: LogId, command: Vec<u8>) {
        let previous = self.proposals.insert(id, Payload::Command(command.into()));
        assert!(previous.is_none(), "two proposals got the ID {id}");
    }

    pub(crate) fn check_leader(&mut self, node: &Node) {
        if !node.is_leader() {
            return;
        }
        let (id, term, log) = (node.id(), node.current_term(), node.log());
        let has = |entry: LogId| entry.index < log.base().index || log.contains(entry);
        if let Some((leader, last)) = self.leaders.insert(term, (id, log.last())) {
            assert!(leader == id, "Election Safety: nodes {leader} and {id} both lead term {term}");
            assert!(has(last), "Leader Append-Only: node {id} has removed entry {last}");
        } else if let Some((entry, _)) = self.committed.iter().rfind(|(_, since)| *since < term) {
            assert!(
                has(*entry),
                "Leader Completeness: node {id} leads term {term} without {entry}"
            );
        }
    }

    /// If entries with the same ID have the same content and predecessor, then by induction the
    /// logs match.
    pub(crate) fn check_write(&mut self, node: &Node, write: &Write) {
        for Entry { id, payload } in &write.entries {
            let proposed = self.proposals.get(id).is_none_or(|proposed| proposed == payload);
            assert!(proposed, "entry {id} is not the proposed command");
            let entry = (node.log().term(id.index.prev()), payload.clone());
            let known = self.entries.entry(*id).or_insert_with(|| entry.clone());
            assert!(*known == entry, "Log Matching: node {} has another entry {id}", node.id());
        }
    }

    pub(crate) fn check_message(&self, envelope: &Envelope, disk: &MemoryStorage) {
        let (Envelope { to, term, message, .. }, stored) = (envelope, disk.hard_state());
        let is_stored = match message {
            Message::RequestVoteResponse { vote_granted: true } => stored.vote == Some(*to),
            Message::AppendAccepted { match_index } => {
                match_index.0 <= disk.base().index.0 + disk.entries().len() as u64
            }
            _ => return,
        };
        // A later term may have overwritten the state that the message depends on.
        let is_durable = stored.term > *term || (stored.term == *term && is_stored);
        assert!(is_durable, "Durability: {envelope:?} was sent before its write");
    }

    pub(crate) fn check_commit(&mut self, node: &Node, disks: &Disks) {
        let (id, term, log) = (node.id(), node.current_term(), node.log());
        let at =
            |index| LogId { index, term: log.term(index).expect("a committed entry is missing") };
        let known = at(log.commit_index().min(self.commit_index()));
        assert!(self.is_committed(known), "State Machine Safety: node {id} commits {known}");
        let last = at(log.commit_index());
        if last == known {
            return;
        }
        let leads = self.leaders.get(&term).is_some_and(|(leader, _)| *leader == id);
        assert!(
            leads && last.term == term,
            "node {id} is the first to commit {last} in term {term}"
        );
        let stores = |voter: &&NodeId| disks[voter].entries().iter().any(|entry| entry.id == last);
        // If this flush committed a joint membership, the leader may already have left it.
        let joint = (known.index.0 + 1..=last.index.0)
            .rev()
            .find_map(|index| self.membership_in(at(Index(index))))
            .filter(|_| log.membership_index() > last.index)
            .filter(|_| at(log.membership_index()).term == term);
        let membership = joint.unwrap_or(node.membership());
        for voters in [membership.incoming(), membership.outgoing()] {
            let is_durable =
                voters.is_empty() || 2 * voters.iter().filter(stores).count() > voters.len();
            assert!(is_durable, "Durability: {last} is committed without a majority of {voters:?}");
        }
        (known.index.0 + 1..=last.index.0).for_each(|index| self.commit(at(Index(index)), term));
    }

    fn commit(&mut self, id: LogId, term: Term) {
        self.committed.push((id, term));
        let (previous, Some(next)) = (self.membership(), self.membership_in(id)) else { return };
        let is_safe = if next.is_joint() {
            !previous.is_joint() && next.outgoing() == previous.incoming()
        } else {
            next.incoming() == previous.incoming()
        };
        assert!(is_safe, "entry {id} changes {previous:?} to {next:?} without joint consensus");
        self.memberships.push((id, next.clone()));
    }

    /// A node uses the latest membership in its log, and does not lead after its removal (§6).
    pub(crate) fn check_membership(&self, node: &Node) {
        let (id, commit) = (node.id(), node.log().commit_index());
        let mut uncommitted = node.log().ids().rev().take_while(|entry| entry.index > commit);
        let pending = uncommitted.find_map(|entry| self.membership_in(entry));
        let expected = pending.unwrap_or(self.membership_at(commit));
        assert_eq!(node.membership(), expected, "node {id} uses the wrong membership");
        let may_lead = pending.is_some() || expected.is_voter(id);
        assert!(may_lead || !node.is_leader(), "node {id} leads after its removal was committed");
    }

    pub(crate) fn check_applied(&self, previous: LogId, Entry { id, payload }: &Entry) {
        let is_next = id.index == previous.index.next() && self.is_committed(*id);
        let is_right = is_next && self.entries[id].1 == *payload;
        assert!(is_right, "State Machine Safety: {id} is not the committed entry after {previous}");
    }

    pub(crate) fn check_snapshot(&self, Snapshot { last, membership, .. }: &Snapshot) {
        assert!(self.is_committed(*last), "State Machine Safety: snapshot {last} is not committed");
        assert_eq!(membership, self.membership_at(last.index), "the membership of snapshot {last}");
    }

    pub(crate) fn start_read(&mut self) -> ReadId {
        self.reads.push(self.commit_index());
        ReadId { session: 0, sequence: self.reads.len() as u64 - 1 }
    }

    pub(crate) fn check_read(&mut self, read: ReadId, index: Index) {
        let (first, last) = (self.reads[read.sequence as usize], self.commit_index());
        let is_current = (first..=last).contains(&index);
        assert!(is_current, "Linearizability: read index {index} is not within {first}..={last}");
        self.confirmed_reads.insert(read.sequence);
    }

    pub(crate) fn is_confirmed(&self, read: ReadId) -> bool {
        self.confirmed_reads.contains(&read.sequence)
    }

    /// Adds this run's history to `report`.
    pub(crate) fn count(&self, report: &mut Report) {
        report.commands +=
            self.proposals.keys().filter(|id| self.is_committed(**id)).count() as u64;
        report.reads += self.confirmed_reads.len() as u64;
        report.leaders += self.leaders.len() as u64;
        for ((start, previous), (end, next)) in self.memberships.iter().zip(&self.memberships[1..])
        {
            if !next.is_joint() {
                report.membership_changes += 1;
                report.changes_with_learners += u64::from(next.learners().next().is_some());
                report.changes_across_terms +=
                    u64::from(previous.is_joint() && start.term < end.term);
            }
        }
    }
}
