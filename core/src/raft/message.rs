//! Messages between members.
//!
//! `core/proto/log.proto` defines the wire format, and `raft/codec.rs` converts to it. An envelope
//! carries its sender's current term, except for pre-vote requests and responses (thesis §9.6).

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::raft::Entry;
use crate::snap::{Chunk, OutgoingId};
use crate::types::{Index, LeaseId, LeaseLife, LogId, NodeId, Term};

/// A message with its sender, receiver and term.
#[derive(Clone, PartialEq, Debug)]
pub struct Envelope {
    /// Sender.
    pub from: NodeId,
    /// Receiver.
    pub to: NodeId,
    /// The sender's term. In a pre-vote request, the term that the sender would enter.
    pub term: Term,
    /// Its content.
    pub message: Message,
}

/// The content of a message.
#[derive(Clone, PartialEq, Debug)]
pub enum Message {
    /// Checks whether the receiver would vote for the sender (thesis §9.6).
    RequestPreVote {
        /// The candidate's last log entry.
        last: LogId,
    },
    /// The response to a pre-vote request.
    PreVote {
        /// Whether the pre-vote is granted.
        granted: bool,
        /// The term proposed in the request.
        term: Term,
    },
    /// RequestVote (paper §5.2).
    RequestVote {
        /// The candidate's last log entry.
        last: LogId,
    },
    /// The response to RequestVote.
    Vote {
        /// Whether the vote is granted.
        granted: bool,
    },
    /// AppendEntries (paper §5.3).
    Append {
        /// The entry before the first one.
        prev: LogId,
        /// The entries. Empty in a probe or a commit index update.
        entries: Vec<Entry>,
        /// The leader's commit index.
        commit: Index,
        /// Whether this only updates the commit index of a follower known to have `prev`, and so
        /// needs no response.
        quiet: bool,
    },
    /// The follower has durably matched the leader's log up to `matched`.
    AppendAccepted {
        /// The last index known to match.
        matched: Index,
    },
    /// The follower has no such `prev`.
    AppendRejected {
        /// The rejected `prev` index.
        prev: Index,
        /// The follower's last entry that could match: neither its index nor its term exceeds that
        /// of the rejected entry (paper §5.3, "the protocol can be optimized").
        hint: LogId,
    },
    /// Asserts leadership, and confirms reads (thesis §6.4).
    Heartbeat {
        /// The commit index, but at most what the follower is known to hold.
        commit: Index,
        /// The leader's read round, to be echoed.
        round: u64,
        /// Every voter has the log up to this index, so it can be compacted once the backend has
        /// persisted it.
        settled: Index,
    },
    /// The response to a heartbeat.
    HeartbeatEcho {
        /// The round of the heartbeat.
        round: u64,
    },
    /// A client's command for the leader of exactly the envelope's term.
    Forward {
        /// The encoded command.
        command: Bytes,
    },
    /// Returns a forwarded command that can never enter the log in `term`, so that its origin can
    /// retry with the next leader.
    Returned {
        /// The term of the leader that it was forwarded to.
        term: Term,
        /// The encoded command, as it was forwarded.
        command: Bytes,
    },
    /// Requests a read index from the leader (thesis §6.4).
    AskReadIndex {
        /// The requester's boot ID, which distinguishes responses to its earlier processes.
        boot: u64,
        /// The requester's ReadIndex round.
        round: u64,
    },
    /// The response to `AskReadIndex`.
    ReadIndex {
        /// The boot ID of the request.
        boot: u64,
        /// The round of the request.
        round: u64,
        /// The index to apply before serving the reads.
        index: Index,
    },
    /// Lease requests for the leader of exactly the envelope's term.
    AskLeases {
        /// The requester's boot ID, which distinguishes responses to its earlier processes.
        boot: u64,
        /// A batch of client requests.
        questions: Vec<LeaseQuestion>,
    },
    /// Responses to lease requests.
    TellLeases {
        /// The boot ID of the requests.
        boot: u64,
        /// The leader's applied index.
        index: Index,
        /// One response per request, in any order.
        answers: Vec<LeaseAnswer>,
    },
    /// InstallSnapshot: a chunk for a follower whose next entry has been compacted (paper §7,
    /// Figure 13).
    Snapshot {
        /// Identifies the transfer, so that chunks of different snapshots are never mixed.
        outgoing: OutgoingId,
        /// The chunk.
        chunk: Chunk,
    },
    /// Acknowledges snapshot chunks.
    SnapshotKept {
        /// Identifies the transfer.
        outgoing: OutgoingId,
        /// The number of bytes stored, or 0 if the beginning is missing.
        end: u64,
    },
    /// The follower rejects a snapshot that is corrupt or does not fit on its disk.
    SnapshotRefused {
        /// Identifies the transfer.
        outgoing: OutgoingId,
    },
    /// Requests a recovery snapshot, because the sender has lost its store.
    AskState {
        /// The base of the sender's log, which the snapshot must cover.
        from: Index,
    },
    /// A chunk of a recovery snapshot. Any peer can send it, in any term.
    State {
        /// Identifies the transfer.
        outgoing: OutgoingId,
        /// The chunk.
        chunk: Chunk,
    },
    /// Acknowledges chunks of a recovery snapshot.
    StateKept {
        /// Identifies the transfer.
        outgoing: OutgoingId,
        /// The number of bytes stored, or 0 if the beginning is missing.
        end: u64,
    },
    /// Makes the target of a leadership transfer campaign immediately (thesis §3.10).
    TimeoutNow,
}

