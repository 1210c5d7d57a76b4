//! Lease renewal and expiry on top of Raft.
//!
//! ```text
//!   KeepAlive, TimeToLive --> calls --leader----> rounds --confirmed--> timers --> response
//!                                 \--follower--> LeaseRequests -> leader -> LeaseResponses
//!   Applied { facts } -----> timers --expired---> rounds --confirmed--> propose LeaseEnd
//! ```
//!
//! Deadlines are not replicated (LE-3). The leader tracks them on its own clock, and every new
//! leader resets them. As in etcd, a member is the lease *primary* while it leads and has applied
//! its no-op entry. Two members can both believe that they are primary, yet this guarantee must
//! hold: *a lease does not expire until its TTL has elapsed since the last acknowledged grant or
//! renewal, and a renewal requested after the lease was removed is never acknowledged.* A client
//! measures the TTL from its request, because the response can be delayed.
//!
//! # Why the guarantee holds
//!
//! Leader L of term t receives a renewal at time a and responds at time b. In between, a ReadIndex
//! round confirms that a quorum follows L in term t. The lease can be removed in four ways:
//! - *L expires it.* From b on, L's deadline is b + TTL, and L proposes no expiry before then. It
//!   proposed none before b either, because it never renews a lease past its deadline.
//! - *An earlier leader expires it.* If that entry ever commits, it precedes L's no-op. L renews
//!   only after applying its no-op, when the lease is already gone.
//! - *A later leader M expires it.* One of M's voters confirmed L after a and only then entered M's
//!   term, so M was elected after a. M starts its timers when it applies its no-op, and adds an
//!   election timeout (LE-7), so it expires the lease no earlier than a + election timeout + TTL. L
//!   discards a confirmation that takes longer than an election timeout, so b is at most
//!   a + election timeout.
//! - *A client revokes it.* If the revocation was acknowledged before a, the read index covers it,
//!   and L has applied it.
//!
//! A renewal goes through another round if its confirmation was discarded or it had to wait for an
//! entry. In the case of M, a is then the start of that round. The other cases need only the first
//! round's read index.
//!
//! Every condition is necessary. Without the quorum, a paused leader would renew leases that M has
//! expired. Before applying its no-op, it would renew leases that its own log removes. If the round
//! started before a, M could have been elected before a too. Finally, if a checkpoint could shorten
//! the lease under M, the renewal waits for an entry that resets it ([`Timers::renew`]).
//!
//! Process pauses are accounted for: the driver delivers the elapsed ticks in the same batch as the
//! other inputs, and every decision is made afterwards, in `flush`. Each deadline depends on a
//! single clock, so clock drift shortens or extends a lease proportionally.
//!
//! # Expiry
//!
//! Expiry would be safe without a round, because a deposed leader cannot commit the entry. The
//! round stops a partitioned leader from filling its log with expiries of leases that its successor
//! is renewing. The entry carries the index of the grant, because the ID may be reused before the
//! entry is applied.
//!
//! # Invariants
//!
//! - Only the primary renews or expires leases.
//! - A lease request is served only after a round that started after the request arrived.
//! - A renewal waits only for an entry that has already been proposed.
//!
//! See `lease/timers.rs` for deadlines and `store/lease.rs` for the replicated state.

mod calls;
mod promotion;
mod rounds;
mod timers;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;
use prost::Message as _;

use self::calls::Calls;
pub(super) use self::promotion::LEASES_PER_STEP;
use self::rounds::{Batch, Call, Caller, Rounds};
use self::timers::{CHECKPOINTS_PER_ENTRY, Renewal, Timers};
use super::{Config, LEASE_READS};
use super::{Member, Output};
use crate::api::wire::command::Action;
use crate::api::wire::{Command, LeaseCheckpoint, LeaseRemaining};
use crate::raft::{Custom, LeaseRequest, LeaseResponse, ReadId};
use crate::store::Fact;
use crate::types::{Index, LeaseCounts, LeaseId, LeaseLife, NodeId, Term, Ticks};

/// Limits the message size, because a lagging store can release many responses at once.
const RESPONSES_PER_MESSAGE: usize = 16_384;

