//! One cluster member: consensus with its clients.
//!
//! ```text
//!   Request::Propose --> leads? ----> own log
//!                        follows? --> Forward to the leader, again if that may be lost
//!                        no leader -> waits for one
//!                        it did not get into the log of that leader: to the next one
//!   Request::Read -----> joins the next round of ReadIndex --> Readable once applied that far
//!   Request::CatchUp --> the same, without a deadline: the member is ready (`member/ready.rs`)
//!   Request::KeepAlive, TimeToLive --> the leader's lease clocks (`member/lease.rs`)
//!   Request::MoveLeader, Resign --> the leader hands over --> Moved once another one leads
//! ```
//! The store answers a proposal when it applies the entry. After `Readable` the caller of a read
//! reads the store. The member itself answers questions about leases, changes of leadership, and
//! requests that it gives up.
//!
//! Invariants:
//! - M1. In each term a request is proposed to the leader of that term only, and a leader admits each id
//!   once, however often it comes. It is proposed in a later term only if it certainly is not in the
//!   log of the former one and never will be: the leader of that term has returned it, or the store
//!   was handed an entry of a later term without it (`member/proposals.rs`). So it is applied at most
//!   once, whatever the network repeats.
//! - M2. Every request but `CatchUp` is answered or given up within its timeout; the first answer
//!   counts (`router/waiters.rs`).
//! - M3. A read uses only a read index that was requested after the read arrived.
//!
//! Not here: the inputs and outputs (`member/border.rs`), the store, and what a command does. Most
//! of this code sees a command as bytes with a request id.

mod actor;
mod admission;
mod batching;
mod border;
mod disks;
mod forwards;
mod inbox;
mod lease;
mod membership;
mod moves;
mod pending;
mod proposals;
mod publish;
mod reads;
mod ready;
mod shutdown;
mod versions;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::api::Unavailable;
use crate::planted::Bug;
use crate::quorum::Configuration;
use crate::raft::{self, Bounds, Envelope, Message, Raft, Reader, Start, View};
use crate::request::{Request, publishes};
use crate::types::{ClusterId, LogId, NodeId, RequestId, Seconds, Term, Ticks};

pub use actor::{Consensus, Round, install};
use admission::Admission;
pub use admission::FORWARDS;
pub use batching::{Gathering, Urgency, Wait};
pub use border::{Input, Output};
use disks::DiskMonitor;
pub use disks::{DiskOutput, DiskReport, RESUME_BYTES, SpaceState};
pub use inbox::{Dropped, INBOX_BYTES, Inbox};
use lease::Leases;
use membership::Membership;
use moves::{Goal, Moves};
use pending::PendingRequests;
use proposals::{Pending, Repetitions};
pub use publish::{Publish, PublishInput, PublishStep};
use reads::Reads;
pub use shutdown::{LastCalls, Resign, ResignInput, ResignStep, Resigned};
use versions::Versions;

/// Back-pressure: committed entries that wait to be applied (semantics KV-35).
const MAX_UNAPPLIED: u64 = 5000;
/// Back-pressure: bytes that wait for a quorum.
const MAX_UNCOMMITTED_BYTES: u64 = 256 << 20;
/// A request to the leader that stays without an answer is repeated after this; one for a read index
/// sooner at first (semantics KV-21).
const ASK_AGAIN: Ticks = Ticks::from_millis(500);

