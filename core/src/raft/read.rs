//! Linearizable reads without a log entry (thesis §6.4, "ReadIndex").
//!
//! ```text
//!   reads arrive --> waiting --round starts--> asking --a quorum echoes--> confirmed
//!                    (next round)              (index noted)             (apply that far, read)
//! ```
//! A round is a number in the heartbeats. A read joins the round that starts after it arrived, so a
//! quorum that echoes the round has seen this node lead *after* the read began; whatever was
//! committed before that is at or below the noted index. Every heartbeat repeats the round, so
//! losing one costs time only.
//!
//! Rounds that follow each other closely go only to a quorum whose echoes have confirmed the one before: in a cluster of
//! three, that halves the messages. A round that is still open at the next tick goes to the others, too. After a regular
//! heartbeat all have the round, and the quorum is chosen anew. A peer outside of it that has missed a commit index hears of
//! that with the next regular heartbeat only.
//!
//! A leader that is every quorum by itself confirms each round at once. So its clients' reads need
//! none: what it has committed is all that anybody has ([`View::alone`](super::View)).
//!
//! **Departure** from the thesis: a follower's question is an echo, too. It left after the read began, and its
//! sender followed this leader at that moment. If the two are a quorum, as in a cluster of three, the leader answers
//! at once: nobody else can have led when the read began. However late the question comes, the index of that moment
//! covers what was committed then.
//!
//! Invariants:
//! - D1. A read's index is noted when the leader has committed an entry of its own term: before
//!   that it does not know what is committed (etcd #7331).
//! - D2. A round is confirmed only by echoes of that round or a later one.
//!
//! Not here: the clients that read (`member/reads.rs`).

use alloc::vec::Vec;

use super::{Message, Raft, Role};
use crate::planted;
use crate::planted::Bug;
use crate::types::{Index, NodeId};

/// What a read index is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reader {
    /// The reads of this member's clients.
    Own {
        /// The number of the member's round.
        round: u64,
    },
    /// This member's work on leases, which only a confirmed leader may do.
    Leases {
        /// The number of the round of that work.
        round: u64,
    },
    /// The reads of another member's clients.
    Peer {
        /// The member.
        peer: NodeId,
        /// The run of its process.
        boot: u64,
        /// The number of its round.
        round: u64,
    },
}

/// The leader's rounds of confirmation.
#[derive(Clone, Debug, Default)]
pub(super) struct Rounds {
    current: u64,
    asking: Vec<(Reader, Index)>,
    waiting: Vec<Reader>,
    /// Whether the current round was started and not sent yet.
    unsent: bool,
    /// Peers whose echoes were enough for the last round; none if the next one is to go to all.
    quickest: Vec<NodeId>,
    /// Whether a tick has passed since the current round went to these.
    is_late: bool,
}

impl Rounds {
    /// The round that heartbeats carry.
    pub fn current(&self) -> u64 {
        self.current
    }

    /// Whether heartbeats must leave at once, to start a round. True once per round.
    pub fn take_unsent(&mut self) -> bool {
        core::mem::take(&mut self.unsent)
    }

    /// Whether the heartbeats that leave now go to this peer.
    pub fn asks(&self, peer: NodeId) -> bool {
        self.asks_all() || self.quickest.contains(&peer) != self.is_late
    }

    /// Whether they go to all.
    pub fn asks_all(&self) -> bool {
        self.quickest.is_empty()
    }

    /// All peers get a heartbeat.
    pub fn ask_all(&mut self) {
        self.quickest.clear();
    }

    /// A tick has passed. Those who were asked may be slow or gone, or no quorum any more.
    pub fn tick(&mut self) {
        if !self.asking.is_empty() && !self.asks_all() && !self.is_late {
            (self.is_late, self.unsent) = (true, true);
        }
    }

    /// How many readers wait for a quorum.
    pub fn open(&self) -> usize {
        self.asking.len() + self.waiting.len()
    }

    fn start(&mut self, commit: Index) {
        self.current += 1;
        self.unsent = true;
        self.asking.extend(self.waiting.drain(..).map(|reader| (reader, commit)));
    }
}