/// A member's volatile lease state.
#[derive(Clone, Debug)]
pub(crate) struct Leases {
    /// Lease changes applied since the last flush.
    facts: Vec<Fact>,
    timers: Timers,
    /// The number of inherited leases that get their deadlines in one step.
    promotion_step: usize,
    rounds: Rounds,
    calls: Calls,
    /// Renewals waiting for an expiry or a checkpoint reset to be applied.
    parked: BTreeMap<LeaseId, BTreeSet<Caller>>,
    /// Unsent responses to peers, by member and boot ID.
    responses: BTreeMap<(NodeId, u64), Vec<LeaseResponse>>,
    counts: LeaseCounts,
    /// The grace period that a new leader adds to every lease (LE-7), and the time limit of a
    /// round.
    election_timeout: Ticks,
}

impl Leases {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            facts: Vec::new(),
            timers: Timers::new(config.lease_checkpoint_interval),
            promotion_step: config.lease_promotion_step.get(),
            rounds: Rounds::default(),
            calls: Calls::default(),
            parked: BTreeMap::new(),
            responses: BTreeMap::new(),
            counts: LeaseCounts::default(),
            election_timeout: config.raft.election_timeout,
        }
    }

    /// Queues applied lease changes for the next flush.
    pub(crate) fn on_applied(&mut self, facts: Vec<Fact>) {
        self.facts.extend(facts);
    }

    /// Queues a client request: KeepAlive if `renew` is set, otherwise TimeToLive.
    pub(crate) fn enqueue(&mut self, n: u64, lease: LeaseId, renew: bool) {
        self.calls.enqueue(n, lease, renew);
    }

    /// Drops a timed-out request. Returns whether it was pending.
    pub(crate) fn forget(&mut self, n: u64) -> bool {
        self.calls.forget(n)
    }

    /// Drops the requests that timed out on the leader while its store was lagging.
    pub(crate) fn drop_timed_out_calls(&mut self, now: Ticks, timeout: Ticks) {
        self.rounds.drop_timed_out(now, timeout);
    }

    /// Returns how many leases this member has renewed and expired as leader.
    pub(crate) fn counts(&self) -> LeaseCounts {
        self.counts
    }

    pub(crate) fn deadlines(&self) -> impl Iterator<Item = (LeaseId, Ticks)> {
        self.timers.deadlines()
    }

    /// Returns the numbers of pending local requests, of requests to serve as leader, and of parked
    /// renewals.
    pub(crate) fn pending_counts(&self) -> (usize, usize, usize) {
        let parked = self.parked.values().map(BTreeSet::len).sum();
        (self.calls.pending_count(), self.rounds.pending_count() + self.responses.len(), parked)
    }

    /// Records the read index of a round that a quorum has confirmed.
    pub(crate) fn confirmed(&mut self, round: u64, index: Index) {
        self.rounds.confirmed(round, index);
    }

    /// Discards all leader state after a term or leader change, and resends pending requests.
    pub(crate) fn leader_changed(&mut self) {
        self.timers.demote();
        self.rounds.clear();
        self.parked.clear();
        self.responses.clear();
        self.calls.leader_changed();
    }

    pub(super) fn check_invariants(&self, now: Ticks) {
        self.timers.check_invariants(now);
    }
}

impl Member {
    /// Runs all lease work that is due. The next Raft flush emits its proposals and messages.
    pub(super) fn process_leases(&mut self) {
        for fact in core::mem::take(&mut self.leases.facts) {
            self.apply_lease_fact(&fact);
        }
        self.maybe_promote();
        self.leases.timers.continue_promotion(self.leases.promotion_step);
        if self.leases.calls.has_unsent() {
            self.send_lease_requests();
        }
        self.advance_lease_rounds();
        if self.raft.node().is_leader()
            && let Some(round) = self.leases.rounds.start(self.now)
        {
            self.raft.read_index(ReadId { session: LEASE_READS, sequence: round });
        }
        self.send_lease_responses();
        for (n, life) in self.leases.calls.take_ready(self.raft.node().last_applied()) {
            self.reply_to_lease_client(n, life);
        }
    }

    /// Whether [`Member::process_leases`] should run again in this flush.
    pub(super) fn has_lease_work(&self) -> bool {
        let rounds = &self.leases.rounds;
        rounds.should_start() || rounds.has_ready(self.raft.node().last_applied())
    }