/// The config of a member: its identity, its timing, its limits.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// The member.
    pub id: NodeId,
    /// Its cluster.
    pub cluster: ClusterId,
    /// Identifies this run of the member's process: not 0, and never used before.
    pub boot: u64,
    /// Between two heartbeats of a leader.
    pub heartbeat: Ticks,
    /// Silence after which a follower may campaign; randomised up to twice as much.
    pub election: Ticks,
    /// Entries to gather before the log's head is discarded.
    pub discard_batch: u64,
    /// Between two checkpoints of a lease; a lease with less left has none (LE-14).
    pub lease_checkpoint: Ticks,
    /// Applied entries that stay in the log for followers that are behind.
    pub kept_tail: u64,
    /// Bytes of commands under way to one peer, at most; a single append always goes.
    pub window: usize,
    /// Bytes of the log that may stay for a peer that gets a snapshot or catches up behind one; a
    /// larger snapshot allows as many bytes as it has.
    pub retention: usize,
    /// Forwarded requests of each peer that a leader remembers, so as to take none twice
    /// ([`FORWARDS`]). Older ones are not taken any more.
    pub forwards: usize,
    /// Decides the randomised timeouts.
    pub seed: u64,
    /// Ignored; see [`mod@crate::planted`].
    pub planted: Option<Bug>,
}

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
    repetitions: Repetitions,
    reads: Reads,
    leases: Leases,
    moves: Moves,
    membership: Membership,
    versions: Versions,
    disks: DiskMonitor,
    /// The election timeout.
    election: Ticks,
    admission: Admission,
    /// The newest term whose leader has returned a forward, and so leads no longer.
    ended_term: Term,
    /// The newest term of an entry that the store was handed.
    handed_term: Term,
    /// Forwards that were admitted during a hand-over of leadership.
    held: VecDeque<(NodeId, Term, Bytes)>,
    /// The term and leader at the last flush.
    led_by: (Term, Option<NodeId>),
    changes: u64,
    /// The request that is answered when this member is ready.
    catching_up: Option<u64>,
    replies: Vec<Output>,
}

impl Config {
    /// How long a request may wait: 5 s and two election timeouts (semantics KV-36).
    #[must_use]
    pub fn request_timeout(&self) -> Ticks {
        Ticks(Ticks::from_millis(5000).0 + 2 * self.election.0)
    }

    /// The shortest TTL that this member lets a client grant: one and a half election timeouts,
    /// since a shorter lease could end before a new leader begins to renew it (LE-2).
    #[must_use]
    pub fn lease_floor(&self) -> Seconds {
        let ticks = (3 * self.election.0).div_ceil(2);
        Seconds(ticks.div_ceil(Ticks::from_millis(1000).0).cast_signed())
    }
}

impl Member {
    /// A member that starts, or comes back, with what its disk holds.
    #[must_use]
    pub fn new(config: Config, start: Start) -> Self {
        assert!(config.boot != 0, "boot must not be 0");
        let timeout = config.request_timeout();
        let boot = config.boot;
        let leases = Leases::new(config.election, config.lease_checkpoint);
        let raft = raft::Config {
            id: config.id,
            boot,
            heartbeat: config.heartbeat,
            election: config.election,
            discard_batch: config.discard_batch,
            kept_tail: config.kept_tail,
            window: config.window,
            retention: config.retention,
            seed: config.seed,
            planted: None,
        };
        Self {
            raft: Raft::new(raft, start),
            boot,
            timeout,
            now: Ticks(0),
            pending: PendingRequests::default(),
            deadlines: VecDeque::new(),
            unsent: BTreeMap::new(),
            repetitions: Repetitions::default(),
            reads: Reads::new(config.heartbeat),
            leases,
            moves: Moves::default(),
            membership: Membership::default(),
            versions: Versions::default(),
            disks: DiskMonitor::new(config.heartbeat, config.election),
            election: config.election,
            admission: Admission::new(config.forwards),
            ended_term: Term(0),
            handed_term: Term(0),
            held: VecDeque::new(),
            led_by: (Term(0), None),
            changes: 0,
            catching_up: None,
            replies: Vec::new(),
        }
    }

    /// The same with less under way at a time than in a real member.
    #[must_use]
    pub fn with_bounds(mut self, bounds: Bounds) -> Self {
        self.raft.set_bounds(bounds);
        self
    }

