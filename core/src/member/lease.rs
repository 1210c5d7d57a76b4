//! Leases in consensus: whose deadlines count, and when a leader may renew or end a lease.
//!
//! ```text
//!   KeepAlive, TimeToLive --> calls --leads?---> rounds --confirmed--> clocks --> answer
//!                                 \--follows? -> AskLeases -> leader -> TellLeases -> answer
//!   Applied { facts } -----> clocks --over?----> rounds --confirmed--> LeaseEnd into the log
//! ```
//! Deadlines are not replicated (LE-3). Only the leader keeps them, in ticks of its own clock, and
//! each new leader sets them anew. As in etcd, a member is *primary* for leases while it does so:
//! while it leads and has applied its no-op. Two members may both believe that they are primary.
//! Still K3 must hold: *a lease does not end before its TTL is over, counted from the last grant or
//! renewal that was acknowledged; and no renewal is acknowledged of a lease that had ended when it
//! was asked for.*
//!
//! A client counts from the moment of its request, since the answer takes time. The proof:
//!
//! Let a leader L of term t receive a request for a renewal at time a and answer it at time b.
//! Between a and b a quorum has confirmed, in term t, that it follows L (a round of
//! `raft/read.rs`).
//!
//! - *Ended by L itself.* From b on, L's deadline is b + TTL, and L proposes no end before that. It
//!   has proposed none earlier either: a lease whose deadline has passed is never renewed (C3).
//! - *Ended by an earlier leader.* If such an entry is ever committed, it is in L's log before L's
//!   no-op. L renews leases only when its no-op is applied, and then this lease is gone.
//! - *Ended by a later leader M.* A quorum voted for M. One of these voters had confirmed after a
//!   that it follows L, in term t, and entered M's term later; so M began to lead after a. Its
//!   deadlines begin even later, when its no-op is applied, and with an election timeout on top
//!   (LE-7): M ends the lease at a + election timeout + TTL at the earliest. And L discards a
//!   confirmation that took longer than an election timeout, so b is at most a + election timeout.
//! - *Revoked by a client.* If that was acknowledged before a, the round's index covers it, and L
//!   has applied it.
//!
//! A renewal whose confirmation is discarded, or which has waited for an entry, takes another round.
//! For a later leader, a is then the beginning of that round; for the other cases the index of the
//! first round is enough.
//!
//! Each condition is needed. Without the quorum, a leader that was paused renews leases that M has
//! ended. Without its no-op applied, it renews leases that its own log ends. With a round that
//! began before a, M may have begun to lead before a, too. And where a checkpoint could shorten the
//! lease for M, the renewal waits until an entry has made that void (`clocks.rs`, `renew`).
//!
//! Time during which this member was paused counts: the driver hands in the ticks with the same
//! batch of inputs, and all decisions are made in `flush`, after them.
//!
//! To end a lease, the log alone would be enough: a deposed leader cannot commit the entry. The
//! leader is confirmed by a round all the same, so that one that is cut off does not fill its log
//! with the ends of leases that its successor renews. The entry names the one that granted the
//! lease, because the id may be granted again before the end is applied.
//!
//! Each deadline is kept by one clock. If the clocks of members run at different speeds, leases
//! last shorter or longer by as much.
//!
//! Invariants:
//! - N1. Only the primary (it leads, and its no-op is applied) renews or ends leases.
//! - N2. A question about a lease is answered after a round that began after the question arrived.
//! - N3. A renewal waits only for an entry that is already proposed.
//!
//! Not here: the deadlines (`clocks.rs`), the leases in the store (`store/lease.rs`).

mod calls;
mod clocks;
mod rounds;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;
use prost::Message as _;

use self::calls::Calls;
use self::clocks::{CHECKPOINTS_PER_ENTRY, Clocks, Renewal};
use self::rounds::{Batch, Call, Caller, Rounds};
use super::{Member, Output};
use crate::api::wire::command::Action;
use crate::api::wire::{Command, LeaseCheckpoint, LeaseRemaining};
use crate::raft::{LeaseAnswer, LeaseQuestion, Message, Reader};
use crate::store::Fact;
use crate::types::{Index, LeaseCounts, LeaseId, LeaseLife, NodeId, Term, Ticks};