    /// Whether any lease work is waiting for the applied index to advance.
    pub(super) fn leases_await_store(&self) -> bool {
        let Leases { rounds, calls, timers, .. } = &self.leases;
        let awaits_promotion =
            self.raft.node().is_leader() && !timers.is_primary(self.raft.node().current_term());
        awaits_promotion || rounds.await_store() || calls.await_store()
    }

    fn advance_lease_rounds(&mut self) {
        if !self.raft.node().is_transferring() {
            self.leases.rounds.resume();
            if self.leases.timers.is_check_due(self.now) && !self.is_overloaded() {
                self.check_leases();
            }
        }
        for batch in self.leases.rounds.take_ready(self.raft.node().last_applied()) {
            self.handle_lease_batch(batch);
        }
    }

    /// Queues requests forwarded by a follower, provided that this member leads in `term`.
    pub(super) fn on_lease_requests(
        &mut self,
        from: NodeId,
        term: Term,
        boot: u64,
        requests: &[LeaseRequest],
    ) {
        if term != self.raft.node().current_term() || !self.raft.node().is_leader() {
            return;
        }
        for LeaseRequest { n, lease, renew } in requests.iter().copied() {
            let caller = Caller::Peer { node: from, boot, n };
            self.leases.rounds.call(Call::new(caller, lease, renew, self.now));
        }
    }

    /// Handles the leader's responses, which reflect its state at applied index `index`.
    pub(super) fn on_lease_responses(&mut self, index: Index, responses: &[LeaseResponse]) {
        let applied = self.raft.node().last_applied();
        for LeaseResponse { n, life } in responses.iter().copied() {
            if self.leases.calls.handle_response(n, life, index, applied) {
                self.reply_to_lease_client(n, life);
            }
        }
    }

    pub(super) fn retry_lease_requests(&mut self) {
        // The leader's local requests do not cross the network, so they cannot be lost.
        if !self.raft.node().is_leader() {
            self.leases.calls.retry_overdue(self.now);
        }
    }

