//! Messages between nodes. Each RPC of the paper is a request and a separate response.

use alloc::vec::Vec;

use crate::{Chunk, Entry, Index, LogId, NodeId, OutgoingId, ReadId, Term};

/// A message with the fields that all RPCs share.
#[derive(Clone, PartialEq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Envelope<E = Entry, M = ()> {
    /// The sender: the paper's `leaderId` or `candidateId`.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The sender's term. For [`Message::PreVote`], the term in which it would campaign.
    pub term: Term,
    /// The message.
    pub message: Message<E, M>,
}

/// A request or response. Its handler is named after it, as in `handle_request_vote`.
#[derive(Clone, PartialEq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Message<E = Entry, M = ()> {
    /// A candidate requests a vote (§5.2).
    RequestVote {
        /// `lastLogIndex` and `lastLogTerm`: the candidate's last entry.
        last_log: LogId,
    },
    /// The response to `RequestVote`.
    RequestVoteResponse {
        /// Whether the candidate received the vote.
        vote_granted: bool,
    },
    /// The leader replicates entries (§5.3).
    AppendEntries(AppendEntries<E>),
    /// The follower has persisted the entries of an `AppendEntries`, or a snapshot.
    AppendAccepted {
        /// The follower's log matches the leader's through this index.
        match_index: Index,
    },
    /// An `AppendEntries` failed the consistency check.
    AppendRejected {
        /// The `prevLogIndex` of the rejected request.
        prev_log_index: Index,
        /// The follower's last entry that could match the leader's log.
        hint: LogId,
    },
    /// The leader maintains its authority (§5.2).
    Heartbeat {
        /// The leader's commit index, capped at the follower's `matchIndex`.
        leader_commit: Index,
        /// The leader's current ReadIndex round.
        read_round: u64,
        /// Every node has the log through this index, so compaction need not retain it.
        replicated_index: Index,
    },
    /// The response to `Heartbeat`, and to any request from a deposed leader.
    HeartbeatResponse {
        /// The round of the heartbeat.
        read_round: u64,
    },
    /// A node checks whether it could win an election (thesis §9.6).
    PreVote {
        /// The sender's last entry.
        last_log: LogId,
    },
    /// The response to `PreVote`.
    PreVoteResponse {
        /// The term of the request.
        proposed_term: Term,
        /// Whether the sender would grant its vote.
        vote_granted: bool,
    },
    /// The leader tells its successor to start an election (thesis §3.10).
    TimeoutNow,
    /// A follower requests the index at which it can serve a read (thesis §6.4).
    ReadIndex {
        /// Identifies the read.
        id: ReadId,
    },
    /// The response to `ReadIndex`.
    ReadIndexResponse {
        /// Identifies the read.
        id: ReadId,
        /// The index that the follower must apply first.
        index: Index,
    },
    /// The leader sends part of a snapshot (§7, Figure 13).
    InstallSnapshot {
        /// Identifies the transfer.
        id: OutgoingId,
        /// The data.
        chunk: Chunk,
    },
    /// The follower reports how much of a snapshot it has.
    SnapshotAck {
        /// Identifies the transfer.
        id: OutgoingId,
        /// The number of bytes written.
        offset: u64,
    },
    /// The follower found the snapshot corrupt, or has no disk space for it.
    SnapshotRejected {
        /// Identifies the transfer.
        id: OutgoingId,
    },
    /// A node that lost its state machine requests a snapshot from any other node.
    RecoveryRequest {
        /// The snapshot must include this index.
        min_index: Index,
    },
    /// Part of the snapshot requested by `RecoveryRequest`.
    RecoveryChunk {
        /// Identifies the transfer.
        id: OutgoingId,
        /// The data.
        chunk: Chunk,
    },
    /// The response to `RecoveryChunk`.
    RecoveryAck {
        /// Identifies the transfer.
        id: OutgoingId,
        /// The number of bytes written.
        offset: u64,
    },
    /// An application message from [`Raft::send_custom`](crate::Raft::send_custom). The receiving
    /// driver handles it; Raft looks only at its term.
    Custom(M),
}

/// The arguments of the AppendEntries RPC.
#[derive(Clone, PartialEq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct AppendEntries<E = Entry> {
    /// `prevLogIndex` and `prevLogTerm`: the entry that immediately precedes the new ones.
    pub prev_log: LogId,
    /// Consecutive entries to store, possibly none.
    pub entries: Vec<E>,
    /// The leader's commit index.
    pub leader_commit: Index,
    /// Whether the request only announces `leader_commit`, so that success needs no response.
    pub commit_only: bool,
}
