//! Replication: followers copy the leader's log (Raft paper §5.3, §5.4.2).
//!
//! ```text
//!  leader   append ---> send ahead of its own disk ---> commit by majority ---> send commit index
//!  follower          take behind prev, truncate conflicts --> disk --> accepted
//! ```
//! Appends leave when a batch of inputs has been taken in, so a burst of proposals travels as one
//! message per peer. A rejected append carries a hint, so that a conflict costs one round per term
//! and not one per entry. A commit index alone is not answered: if it is lost, a heartbeat brings
//! it.
//!
//! Entries stay in memory until they are applied. So a follower whose store is far behind takes no appends, as if they
//! were lost, and still answers heartbeats. The leader goes on with the others, and keeps asking it. Only committed
//! entries count for that: the store needs nobody's help to apply them, so the pause ends by itself. Then the follower
//! takes the first of these appends after all, as if it came late, and rejects the last one: so the leader goes on at once.
//!
//! A node that does not count gets no entries until the leader has committed one of its term. **Departure** from the
//! thesis: some voter may still hold an uncommitted configuration in which that node counts. If the node's log were more
//! recent than those of the voters, it would refuse that one its vote, and not campaign either. Without the leader
//! nobody could win, though a quorum is there.
//!
//! Not here: the pace of one peer (`progress.rs`), truncation (`log.rs`).

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Leadership, Message, Progress, Raft, Reliance, Role};
use crate::planted;
use crate::planted::Bug;
use crate::raft::{Entry, progress};
use crate::types::{Index, LogId, NodeId, Term, Ticks};

/// Commands in one append, in bytes; at least one entry always goes.
const MAX_APPEND_BYTES: usize = 1 << 20;
/// The same while the peer is only probed: it may be down.
const MAX_PROBE_BYTES: usize = 64 << 10;

/// An append that waits for the store.
#[derive(Clone, Debug)]
pub struct Postponed {
    term: Term,
    prev: LogId,
    entries: Vec<Entry>,
    /// The end of the last append that has come since.
    end: LogId,
}

impl Raft {
    /// A leader's new command. Refused (none) when this node does not lead, or hands its leadership
    /// over (T1).
    pub fn propose(&mut self, command: Bytes) -> Option<LogId> {
        let takes = self.leads() && !self.is_handing_over();
        takes.then(|| self.log.append(self.hard.term, command))
    }

    pub(super) fn tick_leader(&mut self, ticks: Ticks) {
        let Role::Leader(leadership) = &mut self.role else { return };
        leadership.since_heartbeat.0 += ticks.0;
        leadership.since_quorum_check.0 += 1;
        leadership.rounds.tick();
        let timeout = Ticks(self.config.election.0 / 2);
        let last = self.log.last().index;
        let busy = core::mem::replace(&mut leadership.last_at_tick, last) < last;
        for peer in leadership.peers.values_mut() {
            peer.tick(self.config.heartbeat, timeout, busy);
            if planted!(self.config.planted, Bug::LateEntriesCopied) && peer.is_asked() {
                peer.send_again();
            }
        }
        self.tick_handover();
        self.tick_stalls();
        let Role::Leader(leadership) = &mut self.role else { return };
        if leadership.since_quorum_check >= self.config.election {
            leadership.since_quorum_check = Ticks(0);
            self.check_quorum();
        }
    }

    /// Thesis §6.2: a leader that has not heard from a quorum steps down, so that its clients try
    /// another member.
    fn check_quorum(&mut self) {
        let last = self.log.last().index;
        let Role::Leader(leadership) = &mut self.role else { return };
        leadership.last_at_check = last;
        let forgets = !planted!(self.config.planted, Bug::HeardOnceForAll);
        for peer in leadership.peers.values_mut() {
            peer.heard = peer.recent;
            peer.recent &= !forgets;
            if !peer.heard {
                peer.fall_silent();
            }
        }
        let (own, peers) = (self.config.id, &leadership.peers);
        let heard = |node| node == own || peers.get(&node).is_some_and(|peer| peer.heard);
        if !self.log.configuration().is_quorum(heard) {
            self.follow(None);
        }
    }