    fn apply_lease_fact(&mut self, fact: &Fact) {
        self.leases.timers.on_applied(fact, self.now);
        match fact {
            Fact::LeaseRevoked(id) | Fact::LeaseExpired(id) => {
                self.count_expiry(fact);
                for caller in self.leases.parked.remove(id).unwrap_or_default() {
                    self.respond(caller, None); // LE-9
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

    /// Counts an expiry, unless it was applied before promotion and so came from an earlier leader.
    fn count_expiry(&mut self, fact: &Fact) {
        if matches!(fact, Fact::LeaseExpired(_))
            && self.leases.timers.is_primary(self.raft.node().current_term())
        {
            self.leases.counts.expired += 1;
        }
    }

    /// Makes the leader primary once it has applied all entries of earlier terms.
    fn maybe_promote(&mut self) {
        let term = self.raft.node().current_term();
        let Some(own) = self.raft.node().noop_index() else { return };
        if self.raft.node().last_applied() >= own && !self.leases.timers.is_primary(term) {
            self.leases.timers.promote(term, self.now, self.leases.election_timeout);
        }
    }

    fn check_leases(&mut self) {
        let due = self.leases.timers.check(self.now);
        if !due.checkpoints.is_empty() {
            self.propose_checkpoint(due.checkpoints);
        }
        self.leases.rounds.expired(due.expired);
    }

    fn send_lease_requests(&mut self) {
        let Some(leader) = self.raft.node().leader_id() else { return };
        let requests = self.leases.calls.take_unsent(self.now);
        if leader != self.raft.node().id() {
            if requests.is_empty() {
                return; // All of the requests have timed out.
            }
            let boot = self.boot;
            return self.raft.send_custom(leader, Custom::LeaseRequests { boot, requests });
        }
        for LeaseRequest { n, lease, renew } in requests {
            self.leases.rounds.call(Call::new(Caller::Local(n), lease, renew, self.now));
        }
    }

    /// Serves a batch whose round is confirmed and whose read index is applied.
    fn handle_lease_batch(&mut self, mut batch: Batch) {
        if self.raft.node().is_transferring() {
            // A leadership transfer blocks proposals, so postpone only the work that needs an
            // entry. Other renewals must proceed: if the transfer fails, no new leader extends
            // their leases.
            let Leases { timers, rounds, .. } = &mut self.leases;
            let waits = |call: &mut Call| call.renew && timers.needs_entry(call.lease, self.now);
            let calls = batch.calls.extract_if(.., waits).map(Call::covered);
            rounds.postpone(calls, core::mem::take(&mut batch.expired));
        }
        batch.expired.into_iter().for_each(|lease| self.propose_revocation(lease));
        if self.now.0 - batch.started_at.0 > self.leases.election_timeout.0 {
            let calls = batch.calls.into_iter().map(Call::covered).collect();
            return self.leases.rounds.retry(calls, self.now, self.timeout);
        }
        let mut resets = Vec::new();
        batch.calls.into_iter().for_each(|call| self.handle_lease_call(call, &mut resets));
        resets
            .chunks(CHECKPOINTS_PER_ENTRY)
            .for_each(|resets| self.propose_checkpoint(resets.into()));
    }

    fn handle_lease_call(&mut self, call: Call, resets: &mut Vec<LeaseRemaining>) {
        let Call { caller, lease, renew, .. } = call;
        if !renew {
            let life = self.leases.timers.life(lease, self.now);
            return self.respond(caller, life);
        }
        match self.leases.timers.renew(lease, self.now) {
            Renewal::NotFound => self.respond(caller, None),
            Renewal::Renewed(life) => {
                self.leases.counts.renewed += 1;
                self.respond(caller, Some(life));
            }
            Renewal::Expired => {
                // Skip the expiry queue: it may hold thousands of leases, and this renewal blocks
                // its stream. One entry per lease is acceptable even under overload, and this
                // call's round has already confirmed leadership.
                self.leases.timers.expire_now(lease);
                self.propose_revocation(lease);
                self.park(lease, caller);
            }
            Renewal::Checkpointed(reset) => {
                self.park(lease, caller);
                resets.extend(reset);
            }
        }
    }

    fn park(&mut self, lease: LeaseId, caller: Caller) {
        let is_due = self.leases.timers.has_entry_in_flight(lease);
        assert!(is_due, "a renewal of lease {lease} waits for no entry");
        self.leases.parked.entry(lease).or_default().insert(caller);
    }

    fn respond(&mut self, caller: Caller, life: Option<LeaseLife>) {
        match caller {
            Caller::Local(n) => {
                let applied = self.raft.node().last_applied();
                if self.leases.calls.handle_response(n, life, applied, applied) {
                    self.reply_to_lease_client(n, life);
                }
            }
            Caller::Peer { node, boot, n } => {
                let responses = self.leases.responses.entry((node, boot)).or_default();
                responses.push(LeaseResponse { n, life });
            }
        }
    }

    fn send_lease_responses(&mut self) {
        let index = self.raft.node().last_applied();
        while let Some(((node, boot), responses)) = self.leases.responses.pop_first() {
            for responses in responses.chunks(RESPONSES_PER_MESSAGE).map(<[_]>::to_vec) {
                self.raft.send_custom(node, Custom::LeaseResponses { boot, index, responses });
            }
        }
    }

    fn reply_to_lease_client(&mut self, n: u64, life: Option<LeaseLife>) {
        if self.pending.remove(n).is_some() {
            self.replies.push(Output::Lease(self.id(n), life));
        }
    }

    fn propose_revocation(&mut self, lease: LeaseId) {
        if let Some(end) = self.leases.timers.take_revocation(lease) {
            self.propose_internal(Action::LeaseEnd(end));
        }
    }

    fn propose_checkpoint(&mut self, leases: Vec<LeaseRemaining>) {
        self.propose_internal(Action::LeaseCheckpoint(LeaseCheckpoint { leases }));
    }

    /// Proposes an internal command, for which no client is waiting.
    pub(super) fn propose_internal(&mut self, action: Action) {
        let command = Command { member: 0, boot: 0, n: 0, caller: None, action: Some(action) };
        let appended = self.raft.propose(Bytes::from(command.encode_to_vec()));
        assert!(appended.is_ok(), "only the leader proposes internal commands");
    }
}

#[cfg(test)]
mod tests;
