//! Raft in ten minutes: one log, the same on every node.
//!
//! **Terms and leaders.** Time is cut into terms. In each term at most one node leads, because a
//! leader needs the votes of a majority, each voter votes once per term and remembers it on disk,
//! and any two majorities share a voter (paper §5.2; [`election`]). A node that hears of a higher
//! term enters it at once and follows. Before it disturbs anyone with a new term, it asks whether
//! it could win (pre-vote, thesis §9.6), and a leader that has not heard from a quorum for an
//! election timeout steps down (thesis §6.2).
//!
//! **The log.** Only the leader adds entries. It sends them with the entry before them, and a
//! follower takes them only behind that very entry: so two logs that share one entry share all
//! before it (paper §5.3; [`replication`], [`log`]).
//!
//! **Commitment.** An entry of the leader's own term that a majority has on disk is committed, and
//! with it all before it. An older term's entry is never committed by counting: figure 8 of the
//! paper shows how it could still be replaced (§5.4.2). A vote goes only to a candidate whose log
//! is at least as recent as the voter's (§5.4.1), so each later leader has every committed entry.
//!
//! **Reads.** A leader may be deposed without knowing. So before a read it asks a quorum whether it
//! still leads. Then any node may answer that has applied what was committed when the read arrived
//! (thesis §6.4; [`read`]).
//!
//! ```text
//!            +------------- higher term, or a message of the leader ------------+
//!            v                                                                 |
//!   Follower -- timeout --> PreCandidate -- pre-votes --> Candidate -- votes --> Leader
//!      ^                      ^   |        of a quorum     |      of a quorum   |
//!      |                      |   |                        |                    |
//!      |                      +---+------- timeout --------+                    |
//!      +------------------------------- no answers from a quorum ---------------+
//! ```
//!
//! Invariants (those of `log.rs`, `progress.rs` and `outbox.rs` besides):
//! - E1. Terms never go back, and a vote changes only when its term does.
//! - E2. No message leaves before what it relies on is durable.
//! - E3. No two nodes lead the same term. (It spans nodes: the simulator checks it; a node that
//!   sees it in a message stops.)
//!
//! **Snapshots.** A log that is in the store may be forgotten. A follower that still needs it gets
//! the leader's state instead, and begins its log behind that (paper §7; [`outgoing`],
//! [`install`], [`retention`]).
//!
//! **Members.** Who counts in quorums is itself in the log, and in force as soon as it is there. Two
//! sets of voters follow each other by way of a joint configuration (paper §6, thesis §4;
//! [`Configuration`]). Whom a node *hears* does not depend on that: a voter that lags behind must
//! not turn away a new member whose vote or log everybody needs. Members that do not count get the
//! log like all others.
//!
//! **Disks.** A leader whose own log or store does not keep up gives way ([`stalls`]).
//!
//! **Damaged logs.** A node that has lost entries remembers how far its log had come, and helps only
//! those to win who hold them ([`forgotten`]).
//!
//! **Lost stores.** A node whose log is whole votes and acknowledges as before, and gets the state of
//! another one ([`lost_store`]).
//!
//! Left out: lease reads.

mod border;
mod bugs;
mod chunk_window;
mod codec;
mod election;
mod forgotten;
mod handover;
mod install;
mod log;
mod lost_store;
mod message;
mod outbox;
mod outgoing;
mod progress;
mod read;
mod receive;
mod replication;
mod retention;
mod stalls;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

pub use border::{Bounds, Config, Output, RoleKind, Start, View};
pub use codec::{CodecError, MAX_CHUNK_BYTES};
use handover::Handover;
use install::{Arrival, IncomingSnapshot};
pub use log::Log;
use lost_store::LostStore;
pub use message::{Envelope, LeaseAnswer, LeaseQuestion, Message};
use outbox::{Outbox, Reliance};
use outgoing::OutgoingSnapshot;
pub use progress::WINDOW_BYTES;
use progress::{Progress, Window};
pub use read::Reader;
use read::Rounds;
pub use retention::RETENTION_BYTES;

pub use crate::entry::Entry;
use crate::entry::Group;
use crate::planted;
use crate::planted::Bug;
use crate::quorum::Configuration;
use crate::random::Random;
use crate::snap::{IncomingId, OutgoingId};
use crate::types::{HardState, Index, LeaseCounts, LogId, NodeId, Term, Ticks};
use crate::wal::{Receipt, Write};

