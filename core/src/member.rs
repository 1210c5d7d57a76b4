//! A cluster member: Raft, plus the client requests that depend on it.
//!
//! ```text
//!   Propose -----> leader:    append to the log
//!                  follower:  forward to the leader, and resend if that may have been lost
//!                  no leader: wait for one
//!                  retry with the next leader if it did not reach the previous one's log
//!   Read --------> join the next ReadIndex round --> Readable once that index is applied
//!   CatchUp -----> the same, without a deadline; signals readiness (member/ready.rs)
//!   KeepAlive, TimeToLive --> the leader's lease timers (member/lease.rs)
//!   MoveLeader, Resign -----> leadership transfer --> Moved once another member leads
//! ```
//! The store responds to a proposal when it applies the entry. After `Readable`, the caller reads
//! from the store. The member itself responds to lease requests, leadership transfers and failed
//! requests. Most of this code treats a command as opaque bytes with a request ID.
//!
//! Invariants:
//! - A request is applied at most once, even if the network duplicates it. In each term it is
//!   proposed only to that term's leader, which admits each ID once. It is retried in a later term
//!   only if it can never commit in the earlier one: that leader returned it, or an entry of a
//!   later term reached the store without it (`member/proposals.rs`).
//! - Every request except `CatchUp` completes or fails within its timeout. The first response wins
//!   (`router/waiters.rs`).
//! - A read uses only a read index that was requested after the read arrived.

mod actor;
mod admission;
mod batching;
mod config;
mod disks;
mod divergence;
mod followers;
mod forwards;
mod inbox;
mod interface;
mod lease;
mod lost_directory;
mod membership;
mod pending;
mod proposals;
mod publish;
mod reads;
mod ready;
mod shutdown;
mod transfer;
mod versions;
mod view;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_raft::StartError;

use crate::api::Unavailable;
use crate::audit;
use crate::quorum::Configuration;
use crate::raft::{self, Custom, Envelope, InitialState, Message, Raft, ReadId};
use crate::request::{Request, publishes};
use crate::types::{LogId, NodeId, RequestId, Term, Ticks};

pub use actor::{Consensus, Round, install};
use admission::Admission;
pub use batching::{Batcher, Urgency, Wait};
pub use config::Config;
pub(crate) use config::request_timeout;
use disks::DiskMonitor;
pub use disks::{DiskOutput, DiskReport, Hang, RESUME_BYTES, SpaceState};
pub use divergence::Contradiction;
pub(crate) use inbox::load;
pub use inbox::{Dropped, INBOX_BYTES, Inbox};
pub use interface::{Input, Output};
use lease::Leases;
pub use lost_directory::{DirectoryState, PathCheck};
use membership::Membership;
use pending::PendingRequests;
use proposals::{Pending, ResendBudget};
pub use publish::{Publish, PublishInput, PublishStep};
use reads::Reads;
pub use shutdown::{RequestDrain, Resign, ResignInput, ResignStep, Resigned};
use transfer::{Goal, Transfers};
use versions::Versions;
pub use view::View;

/// Back-pressure: committed entries that wait to be applied (semantics KV-35).
const MAX_UNAPPLIED: u64 = 5000;
/// Back-pressure: bytes that wait for a quorum.
const MAX_UNCOMMITTED_BYTES: u64 = 256 << 20;
/// The retry interval for requests to the leader. ReadIndex retries start sooner (KV-21).
pub(crate) const RETRY_INTERVAL: Ticks = Ticks::from_millis(500);
/// The session of the reads that confirm leadership for leases. That of clients' reads is the boot ID.
const LEASE_READS: u64 = 0;

/// One cluster member.
#[derive(Clone, Debug)]
pub struct Member {
    raft: Raft,
    boot: u64,
    timeout: Ticks,
    now: Ticks,
    pending: PendingRequests,
    deadlines: VecDeque<(Ticks, u64)>,
    unsent: BTreeMap<u64, Bytes>,
    resends: ResendBudget,
    reads: Reads,
    leases: Leases,
    transfers: Transfers,
    membership: Membership,
    versions: Versions,
    disks: DiskMonitor,
    election_timeout: Ticks,
    admission: Admission,
    /// The latest term whose leader returned a forwarded command, and has therefore stepped down.
    ended_term: Term,
    /// The term of the last entry passed to the store.
    delivered_term: Term,
    /// Forwarded commands that were admitted during a leadership transfer.
    held_forwards: VecDeque<(NodeId, Term, Bytes)>,
    /// The term and leader at the last flush.
    last_leader: (Term, Option<NodeId>),
    leader_changes: u64,
    /// The pending `CatchUp` request.
    catching_up: Option<u64>,
    replies: Vec<Output>,
}