    /// Consumes an input. A driver hands in all that wait and flushes once, so that a burst becomes one
    /// write and one message per peer.
    pub fn handle(&mut self, input: Input) {
        match input {
            Input::Tick(ticks) => self.on_tick(ticks),
            Input::Receive(envelope) => self.on_receive(envelope),
            Input::Request(id, request) => self.on_request(id, request),
            Input::Persisted(receipt) => {
                self.disks.on_persisted(receipt.number());
                self.raft.persisted(&receipt);
            }
            Input::Applied { id, facts } => {
                self.raft.applied(id.index);
                self.learn_of_members(&facts);
                self.versions.learn(&facts);
                self.leases.learn(facts);
            }
            Input::Stored(index) => self.raft.checkpointed(index),
            Input::Captured { outgoing, chunk } => self.raft.chunk_read(outgoing, chunk),
            Input::Kept { incoming, kept } => self.raft.chunk_written(incoming, kept),
            Input::Installed(snapshot) => self.raft.snapshot_installed(snapshot),
            Input::CutOff(member) => self.raft.report_unreachable(member),
            Input::Runs(member, release) => {
                self.raft.allow_recovery_source(member, release.is_some());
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
            self.notice_leader();
            self.release_held();
            self.send_unsent();
            self.ask();
            self.process_leases();
            self.steer_membership();
            self.raft.flush(out);
            let confirmed = self.raft.confirmed_reads();
            let round_is_due = !confirmed.is_empty() && self.raft.has_readers();
            for (reader, index) in confirmed {
                match reader {
                    Reader::Own { round } => self.reads.answered(round, index),
                    Reader::Leases { round } => self.leases.confirmed(round, index),
                    Reader::Peer { .. } => {}
                }
            }
            let again = self.learn_of_handed(&out[first..]);
            let more = again || round_is_due || self.reads.wants_to_ask() || self.has_lease_work();
            if !more || self.raft.leader_id().is_none() {
                break;
            }
        }
        self.release_reads(out);
        self.answer_moves();
        out.append(&mut self.replies);
    }

    /// Returns the member's Raft state: its election timer, votes, log and follower progress.
    #[must_use]
    pub fn raft_node(&self) -> &raft::Node {
        self.raft.node()
    }

    /// Who counts in quorums, by this member's log.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        self.raft.membership()
    }

    /// The state that invariants and metrics read.
    #[must_use]
    pub fn view(&self) -> View {
        View { pending: self.pending.len(), leases: self.leases.counts(), ..self.raft.view() }
    }

    /// What is under way, each with its number. Once a cluster is at rest, there is nothing: what stays then,
    /// stays for ever.
    pub fn under_way(&self) -> impl Iterator<Item = (&'static str, usize)> {
        let (asked, to_answer, parked) = self.leases.open();
        let own = [
            ("requests", self.pending.len()),
            ("bytes of requests", self.pending.bytes() as usize),
            ("deadlines of requests", self.deadlines.len()),
            ("proposals", self.unsent.len()),
            ("forwards that wait for a change of leader", self.held.len()),
            ("reads", self.reads.open()),
            ("changes of leader that somebody waits for", self.moves.open()),
            ("calls about leases", asked),
            ("calls about leases that the leader is to answer", to_answer),
            ("renewals that wait for an entry", parked),
        ];
        own.into_iter().chain(self.raft.under_way()).filter(|(_, count)| *count > 0)
    }

    /// Whether something waits for the store to apply more. If not, an [`Input::Applied`] without
    /// facts leads to no output, and a driver may hand it in with the next input.
    #[must_use]
    pub fn awaits_store(&self) -> bool {
        self.raft.is_waiting_for_apply() || self.reads.await_store() || self.leases_await_store()
    }

    fn on_tick(&mut self, ticks: Ticks) {
        self.now.0 += ticks.0;
        self.raft.tick(ticks);
        // Deadlines of answered requests go early: those of a whole timeout would take megabytes.
        while let Some(&(deadline, n)) = self.deadlines.front()
            && (deadline <= self.now || !self.pending.contains(n))
        {
            self.deadlines.pop_front();
            self.give_up(n);
        }
        self.forward_again();
        self.reads.repeat_late(self.now);
        self.retry_lease_requests();
        self.leases.drop_timed_out_calls(self.now, self.timeout);
        self.end_farewells();
        self.look_at_releases();
    }