/// What a node is in its term. Backers and peers exist only while they can matter.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "a node has one")]
enum Role {
    Follower,
    PreCandidate { backers: BTreeSet<NodeId> },
    Candidate { backers: BTreeSet<NodeId> },
    Leader(Leadership),
}

/// What only a leader knows.
#[derive(Clone, Debug)]
struct Leadership {
    /// Everybody else who counts, and the members that do not.
    peers: BTreeMap<NodeId, Progress>,
    /// With which configuration and which list of members that is so.
    peers_as_of: (Index, u64),
    /// Its own no-op: once this is committed it knows what is committed (paper §8).
    first: Index,
    rounds: Rounds,
    /// Where the log ended at the last tick, and at the last quorum check.
    last_at_tick: Index,
    last_at_check: Index,
    since_heartbeat: Ticks,
    since_quorum_check: Ticks,
    handover: Option<Handover>,
    stalls: stalls::Stalls,
}

/// One Raft node.
#[derive(Clone, Debug)]
pub struct Raft {
    config: Config,
    bounds: Bounds,
    hard: HardState,
    /// The hard state that was handed to the disk.
    written: HardState,
    role: Role,
    leader: Option<NodeId>,
    log: Log,
    /// Members that get the log, whether they count or not.
    members: BTreeSet<NodeId>,
    /// How often that list has changed.
    listed: u64,
    outbox: Outbox,
    random: Random,
    /// Time since the leader's last message, or since the last campaign.
    silence: Ticks,
    timeout: Ticks,
    /// Every voter holds the log up to here.
    settled: Index,
    /// The store's durable copy holds the log up to here.
    stored: Index,
    /// The last entry that was acknowledged before the log was damaged, if it has not come so far.
    promised: Option<LogId>,
    applied: Index,
    postponed: Option<replication::Postponed>,
    /// Reads that a quorum confirmed, with the index to be applied first.
    confirmed: Vec<(Reader, Index)>,
    sends: Vec<Envelope>,
    /// The incoming snapshot, and the number of the last one that began.
    incoming: IncomingSnapshot,
    incoming_begun: IncomingId,
    /// The last incoming snapshot that was refused.
    refused: Option<Arrival>,
    /// The number of the last outgoing snapshot, and those whose end the driver is still to be told.
    last_outgoing: OutgoingId,
    captures: BTreeMap<OutgoingId, NodeId>,
    /// The store, if it is lost.
    lost_store: Option<LostStore>,
    /// States that are under way to nodes that have lost theirs.
    given: BTreeMap<NodeId, OutgoingSnapshot>,
    /// What the driver is to do about snapshots.
    orders: Vec<Output>,
    /// The hard state and commit index at the end of the last flush.
    checked: (HardState, Index),
}

impl Raft {
    /// A node that starts, or comes back, with what its disk holds.
    #[must_use]
    pub fn new(config: Config, start: Start) -> Self {
        assert!(start.hard.term >= start.base.term, "E1: the log is ahead of the term");
        let lost_store = start.lost_store.map(LostStore::new);
        // The state that replaces a lost store holds all entries before the log.
        let handed = if lost_store.is_some() { start.base } else { start.applied };
        let forgets = lost_store.is_some() && planted!(config.planted, Bug::RepairForgetsVote);
        let hard = HardState { vote: start.hard.vote.filter(|_| !forgets), ..start.hard };
        let mut raft = Self {
            hard,
            written: hard,
            role: Role::Follower,
            leader: None,
            log: Log::new(start.base, start.entries, handed, start.configuration)
                .with_planted(config.planted),
            members: BTreeSet::new(),
            listed: 0,
            outbox: Outbox::default(),
            random: Random::new(config.seed),
            silence: Ticks(0),
            timeout: Ticks(0),
            settled: Index(0),
            // What the store has read may be in the page cache only: none of it is known to be
            // synced.
            stored: start.base.index,
            promised: start.promised,
            applied: start.applied.index,
            postponed: None,
            confirmed: Vec::new(),
            sends: Vec::new(),
            incoming: IncomingSnapshot::Idle,
            incoming_begun: IncomingId(0),
            refused: None,
            last_outgoing: OutgoingId(0),
            captures: BTreeMap::new(),
            lost_store,
            given: BTreeMap::new(),
            orders: Vec::new(),
            checked: (hard, handed.index),
            config,
            bounds: Bounds::REAL,
        };
        assert!(raft.hard.term >= raft.log.last().term, "E1: the log is ahead of the term");
        raft.restart_timer();
        if raft.is_alone() {
            raft.timeout = Ticks(1); // Nobody else could lead: there is nothing to wait for.
        }
        raft
    }