impl Member {
    /// Creates a member from its recovered state.
    pub fn new(config: Config, state: InitialState) -> Result<Self, StartError> {
        let raft::Config { incarnation: boot, heartbeat_interval, election_timeout, .. } =
            config.raft;
        assert!(boot != LEASE_READS, "boot must not be 0");
        Ok(Self {
            raft: Raft::new(config.raft, state)?,
            boot,
            timeout: config.request_timeout(),
            now: Ticks(0),
            pending: PendingRequests::default(),
            deadlines: VecDeque::new(),
            unsent: BTreeMap::new(),
            resends: ResendBudget::default(),
            reads: Reads::new(heartbeat_interval),
            leases: Leases::new(&config),
            transfers: Transfers::default(),
            membership: Membership::default(),
            versions: Versions::default(),
            disks: DiskMonitor::new(heartbeat_interval, election_timeout),
            election_timeout,
            admission: Admission::new(config.forward_dedup_window),
            ended_term: Term(0),
            delivered_term: Term(0),
            held_forwards: VecDeque::new(),
            last_leader: (Term(0), None),
            leader_changes: 0,
            catching_up: None,
            replies: Vec::new(),
        })
    }

    /// Consumes an input. The driver should pass in all waiting inputs and then flush once, so that
    /// a burst becomes one write and one message per peer.
    pub fn handle(&mut self, input: Input) {
        match input {
            Input::Tick(ticks) => self.on_tick(ticks),
            Input::Receive(envelope) => self.on_receive(envelope),
            Input::Request(id, request) => self.on_request(id, request),
            Input::Persisted(receipt) => {
                self.disks.on_persisted(receipt.number());
                self.raft.persisted(receipt.number());
            }
            Input::Applied { id, facts } => {
                self.raft.applied(id.index);
                self.update_members(&facts);
                self.versions.on_applied(&facts);
                self.leases.on_applied(facts);
            }
            Input::Stored(index) => self.raft.checkpointed(index),
            Input::ChunkRead { id, chunk } => self.raft.chunk_read(id, chunk),
            Input::ChunkWritten { id, outcome } => {
                self.raft.chunk_written(id, outcome);
            }
            Input::Installed(snapshot) => self.raft.snapshot_installed(snapshot),
            Input::Unreachable(member) => self.raft.report_unreachable(member),
            Input::PeerRelease(member, release) => {
                self.raft.allow_recovery_source(member, true);
                self.versions.note(member, release);
            }
        }
    }

    /// Reports that a peer [appears to be down](crate::link::Link::refused). If it is the leader,
    /// the following ticks start a pre-vote, unless a message from it is handled first.
    pub fn report_down(&mut self, peer: NodeId) {
        self.raft.report_down(peer);
    }

    /// Appends to `out` what the caller must do, in order.
    pub fn flush(&mut self, out: &mut Vec<Output>) {
        loop {
            let first = out.len();
            self.check_leader_change();
            self.release_held();
            self.send_unsent();
            self.request_read_index();
            self.process_leases();
            self.reconcile_membership();
            self.raft.flush_with(|output| out.push(Output::Raft(output)));
            let round_is_due = self.take_confirmed_reads() && self.raft.node().pending_reads() > 0;
            let has_retries = self.track_committed(&out[first..]);
            let more =
                has_retries || round_is_due || self.reads.is_request_due() || self.has_lease_work();
            if !more || self.raft.node().leader_id().is_none() {
                break;
            }
        }
        self.release_reads(out);
        self.complete_transfers();
        out.append(&mut self.replies);
        self.check_invariants();
    }

    fn check_invariants(&self) {
        self.leases.check_invariants(self.now);
        if !audit::is_due(self.now.0, || self.deadlines.len()) {
            return;
        }
        self.pending.audit();
        let timed = self.deadlines.iter().filter(|(_, n)| self.pending.contains(*n)).count();
        let is_catching_up = self.catching_up.is_some_and(|n| self.pending.contains(n));
        let untimed = self.pending.len() - timed;
        assert_eq!(untimed, usize::from(is_catching_up), "the requests without a deadline");
    }

    /// Passes on the reads that Raft has confirmed. Returns whether there were any.
    fn take_confirmed_reads(&mut self) -> bool {
        let confirmed = self.raft.confirmed_reads();
        let has_any = confirmed.len() > 0;
        for (id, index) in confirmed {
            if id.session == LEASE_READS {
                self.leases.confirmed(id.sequence, index);
            } else {
                self.reads.confirmed(id.sequence, index);
            }
        }
        has_any
    }