    fn on_receive(&mut self, envelope: Envelope) {
        if !self.raft.is_for_us(&envelope) || self.membership.has_removed(envelope.from) {
            return;
        }
        self.raft.report_alive(envelope.from);
        match envelope.message {
            Message::Forward { command } => self.on_forward(envelope.from, envelope.term, command),
            Message::Returned { term, command } => self.on_returned(term, command),
            Message::ReadIndex { boot, round, index } if boot == self.boot => {
                self.reads.answered(round, index); // M3: it ignores older rounds.
            }
            Message::ReadIndex { .. } => {}
            Message::AskLeases { boot, questions } => {
                self.on_ask_leases(envelope.from, envelope.term, boot, &questions);
            }
            Message::TellLeases { boot, index, answers } if boot == self.boot => {
                self.on_tell_leases(index, &answers);
            }
            Message::TellLeases { .. } => {}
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
        if matches!(&request, Request::Propose(command) if self.refuses(command)) {
            self.replies.push(Output::Reply(id, Unavailable::TooManyRequests));
            return;
        }
        if !matches!(request, Request::CatchUp) {
            self.deadlines.push_back((Ticks(self.now.0 + self.timeout.0), id.n));
        }
        self.pending.insert(id.n, Pending::new(self.changes, &request));
        match request {
            Request::Propose(command) => _ = self.unsent.insert(id.n, command),
            Request::Read => self.reads.arrived(id.n),
            Request::CatchUp => self.on_catch_up(id.n),
            Request::KeepAlive(lease) => self.leases.arrived(id.n, lease, true),
            Request::TimeToLive(lease) => self.leases.arrived(id.n, lease, false),
            Request::MoveLeader(target) => self.on_move(id.n, Goal::To(target)),
            Request::Resign => self.on_move(id.n, Goal::Away),
        }
        self.send_unsent();
    }

    /// Whether this leader has applied all of earlier terms, and an entry that it has written, unless that was replaced.
    fn has_applied_all_until(&self, written: LogId) -> bool {
        let applied = self.raft.last_applied();
        let is_under_way = written.index > applied && self.raft.node().log().contains(written);
        !is_under_way && self.raft.noop_index().is_some_and(|own| applied >= own)
    }

    /// KV-35. A member still publishes its name: it is not ready before, and its store may lag for as long as others write.
    /// There is one such command at a time. That cannot be known of a peer's, so forwards have no such exception.
    fn refuses(&self, command: &[u8]) -> bool {
        self.is_overloaded() && !publishes(command)
    }

    fn is_overloaded(&self) -> bool {
        let log = self.raft.node().log();
        log.commit_index().0.saturating_sub(self.raft.last_applied().0) > MAX_UNAPPLIED
            || self.raft.is_backlogged()
            || log.bytes_between(log.commit_index(), log.last().index) > MAX_UNCOMMITTED_BYTES
            || self.pending.bytes() > MAX_UNCOMMITTED_BYTES
    }

    /// Reads that wait for a read index from the former leader fail (semantics KV-21).
    fn notice_leader(&mut self) {
        let led_by = (self.raft.current_term(), self.raft.leader_id());
        if led_by == self.led_by {
            return;
        }
        self.led_by = led_by;
        self.changes += 1;
        if self.raft.is_leader() {
            self.admission.lead(self.raft.current_term());
        }
        self.leases.leader_changed();
        for n in self.reads.leader_changed() {
            if !self.retry_catch_up(n) {
                self.pending.remove(n);
                self.replies.push(Output::Reply(self.id(n), Unavailable::LeaderChanged));
            }
        }
    }

    fn ask(&mut self) {
        let Some(leader) = self.raft.leader_id() else { return };
        let Some(round) = self.reads.ask(self.now) else { return };
        if leader == self.raft.id() {
            self.raft.read_index(Reader::Own { round });
        } else {
            self.raft.send_custom(leader, Message::AskReadIndex { boot: self.boot, round });
        }
    }

    fn release_reads(&mut self, out: &mut Vec<Output>) {
        for n in self.reads.readable(self.raft.last_applied()) {
            if self.pending.remove(n).is_some() {
                out.push(Output::Readable(self.id(n)));
            }
        }
    }

    /// M2: the request has timed out.
    fn give_up(&mut self, n: u64) {
        let Some(pending) = self.pending.remove(n) else { return };
        if pending.is_read {
            self.reads.forget(n);
        }
        self.unsent.remove(&n);
        let why = if self.leases.forget(n) {
            self.raft.leader_id().map_or(Unavailable::NoLeader, |_| Unavailable::Timeout) // LE-10
        } else if self.moves.forget(n) {
            Unavailable::HandoverTimeout
        } else if !pending.is_read && pending.proposed.is_none() {
            Unavailable::NeverProposed
        } else if pending.proposed.is_some() && pending.changes != self.changes {
            Unavailable::TimeoutLeaderLost
        } else {
            Unavailable::Timeout
        };
        self.replies.push(Output::Reply(self.id(n), why));
    }

    fn id(&self, n: u64) -> RequestId {
        RequestId { member: self.raft.id(), boot: self.boot, n }
    }
}