/// Answers in one message, at most: a store that has lagged leaves more than a message can take.
const ANSWERS_PER_MESSAGE: usize = 16_384;

/// What a member knows and does about leases.
#[derive(Clone, Debug)]
pub struct Leases {
    /// Changes of leases in the store since the last flush.
    facts: Vec<Fact>,
    clocks: Clocks,
    rounds: Rounds,
    calls: Calls,
    /// Renewals that wait for an entry about their lease: one that ends it, or one that makes a
    /// checkpoint void.
    parked: BTreeMap<LeaseId, BTreeSet<Caller>>,
    /// Answers for other members, by member and run of its process.
    answers: BTreeMap<(NodeId, u64), Vec<LeaseAnswer>>,
    counts: LeaseCounts,
    /// The election timeout: a new leader adds it to every lease (LE-7), and no round may take
    /// longer.
    election: Ticks,
}

impl Leases {
    /// Nothing is known yet.
    pub fn new(election: Ticks, interval: Ticks) -> Self {
        Self {
            facts: Vec::new(),
            clocks: Clocks::new(interval),
            rounds: Rounds::default(),
            calls: Calls::default(),
            parked: BTreeMap::new(),
            answers: BTreeMap::new(),
            counts: LeaseCounts::default(),
            election,
        }
    }

    /// Leases changed in the store. The next flush handles that.
    pub fn learn(&mut self, facts: Vec<Fact>) {
        self.facts.extend(facts);
    }

    /// A client's call. With `renew` it is a keep-alive.
    pub fn arrived(&mut self, n: u64, lease: LeaseId, renew: bool) {
        self.calls.arrived(n, lease, renew);
    }

    /// Forgets a call that has timed out. Returns whether it waited here.
    pub fn forget(&mut self, n: u64) -> bool {
        self.calls.forget(n)
    }

    /// As the leader, forgets the questions of calls that have timed out while its store lags.
    pub fn give_up_calls(&mut self, now: Ticks, timeout: Ticks) {
        self.rounds.give_up(now, timeout);
    }

    /// Leases that this member renewed and ended as their leader.
    pub fn counts(&self) -> LeaseCounts {
        self.counts
    }

    /// How many calls wait at this member, how many it has to answer as the leader, and how many of those
    /// wait for an entry.
    pub fn open(&self) -> (usize, usize, usize) {
        let parked = self.parked.values().map(BTreeSet::len).sum();
        (self.calls.open(), self.rounds.open() + self.answers.len(), parked)
    }

    /// A quorum confirmed a round.
    pub fn confirmed(&mut self, round: u64, index: Index) {
        self.rounds.confirmed(round, index);
    }

    /// Term or leader changed. Work under the former leader is void; calls that wait are repeated.
    pub fn leader_changed(&mut self) {
        self.clocks.demote();
        self.rounds.clear();
        self.parked.clear();
        self.answers.clear();
        self.calls.leader_changed();
    }
}

impl Member {
    /// Does everything that is due for leases. The flush of raft that follows emits the proposals
    /// and messages.
    pub(super) fn process_leases(&mut self) {
        for fact in core::mem::take(&mut self.leases.facts) {
            self.learn_of_lease(&fact);
        }
        self.promote_clocks();
        if self.leases.calls.has_fresh() {
            self.put_lease_questions();
        }
        self.act_for_leases();
        if self.raft.leads()
            && let Some(round) = self.leases.rounds.ask(self.now)
        {
            self.raft.read_index(Reader::Leases { round });
        }
        self.tell_peers();
        for (n, life) in self.leases.calls.take_ready(self.raft.applied_index()) {
            self.answer_lease(n, life);
        }
    }

    /// Whether [`Member::process_leases`] should run again in this flush.
    pub(super) fn has_lease_work(&self) -> bool {
        let rounds = &self.leases.rounds;
        rounds.wants_to_ask() || rounds.has_ready(self.raft.applied_index())
    }