    /// Whether so many bytes wait for the store that this node is to take no more. A lost store does not
    /// count: the others may need this node's acknowledgements before one of them has a state to give.
    #[must_use]
    pub fn is_store_far_behind(&self) -> bool {
        let waiting = self.log.bytes_between(self.applied, self.log.committed());
        waiting > self.bounds.unapplied && !self.lacks_store()
    }

    pub(super) fn on_append(
        &mut self,
        from: NodeId,
        prev: LogId,
        entries: Vec<Entry>,
        commit: Index,
        quiet: bool,
    ) {
        self.recognise_leader(from);
        let term = self.hard.term;
        if !self.is_store_far_behind() || planted!(self.config.planted, Bug::AppendsPileUp) {
            self.take_append(from, prev, entries, commit, quiet);
        } else if !quiet {
            let end = entries.last().map_or(prev, Entry::id);
            self.postponed.take_if(|postponed| postponed.term < term);
            self.postponed.get_or_insert(Postponed { term, prev, entries, end }).end = end;
        }
    }

    /// Takes the append that has waited, if the store has come far enough and its leader is still followed.
    pub(super) fn take_postponed(&mut self) {
        if self.postponed.is_some()
            && !self.is_store_far_behind()
            && let Some(Postponed { term, prev, entries, end }) = self.postponed.take()
            && let Some(leader) = self.leader.filter(|_| term == self.hard.term)
        {
            self.take_append(leader, prev, entries, Index(0), false);
            if !self.log.holds(end) {
                self.take_append(leader, end, Vec::new(), Index(0), false);
            }
        }
    }

    fn take_append(
        &mut self,
        from: NodeId,
        mut prev: LogId,
        mut entries: Vec<Entry>,
        commit: Index,
        quiet: bool,
    ) {
        let committed = self.log.committed();
        if prev.index < committed {
            // Committed entries equal the leader's (paper §5.4.3), so they need no comparison.
            let known = usize::try_from(committed.0 - prev.index.0).unwrap_or(usize::MAX);
            entries.drain(..known.min(entries.len()));
            prev = self.log.newest_not_above(LogId { index: committed, term: self.hard.term });
        }
        if !self.log.holds(prev) {
            let hint = self.log.newest_not_above(prev);
            return self.send(from, Message::AppendRejected { prev: prev.index, hint });
        }
        if planted!(self.config.planted, Bug::StaleAppendTruncates) {
            self.log.cut_behind(prev.index);
        }
        let matched = self.log.merge(prev, entries);
        let beyond = planted!(self.config.planted, Bug::CommitBeyondMatch);
        let known = if beyond { self.log.last().index } else { matched };
        self.log.commit_to(commit.min(known).max(committed));
        if quiet {
            return;
        }
        let early = planted!(self.config.planted, Bug::AppendBeforeSync);
        let reliance = if early { Reliance::Nothing } else { Reliance::Everything };
        self.send_relying(reliance, from, Message::AppendAccepted { matched });
    }

    pub(super) fn on_append_accepted(&mut self, from: NodeId, matched: Index) {
        assert!(!self.leads() || matched <= self.log.last().index, "{from} holds unknown entries");
        let base = self.log.memory_base();
        if let Role::Leader(leadership) = &mut self.role
            && let Some(peer) = leadership.peers.get_mut(&from)
        {
            peer.hear();
            peer.accepted(matched, base);
        }
    }

    pub(super) fn on_append_rejected(&mut self, from: NodeId, prev: Index, hint: LogId) {
        let next = self.next_to_try(prev, hint);
        if let Role::Leader(leadership) = &mut self.role
            && let Some(peer) = leadership.peers.get_mut(&from)
        {
            peer.hear();
            let in_time = peer.rejected(prev, next);
            if !in_time && planted!(self.config.planted, Bug::NextBelowMatch) {
                peer.rejected_late(next);
            }
        }
    }

    /// The first entry to try next on a peer that rejected an append behind `prev`. If the logs can
    /// only match before the beginning of this one, the result is an entry that is discarded: the
    /// peer needs a snapshot.
    fn next_to_try(&self, prev: Index, hint: LogId) -> Index {
        let base = self.log.base().index;
        if prev <= base || hint.index < base {
            return Index(base.0.max(1));
        }
        self.log.newest_not_above(hint).index.next()
    }