impl Raft {
    /// Asks for an index at which it is safe to read. A node that does not lead drops the request;
    /// it is repeated.
    pub fn read_index(&mut self, reader: Reader) {
        if let Reader::Peer { peer, .. } = reader
            && self.decides_with(peer)
        {
            return self.confirm(reader, self.log.committed());
        }
        if let Role::Leader(leadership) = &mut self.role
            && !leadership.rounds.waiting.contains(&reader)
        {
            leadership.rounds.waiting.push(reader);
        }
    }

    /// Whether nobody else can have committed anything since this node committed its last entry.
    pub(super) fn decides_alone(&self) -> bool {
        self.decides_with(self.config.id)
    }

    /// Whether nobody else can have committed anything before a node, which follows this one, has said so.
    fn decides_with(&self, follower: NodeId) -> bool {
        let Role::Leader(leadership) = &self.role else { return false };
        let blind = planted!(self.config.planted, Bug::LeaderReadsAlone);
        let any =
            planted!(self.config.planted, Bug::LearnerConfirmsItsRead) && !self.is_voter(follower);
        let blind = blind || (any && self.configuration().all().count() <= 3);
        let both = |node| node == self.config.id || node == follower;
        let are_quorum = || self.log.configuration().is_quorum(both) || blind;
        self.log.committed() >= leadership.first && are_quorum() // D1
    }

    /// Whether this leader has readers that are not confirmed.
    #[must_use]
    pub fn has_readers(&self) -> bool {
        matches!(&self.role, Role::Leader(leadership) if leadership.rounds.open() > 0)
    }

    /// Confirms the round under way if a quorum echoed it, and starts the next one. But first the member
    /// takes its own readers: their successors have waited for them, and would miss that round.
    pub(super) fn confirm_reads(&mut self) {
        while self.confirmed.is_empty()
            && let Some(confirmed) = self.next_confirmed()
        {
            confirmed.into_iter().for_each(|(reader, index)| self.confirm(reader, index));
        }
    }

    /// The readers of the round under way, if a quorum echoed it; begins one if there is none.
    fn next_confirmed(&mut self) -> Option<Vec<(Reader, Index)>> {
        let commit = self.log.committed();
        let Role::Leader(leadership) = &mut self.role else { return None };
        let rounds = &mut leadership.rounds;
        let early = planted!(self.config.planted, Bug::ReadBeforeOwnEntry);
        if commit < leadership.first && !early {
            return None; // D1
        }
        let behind = planted!(self.config.planted, Bug::ReadIndexFromApplied);
        let noted = if behind { self.applied } else { commit };
        if rounds.asking.is_empty() && !rounds.waiting.is_empty() {
            rounds.start(noted);
        }
        if planted!(self.config.planted, Bug::LateReadsJoin) {
            rounds.asking.extend(rounds.waiting.drain(..).map(|reader| (reader, noted)));
        }
        let (own, peers) = (self.config.id, &leadership.peers);
        let current = rounds.current;
        let echoes = |node: NodeId| {
            node == own || peers.get(&node).is_some_and(|peer| peer.round >= current)
        };
        let blind = planted!(self.config.planted, Bug::ReadWithoutQuorum);
        let voters = self.log.configuration();
        if rounds.asking.is_empty() || !(voters.is_quorum(echoes) || blind) {
            return None; // D2
        }
        let quickest = &mut rounds.quickest;
        quickest.clear();
        for peer in peers.keys().filter(|peer| voters.counts(**peer) && echoes(**peer)) {
            if !voters.is_quorum(|node| node == own || quickest.contains(&node)) {
                quickest.push(*peer);
            }
        }
        // What was to go to the others because it was late need not any more.
        rounds.unsent &= !core::mem::take(&mut rounds.is_late);
        Some(core::mem::take(&mut rounds.asking))
    }

    /// Whoever asked may read once it has applied up to `index`.
    fn confirm(&mut self, reader: Reader, index: Index) {
        match reader {
            Reader::Own { .. } | Reader::Leases { .. } => self.confirmed.push((reader, index)),
            Reader::Peer { peer, boot, round } => {
                self.send(peer, Message::ReadIndex { boot, round, index });
            }
        }
    }
}