    /// Sets other bounds than those of a real member.
    pub fn set_bounds(&mut self, bounds: Bounds) {
        self.bounds = bounds;
    }

    fn window(&self) -> Window {
        Window { bytes: self.config.window, appends: self.bounds.in_flight }
    }

    /// Time passed. The election timer moves by at most one tick however long the pause was, and
    /// the driver hands in waiting messages first: a node that was paused does not start an
    /// election at once.
    pub fn tick(&mut self, ticks: Ticks) {
        if ticks == Ticks(0) {
            return;
        }
        self.tick_states();
        if matches!(self.role, Role::Leader(_)) {
            self.tick_leader(ticks);
            return;
        }
        // The election timer waits until our term is durable: no request for a vote left before.
        if !self.outbox.term_is_durable() {
            return;
        }
        let in_full = planted!(self.config.planted, Bug::PauseTakenForSilence);
        self.silence.0 += if in_full { ticks.0 } else { 1 };
        if self.silence < self.timeout {
            return self.repeat_campaign();
        }
        if self.may_campaign() {
            self.pre_campaign();
        } else if !planted!(self.config.planted, Bug::SilentLeaderNamed) {
            self.follow(None);
        }
    }

    /// The members that the store lists: they get the log. Whoever is listed no more gets nothing.
    pub fn list_members(&mut self, members: BTreeSet<NodeId>) {
        let has_left = |node: &NodeId| self.members.contains(node) && !members.contains(node);
        self.given.retain(|node, _| !has_left(node));
        self.members = members;
        self.listed += 1;
    }