/// A KeepAlive or TimeToLive request, forwarded to the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseQuestion {
    /// The request number on the forwarding member.
    pub n: u64,
    /// Which lease.
    pub lease: LeaseId,
    /// True for KeepAlive.
    pub renew: bool,
}

/// The leader's response to a lease request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseAnswer {
    /// The request number on the forwarding member.
    pub n: u64,
    /// The granted and remaining TTL, or `None` if the lease does not exist.
    pub life: Option<LeaseLife>,
}

impl Message {
    /// Returns the name of the message type, for traces and to identify simulated messages.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::RequestPreVote { .. } => "request-pre-vote",
            Self::PreVote { .. } => "pre-vote",
            Self::RequestVote { .. } => "request-vote",
            Self::Vote { .. } => "vote",
            Self::Append { .. } => "append",
            Self::AppendAccepted { .. } => "append-accepted",
            Self::AppendRejected { .. } => "append-rejected",
            Self::Heartbeat { .. } => "heartbeat",
            Self::HeartbeatEcho { .. } => "heartbeat-echo",
            Self::Forward { .. } => "forward",
            Self::Returned { .. } => "returned",
            Self::AskReadIndex { .. } => "ask-read-index",
            Self::ReadIndex { .. } => "read-index",
            Self::AskLeases { .. } => "ask-leases",
            Self::TellLeases { .. } => "tell-leases",
            Self::Snapshot { .. } => "snapshot",
            Self::SnapshotKept { .. } => "snapshot-kept",
            Self::SnapshotRefused { .. } => "snapshot-refused",
            Self::AskState { .. } => "ask-state",
            Self::State { .. } => "state",
            Self::StateKept { .. } => "state-kept",
            Self::TimeoutNow => "timeout-now",
        }
    }
}

impl fmt::Display for Envelope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} -> {} @{} {}", self.from, self.to, self.term, self.message)
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind();
        match self {
            Self::RequestPreVote { last } | Self::RequestVote { last } => {
                write!(f, "{kind} last={last}")
            }
            Self::PreVote { granted, term } => {
                write!(f, "{kind} {} for {term}", if *granted { "yes" } else { "no" })
            }
            Self::Vote { granted } => write!(f, "{kind} {}", if *granted { "yes" } else { "no" }),
            Self::Append { prev, entries, commit, quiet } => {
                write!(f, "{kind} prev={prev} commit={commit}")?;
                if *quiet {
                    f.write_str(" quiet")?;
                }
                if entries.is_empty() {
                    return Ok(());
                }
                f.write_str(" entries ")?;
                crate::entry::write_span(f, entries)
            }
            Self::AppendAccepted { matched } => write!(f, "{kind} matched={matched}"),
            Self::AppendRejected { prev, hint } => write!(f, "{kind} prev={prev} hint={hint}"),
            Self::Heartbeat { commit, round, settled } => {
                write!(f, "{kind} commit={commit} round={round} settled={settled}")
            }
            Self::HeartbeatEcho { round } => write!(f, "{kind} round={round}"),
            Self::Forward { command } => match crate::request::requester_of(command) {
                Some(id) => write!(f, "{kind} {id}"),
                None => write!(f, "{kind} without a requester"),
            },
            Self::Returned { term, command } => match crate::request::requester_of(command) {
                Some(id) => write!(f, "{kind} {id} of {term}"),
                None => write!(f, "{kind} without a requester"),
            },
            Self::AskReadIndex { boot, round } => write!(f, "{kind} {boot:x}.{round}"),
            Self::ReadIndex { boot, round, index } => {
                write!(f, "{kind} {boot:x}.{round} index={index}")
            }
            Self::AskLeases { boot, questions } => {
                write!(f, "{kind} {boot:x}")?;
                questions.iter().try_for_each(|request| write!(f, " {request}"))
            }
            Self::TellLeases { boot, index, answers } => {
                write!(f, "{kind} {boot:x} index={index}")?;
                answers.iter().try_for_each(|response| write!(f, " {response}"))
            }
            Self::Snapshot { outgoing, chunk } => write!(f, "{chunk} outgoing={outgoing}"),
            Self::AskState { from } => write!(f, "{kind} {from}"),
            Self::State { outgoing, chunk } => write!(f, "{kind} {chunk} outgoing={outgoing}"),
            Self::SnapshotKept { outgoing, end } | Self::StateKept { outgoing, end } => {
                write!(f, "{kind} outgoing={outgoing} bytes={end}")
            }
            Self::SnapshotRefused { outgoing } => write!(f, "{kind} outgoing={outgoing}"),
            Self::TimeoutNow => f.write_str(kind),
        }
    }
}

impl fmt::Display for LeaseQuestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operation = if self.renew { "renew" } else { "ttl" };
        write!(f, "{}:{operation}:{}", self.n, self.lease)
    }
}

impl fmt::Display for LeaseAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.life {
            Some(life) => write!(f, "{}:{}/{}", self.n, life.left, life.granted),
            None => write!(f, "{}:none", self.n),
        }
    }
}
