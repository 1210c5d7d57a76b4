//! A model of etcd's Raft: just enough to produce the logs that a migration can find.
//!
//! As in etcd, a membership change adds or removes one voter, takes effect on a member when that
//! member applies it, and is proposed only after the previous one is applied.

use std::collections::BTreeSet;

use quorate_core::api::etcdserverpb::Member;
use quorate_core::migration::{Log, Voters};
use quorate_core::random::Random;
use quorate_core::types::{Index, LogId, Term};

/// An entry. Each carries the voters as of its index.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    term: u64,
    voters: BTreeSet<usize>,
}

#[derive(Clone, Debug)]
pub struct Node {
    term: u64,
    pub log: Vec<Entry>,
    /// The number of entries that it knows to be committed.
    commit: usize,
    /// While it leads: how many entries each node has acknowledged.
    matched: Option<Vec<usize>>,
}

/// Nodes that are not voters are learners. The ID of node `n` is `n + 1`.
#[derive(Debug)]
pub struct Etcd {
    pub nodes: Vec<Node>,
    /// Every entry that a leader has ever committed.
    pub committed: Vec<Entry>,
    changes_voters: bool,
}

impl Node {
    /// What `node` reports about this log, in a cluster of so many members.
    pub fn describe(&self, node: usize, members: usize) -> Log {
        let voters = |entry: &Entry| Voters { ids: entry.voters.iter().map(|n| id(*n)).collect() };
        let mut configurations: Vec<Voters> =
            self.log[self.commit - 1..].iter().map(voters).collect();
        configurations.dedup();
        let members = (0..members).map(|n| Member { id: id(n), ..Member::default() });
        let (term, index) = self.last();
        let (owner, index, members) = (id(node), index as u64, members.collect());
        Log { owner, term, index, configurations, members, ..Log::default() }
    }

    pub fn committed_entries(&self) -> &[Entry] {
        &self.log[..self.commit]
    }

    pub fn committed(&self) -> LogId {
        LogId { index: Index(self.commit as u64), term: Term(self.log[self.commit - 1].term) }
    }

    fn voters(&self) -> &BTreeSet<usize> {
        &self.log[self.commit - 1].voters
    }

    fn last(&self) -> (u64, usize) {
        (self.log[self.log.len() - 1].term, self.log.len())
    }
}

impl Etcd {
    pub fn new(voters: usize, learners: usize, changes_voters: bool) -> Self {
        // The first leader's term. A log that ends in term 1 was just restored.
        let log = vec![Entry { term: 2, voters: (0..voters).collect() }];
        let node = Node { term: 2, log: log.clone(), commit: 1, matched: None };
        Self { nodes: vec![node; voters + learners], committed: log, changes_voters }
    }

    /// Lets `node` act, with the peers that run etcd and that it reaches.
    pub fn step(&mut self, node: usize, peers: &[usize], random: &mut Random) {
        if self.nodes[node].matched.is_none() {
            if random.below(3) == 0 {
                self.campaign(node, peers);
            }
            return;
        }
        if random.below(2) == 0 {
            let toggled = random.below(4 * self.nodes.len() as u64) as usize;
            self.propose(node, toggled);
        }
        for peer in peers {
            self.replicate(node, *peer);
        }
        self.commit(node);
    }

    /// Stops the process of `node`.
    pub fn stop(&mut self, node: usize) {
        self.nodes[node].matched = None;
    }

    fn campaign(&mut self, node: usize, peers: &[usize]) {
        let candidate = self.nodes[node].clone();
        if !candidate.voters().contains(&node) {
            return;
        }
        let term = candidate.term + 1;
        let mut votes = 0;
        for voter in peers.iter().chain([&node]).filter(|it| candidate.voters().contains(it)) {
            let voter = &mut self.nodes[*voter];
            if voter.term < term {
                (voter.term, voter.matched) = (term, None);
                votes += usize::from(voter.last() <= candidate.last());
            }
        }
        if 2 * votes > candidate.voters().len() {
            narrate!("etcd {} leads term {term}", id(node));
            self.nodes[node].matched = Some(vec![0; self.nodes.len()]);
            let voters = candidate.log[candidate.log.len() - 1].voters.clone();
            self.nodes[node].log.push(Entry { term, voters });
        }
    }

    /// Appends an entry. If `toggled` is a node, it becomes or ceases to be a voter.
    fn propose(&mut self, node: usize, toggled: usize) {
        let is_change = self.changes_voters && toggled < self.nodes.len();
        let leader = &mut self.nodes[node];
        let mut voters = leader.log[leader.log.len() - 1].voters.clone();
        let is_settled = leader.log[leader.commit - 1].term == leader.term
            && leader.log[leader.commit..].iter().all(|entry| entry.voters == *leader.voters());
        let is_last = voters.iter().eq([&toggled]);
        if is_change && is_settled && !is_last && !voters.remove(&toggled) {
            voters.insert(toggled);
        }
        leader.log.push(Entry { term: leader.term, voters });
        narrate!("etcd {} appends {:?}", id(node), leader.log.last());
    }

    fn replicate(&mut self, node: usize, peer: usize) {
        let leader = self.nodes[node].clone();
        let follower = &mut self.nodes[peer];
        if leader.matched.is_none() || follower.term > leader.term {
            return;
        }
        let commit = follower.commit.max(leader.commit);
        let acknowledged = leader.log.len();
        *follower = Node { commit, matched: None, ..leader };
        self.nodes[node].matched.as_mut().unwrap()[peer] = acknowledged;
    }

    fn commit(&mut self, node: usize) {
        let leader = &mut self.nodes[node];
        let (last, matched) = (leader.log.len(), leader.matched.as_ref().unwrap());
        let copies = leader.voters().iter().filter(|it| **it == node || matched[**it] == last);
        if 2 * copies.count() > leader.voters().len() && last > leader.commit {
            leader.commit = last;
            narrate!("etcd {} commits {last} entries", id(node));
            assert!(self.committed.iter().zip(&leader.log).all(|(a, b)| a == b), "a faulty model");
            if last > self.committed.len() {
                self.committed.clone_from(&leader.log);
            }
        }
    }
}

pub fn id(node: usize) -> u64 {
    node as u64 + 1
}