    /// Who counts in quorums.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        self.log.configuration()
    }

    /// A write is durable, and all before it.
    pub fn persisted(&mut self, receipt: &Receipt) {
        self.outbox.persisted(receipt.number(), &mut self.sends);
        self.log.written(receipt.number());
        self.compare_with_promise();
        self.install_if_reset(receipt);
        // If `hard` is newer than `written`, this node campaigns since the last flush, and no write
        // holds its vote yet.
        if self.written == self.hard && self.outbox.term_is_durable() {
            self.count_own_vote();
        }
    }

    /// The store applied everything up to `index`.
    pub fn applied(&mut self, index: Index) {
        assert!(index <= self.log.applying(), "{index} was not handed to the store");
        self.applied = self.applied.max(index);
        self.forget_early(index);
        self.take_postponed();
    }

    /// The store's durable copy holds everything up to `index`.
    pub fn stored(&mut self, index: Index) {
        assert!(index <= self.applied, "{index} is stored but not applied");
        self.stored = self.stored.max(index);
    }

    /// Emits the outputs of all inputs since the last call.
    pub fn flush<O: From<Output>>(&mut self, out: &mut Vec<O>) {
        self.release_captures();
        self.drop_overtaken();
        self.send_states();
        self.flush_leader();
        self.flush_write(out);
        self.outbox.flush(&mut self.sends);
        out.extend(self.sends.drain(..).map(|envelope| Output::Send(envelope).into()));
        out.extend(self.orders.drain(..).map(O::from));
        self.flush_apply(out);
        self.check_invariants();
    }

    fn flush_apply<O: From<Output>>(&mut self, out: &mut Vec<O>) {
        if !self.may_apply() {
            return;
        }
        let room = (self.applied.0 + self.bounds.applying).saturating_sub(self.log.applying().0);
        let entries = self.log.take_applicable(room);
        if !entries.is_empty() {
            out.push(Output::Apply(Group { entries }).into());
        }
    }

    /// Whether entries wait until the store has applied those before them.
    #[must_use]
    pub fn awaits_store(&self) -> bool {
        self.postponed.is_some() || (self.may_apply() && self.log.has_applicable())
    }

    /// Reads that were confirmed since the last call, each with the index to apply before it reads.
    pub fn take_confirmed(&mut self) -> Vec<(Reader, Index)> {
        core::mem::take(&mut self.confirmed)
    }

    /// The node's id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.config.id
    }

    /// The term.
    #[must_use]
    pub fn term(&self) -> Term {
        self.hard.term
    }

    /// The leader of the term, if known.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// Whether this node leads.
    #[must_use]
    pub fn leads(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// The entry by which this leader began its term; none if it does not lead.
    #[must_use]
    pub fn own_entry(&self) -> Option<Index> {
        match &self.role {
            Role::Leader(leadership) => Some(leadership.first),
            Role::Follower | Role::PreCandidate { .. } | Role::Candidate { .. } => None,
        }
    }

    /// The log.
    #[must_use]
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// How far the store has applied.
    #[must_use]
    pub fn applied_index(&self) -> Index {
        self.applied
    }

    /// What is under way in this node, each with its number: nothing once a cluster is at rest.
    pub fn under_way(&self) -> impl Iterator<Item = (&'static str, usize)> {
        let (readers, hands_over) = match &self.role {
            Role::Leader(leadership) => (leadership.rounds.open(), leadership.handover.is_some()),
            Role::Follower | Role::PreCandidate { .. } | Role::Candidate { .. } => (0, false),
        };
        [
            ("messages that wait for a write", self.outbox.held()),
            ("appends that wait for the store", self.postponed.is_some().into()),
            ("reads that wait for a quorum", readers),
            ("changes of leader", hands_over.into()),
            ("outgoing snapshots", self.captures.len() + self.given.len()),
            ("incoming snapshots", (self.incoming != IncomingSnapshot::Idle).into()),
        ]
        .into_iter()
    }

    /// Sends something that relies on nothing but this node's term.
    pub fn send(&mut self, to: NodeId, message: Message) {
        self.send_relying(Reliance::Term, to, message);
    }

    /// The state that invariants and metrics read.
    #[must_use]
    pub fn view(&self) -> View {
        View {
            term: self.hard.term,
            vote: self.hard.vote,
            role: match self.role {
                Role::Follower => RoleKind::Follower,
                Role::PreCandidate { .. } => RoleKind::PreCandidate,
                Role::Candidate { .. } => RoleKind::Candidate,
                Role::Leader(_) => RoleKind::Leader,
            },
            leader: self.leader,
            alone: self.decides_alone(),
            is_stalled: self.is_stalled(),
            commit: self.log.committed(),
            applied: self.applied,
            base: self.log.base(),
            last: self.log.last(),
            durable: self.log.durable(),
            pending: 0,
            leases: LeaseCounts::default(),
        }
    }

    fn flush_write<O: From<Output>>(&mut self, out: &mut Vec<O>) {
        let reset = self.must_reset();
        let discard = if reset { None } else { self.trim_log() };
        let term = self.hard != self.written;
        if !term && !self.log.has_unwritten() && discard.is_none() && !reset {
            return;
        }
        let number = self.outbox.next_write(term);
        let discard = discard.or_else(|| self.take_reset(number));
        let entries = self.log.take_unwritten(number);
        self.written = self.hard;
        out.push(Output::Persist(Write { number, hard: self.hard, entries, discard }).into());
    }

    fn send_relying(&mut self, reliance: Reliance, to: NodeId, message: Message) {
        let envelope = Envelope { from: self.config.id, to, term: self.hard.term, message };
        self.outbox.send(reliance, envelope);
    }

    /// The other nodes that get the log.
    fn others(&self) -> impl Iterator<Item = NodeId> + '_ {
        let voters: BTreeSet<NodeId> = self.configuration().all().collect();
        let all = voters.union(&self.members).copied().collect::<Vec<_>>();
        all.into_iter().filter(|node| *node != self.config.id)
    }

    /// Changes whenever [`Raft::others`] may.
    fn members_as_of(&self) -> (Index, u64) {
        (self.log.configured_at(), self.listed)
    }

    /// The other nodes that count in quorums.
    fn voters(&self) -> Vec<NodeId> {
        self.configuration().all().filter(|voter| *voter != self.config.id).collect()
    }

    /// Checks the state, also against that of the last flush.
    fn check_invariants(&mut self) {
        let (hard, committed) = self.checked;
        assert!(self.hard.term >= hard.term, "E1: term went back");
        if self.hard.term == hard.term && hard.vote.is_some() {
            assert_eq!(self.hard.vote, hard.vote, "E1: voted twice");
        }
        assert_eq!(self.written, self.hard, "E2: the hard state was not handed to the disk");
        assert!(self.log.committed() >= committed, "L2: the commit index went back");
        self.checked = (self.hard, self.log.committed());
        assert!(self.applied <= self.log.applying(), "the store applied more than it was handed");
        assert!(self.log.last().term <= self.hard.term, "E1: an entry from a later term");
    }
}