    /// Whether anything about leases waits for the store to apply more.
    pub(super) fn leases_await_store(&self) -> bool {
        let Leases { rounds, calls, clocks, .. } = &self.leases;
        let begins = self.raft.leads() && !clocks.is_primary(self.raft.term());
        begins || rounds.await_store() || calls.await_store()
    }

    fn act_for_leases(&mut self) {
        if !self.raft.is_handing_over() {
            self.leases.rounds.resume();
            if self.leases.clocks.is_check_due(self.now) && !self.is_overloaded() {
                self.check_leases();
            }
        }
        for batch in self.leases.rounds.take_ready(self.raft.applied_index()) {
            self.act_on(batch);
        }
    }

    /// Questions of another member's clients. Only the leader of exactly that term answers them.
    pub(super) fn on_ask_leases(
        &mut self,
        from: NodeId,
        term: Term,
        boot: u64,
        questions: &[LeaseQuestion],
    ) {
        if term != self.raft.term() || !self.raft.leads() {
            return;
        }
        for LeaseQuestion { n, lease, renew } in questions.iter().copied() {
            let caller = Caller::Peer { node: from, boot, n };
            self.leases.rounds.call(Call::new(caller, lease, renew, self.now));
        }
    }

    /// Answers of the leader, whose store had applied `index`.
    pub(super) fn on_tell_leases(&mut self, index: Index, answers: &[LeaseAnswer]) {
        let applied = self.raft.applied_index();
        for LeaseAnswer { n, life } in answers.iter().copied() {
            if self.leases.calls.answered(n, life, index, applied) {
                self.answer_lease(n, life);
            }
        }
    }

    pub(super) fn repeat_lease_questions(&mut self) {
        // A leader's own clients need no messages, which could be lost.
        if !self.raft.leads() {
            self.leases.calls.repeat_late(self.now);
        }
    }

    fn learn_of_lease(&mut self, fact: &Fact) {
        self.leases.clocks.learn(fact, self.now);
        match fact {
            Fact::LeaseRevoked(id) | Fact::LeaseExpired(id) => {
                self.count_end(fact);
                for caller in self.leases.parked.remove(id).unwrap_or_default() {
                    self.tell(caller, None); // LE-9
                }
            }
            Fact::LeaseRemaining(lease, _) => {
                for caller in self.leases.parked.remove(lease).unwrap_or_default() {
                    self.leases.rounds.call(Call::new(caller, *lease, true, self.now).covered());
                }
            }
            Fact::LeaseGranted(..)
            | Fact::Restored
            | Fact::MemberListed(..)
            | Fact::MemberRemoved(_)
            | Fact::Version(_) => {}
        }
    }

    /// Counts leases that expired under this leader. Before it is primary, it applies ends that its
    /// predecessors proposed.
    fn count_end(&mut self, fact: &Fact) {
        if matches!(fact, Fact::LeaseExpired(_)) && self.leases.clocks.is_primary(self.raft.term())
        {
            self.leases.counts.expired += 1;
        }
    }

    /// N1. A leader becomes primary when everything of earlier terms is applied.
    fn promote_clocks(&mut self) {
        let term = self.raft.term();
        let Some(own) = self.raft.own_entry() else { return };
        if self.raft.applied_index() >= own && !self.leases.clocks.is_primary(term) {
            self.leases.clocks.promote(term, self.now, self.leases.election);
        }
    }

    fn check_leases(&mut self) {
        let due = self.leases.clocks.check(self.now);
        if !due.checkpoints.is_empty() {
            self.propose_checkpoint(due.checkpoints);
        }
        self.leases.rounds.over(due.over);
    }

    fn put_lease_questions(&mut self) {
        let Some(leader) = self.raft.leader() else { return };
        let questions = self.leases.calls.take_fresh(self.now);
        if leader != self.raft.id() {
            if questions.is_empty() {
                return; // Whoever asked has given up.
            }
            let boot = self.boot;
            return self.raft.send(leader, Message::AskLeases { boot, questions });
        }
        for LeaseQuestion { n, lease, renew } in questions {
            self.leases.rounds.call(Call::new(Caller::Own(n), lease, renew, self.now));
        }
    }

