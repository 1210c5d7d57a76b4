//! A model of etcd's Raft: just enough to produce the logs that a migration can find.
//!
//! As in etcd, a membership change adds or removes one voter, takes effect on a member when that
//! member applies it, and is proposed only after the previous one is applied. A run may also add
//! learners, and change the peer URL of one member.

use std::collections::BTreeSet;

use quorate_core::api::etcdserverpb::Member;
use quorate_core::migration::{Log, Voters};
use quorate_core::random::Random;
use quorate_core::types::{Index, LogId, Term};

/// An entry. Each carries the membership as of its index.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    term: u64,
    voters: BTreeSet<usize>,
    /// The number of members, which are the lowest-numbered nodes.
    members: usize,
    /// The member whose peer URL was updated.
    moved: Option<usize>,
}

#[derive(Clone, Debug)]
pub(crate) struct Node {
    term: u64,
    pub log: Vec<Entry>,
    /// The number of entries that it knows to be committed.
    commit: usize,
    /// While it leads: how many entries each node has acknowledged.
    matched: Option<Vec<usize>>,
}

/// Nodes that are not voters are learners. The ID of node `n` is `n + 1`.
#[derive(Debug)]
pub(crate) struct Etcd {
    pub nodes: Vec<Node>,
    /// Every entry that a leader has ever committed.
    pub committed: Vec<Entry>,
    changes_members: bool,
    initial_voters: usize,
}

impl Node {
    /// Returns the log summary that `node` reports.
    pub(crate) fn describe(&self, node: usize) -> Log {
        let voters = |entry: &Entry| Voters { ids: entry.voters.iter().map(|n| id(*n)).collect() };
        let mut configurations: Vec<Voters> =
            self.log[self.commit - 1..].iter().map(voters).collect();
        configurations.dedup();
        let members = (0..self.last_entry().members).map(|n| {
            let url = url(n, self.last_entry().moved == Some(n));
            Member { id: id(n), peer_ur_ls: vec![url], ..Member::default() }
        });
        let (term, index) = self.last();
        let (owner, index, members) = (id(node), index as u64, members.collect());
        Log { owner, term, index, configurations, members, ..Log::default() }
    }

    pub(crate) fn committed_entries(&self) -> &[Entry] {
        &self.log[..self.commit]
    }

    pub(crate) fn committed(&self) -> LogId {
        LogId { index: Index(self.commit as u64), term: Term(self.log[self.commit - 1].term) }
    }

    fn applied(&self) -> &Entry {
        &self.log[self.commit - 1]
    }

    fn last_entry(&self) -> &Entry {
        &self.log[self.log.len() - 1]
    }

    fn voters(&self) -> &BTreeSet<usize> {
        &self.applied().voters
    }

    fn last(&self) -> (u64, usize) {
        (self.last_entry().term, self.log.len())
    }
}

impl Etcd {
    /// Creates `nodes` nodes. The first `members` of them are members, and the first `voters` are
    /// voters.
    pub(crate) fn new(voters: usize, members: usize, nodes: usize, changes_members: bool) -> Self {
        // The first leader's term. A log that ends in term 1 was just restored.
        let log = vec![Entry { term: 2, voters: (0..voters).collect(), members, moved: None }];
        let node = Node { term: 2, log: log.clone(), commit: 1, matched: None };
        Self { nodes: vec![node; nodes], committed: log, changes_members, initial_voters: voters }
    }

    /// Whether `node` has applied the entry that adds it. Until then it has nothing to migrate.
    pub(crate) fn has_joined(&self, node: usize) -> bool {
        node < self.nodes[node].applied().members
    }

    /// A member that moves listens at both URLs until it has applied the change.
    pub(crate) fn is_reachable(&self, member: &Member) -> bool {
        let node = member.id as usize - 1;
        self.nodes[node].applied().moved != Some(node) || member.peer_ur_ls == [url(node, true)]
    }

    /// Stops all nodes, and restores a backup with the same IDs on some. The cluster continues with
    /// the side that has a majority.
    pub(crate) fn restore(&mut self, nodes: &[usize]) {
        (0..self.nodes.len()).for_each(|node| self.stop(node));
        let log = vec![Entry { term: 1, ..self.committed[0].clone() }];
        for node in nodes {
            narrate!("{} is restored from a backup", id(*node));
            self.nodes[*node] = Node { term: 1, log: log.clone(), commit: 1, matched: None };
        }
        if 2 * nodes.iter().filter(|it| **it < self.initial_voters).count() > self.initial_voters {
            self.committed = log;
        }
    }

    pub(crate) fn is_restored(&self, node: usize) -> bool {
        self.nodes[node].term == 1
    }

    /// Whether `node` is on the side of a restore that has no majority.
    pub(crate) fn is_left_behind(&self, node: usize) -> bool {
        self.nodes[node].log[0] != self.committed[0]
    }

    /// Lets `node` act, with the peers that run etcd and that it reaches.
    pub(crate) fn step(&mut self, node: usize, peers: &[usize], random: &mut Random) {
        if self.nodes[node].matched.is_none() {
            if random.below(3) == 0 {
                self.campaign(node, peers);
            }
            return;
        }
        if random.below(2) == 0 {
            self.propose(node, random);
        }
        for peer in peers {
            self.replicate(node, *peer);
        }
        self.commit(node);
    }

    /// Stops the process of `node`.
    pub(crate) fn stop(&mut self, node: usize) {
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
            self.nodes[node].log.push(Entry { term, ..candidate.last_entry().clone() });
        }
    }

    /// Appends an entry, which may change the membership.
    fn propose(&mut self, node: usize, random: &mut Random) {
        let leader = &self.nodes[node];
        let mut entry = leader.last_entry().clone();
        let target = random.below(entry.members as u64) as usize;
        if self.changes_members && entry == *leader.applied() {
            match random.below(6) {
                0 | 1 if !entry.voters.contains(&target) => {
                    entry.voters.extend(self.has_joined(target).then_some(target));
                }
                0 | 1 if entry.voters.len() > 1 => _ = entry.voters.remove(&target),
                2 | 3 if entry.members < self.nodes.len() => entry.members += 1,
                4 => _ = entry.moved.get_or_insert(target),
                _ => {}
            }
        }
        narrate!("etcd {} appends {entry:?}", id(node));
        self.nodes[node].log.push(entry);
    }

    fn replicate(&mut self, node: usize, peer: usize) {
        let leader = self.nodes[node].clone();
        let follower = &mut self.nodes[peer];
        if leader.matched.is_none()
            || follower.term > leader.term
            || peer >= leader.applied().members
        {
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

fn url(node: usize, has_moved: bool) -> String {
    format!("{}{}", if has_moved { "moved" } else { "url" }, id(node))
}

pub(crate) fn id(node: usize) -> u64 {
    node as u64 + 1
}
