//! Connects [`quorate_raft`] to the rest of a member. Read that crate to learn the algorithm.
//!
//! This module adds what is specific to Quorate: the wire format, WAL receipts, and the messages
//! for leases and forwarded proposals, which travel as Raft's custom messages.

/// Defines methods that only call a method of a `quorate_raft` type, reached through `$path`.
macro_rules! forward {
    (@target $this:ident ($($path:tt)+)) => { $this $($path)+ };
    ($receiver:ty, $owner:ident, $path:tt:
        $($name:ident($($arg:ident: $type:ty),*) $(-> $result:ty)?;)+
    ) => {$(
        #[doc = concat!("See [`quorate_raft::", stringify!($owner), "::", stringify!($name), "`].")]
        pub fn $name(self: $receiver, $($arg: $type),*) $(-> $result)? {
            forward!(@target self $path).$name($($arg),*)
        }
    )+};
}

mod codec;
mod convert;
mod interface;
mod message;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_raft::{ChunkOutcome, InitialState, Limits, ReadId, Transit};
pub use quorate_raft::{Elections, Progress, RoleKind};

pub use self::codec::{CodecError, MAX_CHUNK_BYTES};
pub use self::interface::{Bounds, Config, Output, Start, View};
pub use self::message::{Envelope, LeaseAnswer, LeaseQuestion, Message};
pub use crate::entry::Entry;
use crate::quorum::Configuration;
use crate::snap::{Chunk, ChunkResult, IncomingId, OutgoingId};
use crate::types::{Index, LeaseCounts, LogId, NodeId, Term, Ticks};
use crate::wal::Receipt;

/// The production value of [`Config::window`].
pub const WINDOW_BYTES: usize = Limits::DEFAULT.max_inflight_bytes;
/// The production value of [`Config::retention`].
pub const RETENTION_BYTES: usize = Limits::DEFAULT.catch_up_bytes;

// The sessions of a leader's own reads. These IDs never leave the process.
const CLIENT_READS: u64 = 0;
const LEASE_READS: u64 = 1;

/// Read-only access to the state in Figure 2 of the Raft paper.
pub type Node = quorate_raft::Node<Entry, Message>;

/// The purpose of a read index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reader {
    /// Reads by this member's clients.
    Own {
        /// The number of the batch.
        round: u64,
    },
    /// Lease operations, which require confirmed leadership.
    Leases {
        /// The number of the batch.
        round: u64,
    },
    /// Reads by another member's clients.
    Peer {
        /// The other member.
        peer: NodeId,
        /// Identifies its process.
        boot: u64,
        /// The number of its batch.
        round: u64,
    },
}

/// A member's Raft instance.
#[derive(Clone, Debug)]
pub struct Raft(quorate_raft::Raft<Entry, Message>);

impl Raft {
    /// Starts a node from the state on its disk.
    #[must_use]
    #[expect(clippy::needless_pass_by_value, reason = "the signature is public API")]
    pub fn new(config: Config, start: Start) -> Self {
        let mut settings = quorate_raft::Config::new(config.id, config.seed);
        settings.incarnation = config.boot;
        settings.heartbeat_interval = config.heartbeat;
        settings.election_timeout = config.election;
        settings.limits.compaction_batch = config.discard_batch;
        settings.limits.trailing_entries = config.kept_tail;
        settings.limits.max_inflight_bytes = config.window;
        settings.limits.catch_up_bytes = config.retention;
        // A member is removed when it leaves etcd's member list, which `Member` tracks.
        settings.retire_removed_nodes = false;
        settings.strict = true;

        let mut state = InitialState::new(start.configuration);
        state.hard_state = start.hard;
        state.base = start.base;
        state.entries = start.entries;
        state.applied = start.applied;
        state.lost_through = start.promised;
        state.recover_from = start.lost_store;
        Self(quorate_raft::Raft::new_unadjusted(settings, state))
    }

    /// Overrides the production limits.
    pub fn set_bounds(&mut self, bounds: Bounds) {
        let mut limits = self.node().config().limits;
        limits.max_applying_entries = bounds.applying;
        limits.max_unapplied_bytes = bounds.unapplied;
        limits.max_inflight_appends = bounds.in_flight;
        limits.max_inflight_chunks = bounds.chunks;
        limits.max_chunk_timeouts = bounds.repeats;
        limits.cached_entries = bounds.loaded;
        self.0.set_limits(limits);
    }

    forward! { &mut Self, Raft, (.0):
        tick(elapsed: Ticks);
        send_custom(to: NodeId, message: Message);
        applied(index: Index);
        apply_progressed();
        checkpointed(index: Index);
        chunk_read(id: OutgoingId, chunk: Chunk);
        snapshot_installed(snapshot: LogId);
        allow_recovery_source(node: NodeId, allowed: bool);
        set_elections(elections: Elections);
        set_members(members: BTreeSet<NodeId>);
        transfer_leadership(target: NodeId);
        report_unreachable(node: NodeId);
        report_down(node: NodeId);
        report_alive(node: NodeId);
        pause_appends(paused: bool);
        retry_snapshot(node: NodeId);
    }

    forward! { &Self, Raft, (.0):
        node() -> &Node;
        is_waiting_for_apply() -> bool;
        is_backlogged() -> bool;
        is_recovering() -> bool;
    }

    forward! { &Self, Node, (.node()):
        id() -> NodeId;
        current_term() -> Term;
        leader_id() -> Option<NodeId>;
        is_leader() -> bool;
        noop_index() -> Option<Index>;
        last_applied() -> Index;
        membership() -> &Configuration;
        is_only_voter() -> bool;
        can_change_membership() -> bool;
        has_caught_up(node: NodeId) -> bool;
        is_transferring() -> bool;
        best_successor(eligible: impl Fn(NodeId) -> bool) -> Option<NodeId>;
    }