    /// A quorum has confirmed this leader since these calls arrived, and the index of a round since
    /// then is applied.
    fn act_on(&mut self, mut batch: Batch) {
        if self.raft.is_handing_over() {
            // Nothing can be proposed. Other renewals must not wait: if the hand-over fails, no new leader gives time.
            let Leases { clocks, rounds, .. } = &mut self.leases;
            let waits = |call: &mut Call| call.renew && clocks.needs_entry(call.lease, self.now);
            let calls = batch.calls.extract_if(.., waits).map(Call::covered);
            rounds.postpone(calls, core::mem::take(&mut batch.over));
        }
        batch.over.into_iter().for_each(|lease| self.propose_end(lease));
        if self.now.0 - batch.began.0 > self.leases.election.0 {
            let calls = batch.calls.into_iter().map(Call::covered).collect();
            return self.leases.rounds.call_again(calls, self.now, self.timeout);
        }
        let mut voids = Vec::new();
        batch.calls.into_iter().for_each(|call| self.act_on_call(call, &mut voids));
        voids.chunks(CHECKPOINTS_PER_ENTRY).for_each(|voids| self.propose_checkpoint(voids.into()));
    }

    fn act_on_call(&mut self, call: Call, voids: &mut Vec<LeaseRemaining>) {
        let Call { caller, lease, renew, .. } = call;
        if !renew {
            let life = self.leases.clocks.life(lease, self.now);
            return self.tell(caller, life);
        }
        match self.leases.clocks.renew(lease, self.now) {
            Renewal::Gone => self.tell(caller, None),
            Renewal::Renewed(life) => {
                self.leases.counts.renewed += 1;
                self.tell(caller, Some(life));
            }
            Renewal::Over => {
                // Thousands may end before it, and the renewals behind it on its stream wait. Once for
                // each lease, that is worth an entry even under overload. The round of this call has
                // confirmed the leader.
                self.leases.clocks.hurry_end(lease);
                self.propose_end(lease);
                self.park(lease, caller);
            }
            Renewal::Unsettled(void) => {
                self.park(lease, caller);
                voids.extend(void);
            }
        }
    }

    fn park(&mut self, lease: LeaseId, caller: Caller) {
        let is_due = self.leases.clocks.has_entry_under_way(lease);
        assert!(is_due, "N3: a renewal of lease {lease} waits for no entry");
        self.leases.parked.entry(lease).or_default().insert(caller);
    }

    fn tell(&mut self, caller: Caller, life: Option<LeaseLife>) {
        match caller {
            Caller::Own(n) => {
                let applied = self.raft.applied_index();
                if self.leases.calls.answered(n, life, applied, applied) {
                    self.answer_lease(n, life);
                }
            }
            Caller::Peer { node, boot, n } => {
                let answers = self.leases.answers.entry((node, boot)).or_default();
                answers.push(LeaseAnswer { n, life });
            }
        }
    }

    fn tell_peers(&mut self) {
        let index = self.raft.applied_index();
        while let Some(((node, boot), answers)) = self.leases.answers.pop_first() {
            for answers in answers.chunks(ANSWERS_PER_MESSAGE).map(<[_]>::to_vec) {
                self.raft.send(node, Message::TellLeases { boot, index, answers });
            }
        }
    }

    fn answer_lease(&mut self, n: u64, life: Option<LeaseLife>) {
        if self.pending.remove(n).is_some() {
            self.replies.push(Output::Lease(self.id(n), life));
        }
    }

    fn propose_end(&mut self, lease: LeaseId) {
        if let Some(end) = self.leases.clocks.end_of(lease) {
            self.propose_own(Action::LeaseEnd(end));
        }
    }

    fn propose_checkpoint(&mut self, leases: Vec<LeaseRemaining>) {
        self.propose_own(Action::LeaseCheckpoint(LeaseCheckpoint { leases }));
    }

    /// Proposes a command of the leader itself, which has no requester.
    pub(super) fn propose_own(&mut self, action: Action) {
        let command = Command { member: 0, boot: 0, n: 0, caller: None, action: Some(action) };
        let taken = self.raft.propose(Bytes::from(command.encode_to_vec()));
        assert!(taken.is_some(), "N1, G1: a proposal by a member that does not lead");
    }
}

#[cfg(test)]
mod tests;