    pub(super) fn on_heartbeat(&mut self, from: NodeId, commit: Index, round: u64, settled: Index) {
        self.recognise_leader(from);
        // The leader caps the commit index at what this node acknowledged, so it is in the log.
        assert!(
            commit <= self.log.last().index,
            "L2: this member acknowledged entry {commit} to {from} and has lost it: its disk was \
             emptied or replaced; put its newest data directory back"
        );
        self.log.commit_to(commit);
        self.settled = self.settled.max(settled.min(commit));
        self.send(from, Message::HeartbeatEcho { round });
    }

    pub(super) fn on_heartbeat_echo(&mut self, from: NodeId, round: u64) {
        if let Role::Leader(leadership) = &mut self.role
            && let Some(peer) = leadership.peers.get_mut(&from)
        {
            peer.hear();
            peer.round = peer.round.max(round);
        }
    }

    /// What a leader does after each batch of inputs: it commits, confirms reads, and feeds its
    /// peers.
    pub(super) fn flush_leader(&mut self) {
        if !self.leads() {
            return;
        }
        self.renew_peers();
        self.advance_commit();
        self.confirm_reads();
        let Role::Leader(leadership) = &self.role else { return };
        for to in leadership.peers.keys().copied().collect::<Vec<_>>() {
            self.consider_snapshot(to);
            self.feed(to);
            self.send_snapshot(to);
        }
        self.flush_handover();
        let Role::Leader(leadership) = &mut self.role else { return };
        let begins_round = leadership.rounds.take_unsent();
        let is_due = leadership.since_heartbeat >= self.config.heartbeat;
        if is_due || (begins_round && leadership.rounds.asks_all()) {
            leadership.since_heartbeat = Ticks(0);
            leadership.rounds.ask_all();
        }
        if is_due || begins_round {
            self.send_heartbeats();
        }
    }

    fn advance_commit(&mut self) {
        let Role::Leader(Leadership { peers, .. }) = &self.role else { return };
        let early = planted!(self.config.planted, Bug::OwnCopyCountedEarly);
        // The leader's own copy counts when it is durable, like any other.
        let own = if early { self.log.last().index } else { self.log.durable() };
        let everyone = peers.values().map(|peer| peer.matched).fold(own, Index::min);
        if self.log.committed() < self.log.last().index {
            let quorum = self.log.configuration().agreed(|node| {
                if node == self.config.id {
                    return own;
                }
                peers.get(&node).map_or(Index(0), |peer| peer.matched)
            });
            let own_term = self.log.term_at(quorum) == Some(self.hard.term);
            let any_term = planted!(self.config.planted, Bug::CommitOlderTerm);
            if quorum > self.log.committed() && (own_term || any_term) {
                self.log.commit_to(quorum); // Paper §5.4.2: never by counting an older term's copies.
            }
        }
        self.settled = self.settled.max(everyone.min(self.log.committed()));
    }

    /// Whether this leader may change who counts (thesis §4.1): it has committed an entry of its own
    /// term, and with it the last such change.
    #[must_use]
    pub fn may_reconfigure(&self) -> bool {
        let Role::Leader(leadership) = &self.role else { return false };
        let committed = self.log.committed();
        !self.is_handing_over()
            && committed >= leadership.first
            && committed >= self.log.configured_at()
    }

    /// Whether a peer holds what the log held an election timeout ago (thesis §4.2.1). It would not
    /// hold up a quorum.
    #[must_use]
    pub fn has_caught_up(&self, node: NodeId) -> bool {
        let Role::Leader(leadership) = &self.role else { return false };
        let peer = leadership.peers.get(&node);
        peer.is_some_and(|peer| peer.recent && peer.matched >= leadership.last_at_check)
    }

    /// There is no connection to a node any more. It may have ended.
    pub fn cut_off(&mut self, node: NodeId) {
        if let Role::Leader(leadership) = &mut self.role
            && let Some(peer) = leadership.peers.get_mut(&node)
        {
            peer.cut_off();
        }
    }