    pub(crate) fn campaign(&mut self) -> bool {
        self.0.campaign()
    }

    pub(crate) fn request_snapshot(&mut self, node: NodeId) {
        self.0.request_snapshot(node);
    }

    pub(crate) fn report_transit(&mut self, node: NodeId, transit: Option<Transit>) {
        self.0.report_transit(node, transit);
    }

    pub(crate) fn is_hard_state_durable(&self) -> bool {
        self.0.is_hard_state_durable()
    }

    /// Whether a message is from another node to this one. Others must be dropped; they arrive when
    /// an address is reused or misconfigured (etcd #17814).
    #[must_use]
    pub fn is_for_us(&self, envelope: &Envelope) -> bool {
        envelope.to == self.id() && envelope.from != envelope.to
    }

    /// Handles a message that passed [`Self::is_for_us`].
    pub fn step(&mut self, envelope: Envelope) {
        let Envelope { from, to, term, message } = envelope;
        self.0.step(quorate_raft::Envelope { from, to, term, message: convert::to_raft(message) });
    }

    /// Appends a command, unless this node is not the leader or is transferring leadership.
    pub fn propose(&mut self, command: Bytes) -> Option<LogId> {
        self.0.propose(command).ok()
    }

    /// Reports that the WAL has synced a write and all earlier ones.
    pub fn persisted(&mut self, receipt: &Receipt) {
        self.0.persisted(receipt.number());
    }

    /// Reports the result of storing a snapshot chunk.
    pub fn chunk_written(&mut self, id: IncomingId, kept: ChunkResult) {
        let outcome = match kept {
            ChunkResult::Part(offset) => ChunkOutcome::Partial(offset),
            ChunkResult::Whole(configuration) => ChunkOutcome::Complete(configuration),
            ChunkResult::Refused => ChunkOutcome::Rejected,
        };
        self.0.chunk_written(id, outcome);
    }

    /// Appends the outputs caused by all inputs since the previous flush.
    pub fn flush<O: From<Output>>(&mut self, out: &mut Vec<O>) {
        self.0.flush_with(|output| out.push(convert::output(output).into()));
    }

    /// Requests a read index. A node that is not the leader drops the request.
    pub fn read_index(&mut self, reader: Reader) {
        let (session, sequence) = match reader {
            Reader::Own { round } => (CLIENT_READS, round),
            Reader::Leases { round } => (LEASE_READS, round),
            Reader::Peer { peer: from, boot, round } => {
                let message = Message::AskReadIndex { boot, round };
                return self.step(Envelope {
                    from,
                    to: self.id(),
                    term: self.current_term(),
                    message,
                });
            }
        };
        if self.is_leader() {
            self.0.read_index(ReadId { session, sequence });
        }
    }

    /// Returns the newly confirmed reads, each with the index to apply before serving it.
    pub fn confirmed_reads(&mut self) -> Vec<(Reader, Index)> {
        let reader = |ReadId { session, sequence: round }| {
            if session == LEASE_READS { Reader::Leases { round } } else { Reader::Own { round } }
        };
        self.0.confirmed_reads().map(|(id, index)| (reader(id), index)).collect()
    }

    /// Whether this leader has unconfirmed reads.
    #[must_use]
    pub fn has_readers(&self) -> bool {
        self.node().pending_reads() > 0
    }

    /// Whether `node` is a voter.
    #[must_use]
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.membership().counts(node)
    }

    /// Returns a leader's active followers, and this node.
    pub fn heard(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.followers(|it| it.activity().is_active()).chain([self.id()])
    }

    /// Like [`Self::heard`], but omits followers that have never responded to this leader.
    pub fn answering(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.followers(|it| it.activity().is_active() && it.activity().has_responded())
            .chain([self.id()])
    }

    /// Returns the followers that have 90% of the log: etcd's rule for promoting a learner (CL-9).
    pub fn in_step(&self) -> impl Iterator<Item = NodeId> + '_ {
        let last = self.node().log().last().index.0;
        self.followers(move |it| it.match_index().0 >= last - last / 10)
    }

    fn followers(&self, filter: impl Fn(&Progress) -> bool) -> impl Iterator<Item = NodeId> {
        self.node().followers().filter_map(move |(id, progress)| filter(progress).then_some(id))
    }

    pub(crate) fn is_apply_blocked(&self) -> bool {
        self.0.is_apply_blocked()
    }

    pub(crate) fn is_receiving_snapshot(&self) -> bool {
        self.0.pending().incoming_snapshots > 0
    }

    /// Returns labeled counts of unfinished work. All are zero in an idle cluster.
    pub fn in_flight(&self) -> impl Iterator<Item = (&'static str, usize)> {
        let pending = self.0.pending();
        [
            ("messages that wait for a write", pending.held_messages),
            ("appends that wait for the store", pending.deferred_appends),
            ("reads that wait for a quorum", self.node().pending_reads()),
            ("changes of leader", self.is_transferring().into()),
            ("outgoing snapshots", pending.outgoing_snapshots),
            ("incoming snapshots", pending.incoming_snapshots),
        ]
        .into_iter()
    }

    /// Returns the state that invariants and metrics read.
    #[must_use]
    pub fn view(&self) -> View {
        let (node, log) = (self.node(), self.node().log());
        View {
            term: node.current_term(),
            vote: node.voted_for(),
            role: node.role(),
            leader: node.leader_id(),
            is_sole_voter: node.can_read_locally(),
            is_stalled: node.is_stalled(),
            commit: log.commit_index(),
            applied: node.last_applied(),
            base: log.base(),
            last: log.last(),
            durable: log.durable_index(),
            pending: 0,
            leases: LeaseCounts::default(),
        }
    }
}