    /// Returns the member's Raft state: its election timer, votes, log and follower progress.
    #[must_use]
    pub fn raft_node(&self) -> &raft::Node {
        self.raft.node()
    }

    /// Returns the membership according to this member's log.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        self.raft.node().membership()
    }

    /// Returns a summary of the state, for invariant checks and metrics.
    #[must_use]
    pub fn view(&self) -> View {
        let view = View::of(self.raft.node());
        View {
            pending: self.pending.len(),
            leases: self.leases.counts(),
            is_under_repair: view.is_under_repair || self.raft.is_recovering(),
            ..view
        }
    }

    /// Returns a label and a count for each kind of unfinished work. Anything left once the cluster
    /// is idle is a leak.
    pub fn in_flight(&self) -> impl Iterator<Item = (&'static str, usize)> {
        let (lease_calls, leader_calls, parked) = self.leases.pending_counts();
        let raft = self.raft.pending();
        let counts = [
            ("requests", self.pending.len()),
            ("bytes of requests", self.pending.bytes() as usize),
            ("deadlines of requests", self.deadlines.len()),
            ("proposals", self.unsent.len()),
            ("forwards that wait for a change of leader", self.held_forwards.len()),
            ("reads", self.reads.pending_count()),
            ("changes of leader that somebody waits for", self.transfers.pending_count()),
            ("calls about leases", lease_calls),
            ("calls about leases that the leader is to answer", leader_calls),
            ("renewals that wait for an entry", parked),
            ("messages that wait for a write", raft.held_messages),
            ("appends that wait for the store", raft.deferred_appends),
            ("reads that wait for a quorum", self.raft.node().pending_reads()),
            ("changes of leader", self.raft.node().is_transferring().into()),
            ("outgoing snapshots", raft.outgoing_snapshots),
            ("incoming snapshots", raft.incoming_snapshots),
        ];
        counts.into_iter().filter(|(_, count)| *count > 0)
    }

    /// Whether anything waits for the store to apply more entries. If not, an [`Input::Applied`]
    /// without facts produces no output, and the driver may defer it until the next input.
    #[must_use]
    pub fn awaits_store(&self) -> bool {
        self.raft.is_waiting_for_apply() || self.reads.await_store() || self.leases_await_store()
    }

    fn on_tick(&mut self, ticks: Ticks) {
        self.now.0 += ticks.0;
        self.raft.tick(ticks);
        // Drop the deadlines of completed requests early. Keeping them until they expire would take
        // megabytes.
        while let Some(&(deadline, n)) = self.deadlines.front()
            && (deadline <= self.now || !self.pending.contains(n))
        {
            self.deadlines.pop_front();
            self.time_out(n);
        }
        self.resend_forwards();
        self.reads.retry_overdue(self.now);
        self.retry_lease_requests();
        self.leases.drop_timed_out_calls(self.now, self.timeout);
        self.expire_removed_members();
        self.check_cluster_version();
    }

    /// Whether a message is from another member to this one. Others arrive when an address is reused
    /// or misconfigured (etcd #17814).
    fn listens_to(&self, envelope: &Envelope) -> bool {
        let is_for_us = envelope.to == self.raft.node().id() && envelope.from != envelope.to;
        is_for_us && !self.membership.has_removed(envelope.from)
    }

    fn on_receive(&mut self, envelope: Envelope) {
        if !self.listens_to(&envelope) {
            return;
        }
        self.raft.report_alive(envelope.from);
        match envelope.message {
            Message::Custom(Custom::Forward { command }) => {
                self.on_forward(envelope.from, envelope.term, command);
            }
            Message::Custom(Custom::Returned { term, command }) => self.on_returned(term, command),
            Message::ReadIndexResponse { id: ReadId { session: boot, sequence: round }, index }
                if boot == self.boot =>
            {
                self.reads.confirmed(round, index); // Stale rounds are ignored.
            }
            Message::ReadIndexResponse { .. } => {}
            Message::Custom(Custom::LeaseRequests { boot, requests }) => {
                self.on_lease_requests(envelope.from, envelope.term, boot, &requests);
            }
            Message::Custom(Custom::LeaseResponses { boot, index, responses })
                if boot == self.boot =>
            {
                self.on_lease_responses(index, &responses);
            }
            Message::Custom(Custom::LeaseResponses { .. }) => {}
            message => self.raft.step(Envelope { message, ..envelope }),
        }
    }

    fn on_request(&mut self, id: RequestId, request: Request) {
        assert_eq!(id.boot, self.boot, "{id} is of another run of this member");
        // A paused member could not apply what these requests wait for.
        if self.disks.state() == SpaceState::Paused
            && matches!(request, Request::Propose(_) | Request::Read | Request::TimeToLive(_))
        {
            self.replies.push(Output::Reply(id, Unavailable::NoLeader));
            return;
        }
        if matches!(&request, Request::Propose(command) if self.should_reject(command)) {
            self.replies.push(Output::Reply(id, Unavailable::TooManyRequests));
            return;
        }
        if !matches!(request, Request::CatchUp) {
            self.deadlines.push_back((Ticks(self.now.0 + self.timeout.0), id.n));
        }
        self.pending.insert(id.n, Pending::new(self.leader_changes, &request));
        match request {
            Request::Propose(command) => _ = self.unsent.insert(id.n, command),
            Request::Read => self.reads.enqueue(id.n),
            Request::CatchUp => self.on_catch_up(id.n),
            Request::KeepAlive(lease) => self.leases.enqueue(id.n, lease, true),
            Request::TimeToLive(lease) => self.leases.enqueue(id.n, lease, false),
            Request::MoveLeader(target) => self.on_transfer_request(id.n, Goal::To(target)),
            Request::Resign => self.on_transfer_request(id.n, Goal::Away),
        }
        self.send_unsent();
    }

    /// Whether this leader has applied all entries of earlier terms, and also `written` unless it
    /// was overwritten.
    fn has_applied_all_until(&self, written: LogId) -> bool {
        let applied = self.raft.node().last_applied();
        let is_pending = written.index > applied && self.raft.node().log().contains(written);
        !is_pending && self.raft.node().noop_index().is_some_and(|own| applied >= own)
    }

    /// Whether to reject a proposal because of overload (KV-35).
    ///
    /// The member's own publish command is exempt: it is required for readiness, and the store may
    /// lag for as long as clients write. There is only one at a time. That cannot be verified for a
    /// peer, so forwarded commands are never exempt.
    fn should_reject(&self, command: &[u8]) -> bool {
        self.is_overloaded() && !publishes(command)
    }

    fn is_overloaded(&self) -> bool {
        let log = self.raft.node().log();
        log.commit_index().0.saturating_sub(self.raft.node().last_applied().0) > MAX_UNAPPLIED
            || self.raft.is_backlogged()
            || log.bytes_between(log.commit_index(), log.last().index) > MAX_UNCOMMITTED_BYTES
            || self.pending.bytes() > MAX_UNCOMMITTED_BYTES
    }

    /// Handles a change of term or leader. Reads that await the previous leader's read index fail
    /// (KV-21).
    fn check_leader_change(&mut self) {
        let current = (self.raft.node().current_term(), self.raft.node().leader_id());
        if current == self.last_leader {
            return;
        }
        self.last_leader = current;
        self.leader_changes += 1;
        if self.raft.node().is_leader() {
            self.admission.lead(self.raft.node().current_term());
        }
        self.leases.leader_changed();
        for n in self.reads.leader_changed() {
            if !self.retry_catch_up(n) {
                self.pending.remove(n);
                self.replies.push(Output::Reply(self.id(n), Unavailable::LeaderChanged));
            }
        }
    }

    fn request_read_index(&mut self) {
        if self.raft.node().leader_id().is_none() {
            return;
        }
        let Some(round) = self.reads.take_request(self.now) else { return };
        self.raft.read_index(ReadId { session: self.boot, sequence: round });
    }

    fn release_reads(&mut self, out: &mut Vec<Output>) {
        for n in self.reads.take_readable(self.raft.node().last_applied()) {
            if self.pending.remove(n).is_some() {
                out.push(Output::Readable(self.id(n)));
            }
        }
    }

    /// Fails request `n` with a timeout error, if it is still pending.
    fn time_out(&mut self, n: u64) {
        let Some(pending) = self.pending.remove(n) else { return };
        if pending.is_read {
            self.reads.forget(n);
        }
        self.unsent.remove(&n);
        let error = if self.leases.forget(n) {
            self.raft.node().leader_id().map_or(Unavailable::NoLeader, |_| Unavailable::Timeout) // LE-10
        } else if self.transfers.forget(n) {
            Unavailable::HandoverTimeout
        } else if !pending.is_read && pending.proposed.is_none() {
            Unavailable::NeverProposed
        } else if pending.proposed.is_some() && pending.leader_changes != self.leader_changes {
            Unavailable::TimeoutLeaderLost
        } else {
            Unavailable::Timeout
        };
        self.replies.push(Output::Reply(self.id(n), error));
    }

    fn id(&self, n: u64) -> RequestId {
        RequestId { member: self.raft.node().id(), boot: self.boot, n }
    }
}