    /// The nodes that a leader has heard lately and still reaches, and itself.
    pub fn heard(&self) -> impl Iterator<Item = NodeId> + '_ {
        let heard = self.peers().filter(|(_, peer)| peer.is_there());
        heard.map(|(id, _)| *id).chain([self.config.id])
    }

    /// The same without those that have not answered this leader yet.
    pub fn answering(&self) -> impl Iterator<Item = NodeId> + '_ {
        let answering = self.peers().filter(|(_, peer)| peer.is_known_to_be_there());
        answering.map(|(id, _)| *id).chain([self.config.id])
    }

    /// The nodes that hold nine tenths of a leader's log, as etcd counts it (CL-9).
    pub fn in_step(&self) -> impl Iterator<Item = NodeId> + '_ {
        let last = self.log.last().index.0;
        let near = self.peers().filter(move |(_, peer)| peer.matched.0 >= last - last / 10);
        near.map(|(id, _)| *id)
    }

    fn peers(&self) -> impl Iterator<Item = (&NodeId, &Progress)> {
        let peers = match &self.role {
            Role::Leader(leadership) => Some(&leadership.peers),
            Role::Follower | Role::PreCandidate { .. } | Role::Candidate { .. } => None,
        };
        peers.into_iter().flatten()
    }

    /// Whoever has become a member gets the log, and whoever is none any more does not.
    fn renew_peers(&mut self) {
        let as_of = self.members_as_of();
        if matches!(&self.role, Role::Leader(leadership) if leadership.peers_as_of == as_of) {
            return;
        }
        let others: Vec<NodeId> = self.others().collect();
        let (next, window) = (self.log.last().index.next(), self.window());
        let all_stay = planted!(self.config.planted, Bug::RemovedIdComesBack);
        let Role::Leader(leadership) = &mut self.role else { return };
        leadership.peers_as_of = as_of;
        leadership.peers.retain(|peer, _| others.contains(peer) || all_stay);
        for peer in others {
            leadership.peers.entry(peer).or_insert_with(|| Progress::new(next, window));
        }
    }

    fn feed(&mut self, to: NodeId) {
        while let Some((message, bytes, last)) = self.next_append(to) {
            let Role::Leader(leadership) = &mut self.role else { return };
            let Some(peer) = leadership.peers.get_mut(&to) else { return };
            peer.sent_commit = self.log.committed();
            peer.sent(last, bytes);
            self.send_relying(Reliance::Nothing, to, message);
        }
    }

    /// The next append for a peer: its message, the bytes of its commands, its last index.
    fn next_append(&self, to: NodeId) -> Option<(Message, usize, Index)> {
        let Role::Leader(Leadership { peers, first, .. }) = &self.role else { return None };
        let peer = peers.get(&to)?;
        let commit = self.log.committed();
        if commit < *first && !self.configuration().counts(to) {
            return None; // The voters come first: see the header.
        }
        let probing = matches!(peer.feed(), progress::Feed::Probe { .. });
        let news = peer.next <= self.log.last().index || peer.sent_commit < commit;
        let wants_answer = probing || peer.is_asked();
        if !peer.is_open() || !(wants_answer || news) {
            return None;
        }
        let prev_index = peer.next.prev();
        if prev_index < self.log.memory_base() {
            return None; // The peer needs a snapshot.
        }
        let prev = LogId { index: prev_index, term: self.log.term_at(prev_index)? };
        let most = if probing { MAX_PROBE_BYTES } else { MAX_APPEND_BYTES };
        let most = most.min(self.config.window);
        let entries = if peer.is_asked() { Vec::new() } else { self.log.slice(peer.next, most) };
        let bytes = entries.iter().map(|entry| entry.command.len()).sum();
        let last = Index(prev_index.0 + entries.len() as u64);
        let quiet = entries.is_empty() && !wants_answer;
        Some((Message::Append { prev, entries, commit, quiet }, bytes, last))
    }

    fn send_heartbeats(&mut self) {
        let Role::Leader(leadership) = &self.role else { return };
        let (committed, settled) = (self.log.committed(), self.settled);
        let round = leadership.rounds.current();
        let all = planted!(self.config.planted, Bug::HeartbeatCommitsAll);
        let known = |matched: Index| if all { committed } else { committed.min(matched) };
        let asked = leadership.peers.iter().filter(|(to, _)| leadership.rounds.asks(**to));
        let beats: Vec<(NodeId, Index)> =
            asked.map(|(to, peer)| (*to, known(peer.matched))).collect();
        for (to, commit) in beats {
            let message = Message::Heartbeat { commit, round, settled };
            self.send_relying(Reliance::Nothing, to, message);
        }
    }
}
