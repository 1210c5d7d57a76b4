//! A member's inputs and outputs, each an ordered stream.
//!
//! Their `Display` forms are the lines of golden traces, simulator traces and the server's debug
//! log.

use alloc::vec::Vec;
use core::fmt;

use crate::api::Unavailable;
use crate::raft::{self, Envelope};
use crate::request::Request;
use crate::snap::{Chunk, ChunkOutcome, IncomingId, OutgoingId};
use crate::store::Fact;
use crate::types::{Index, LeaseLife, LogId, NodeId, RequestId, Ticks};
use crate::version::Release;
use crate::wal::Receipt;

/// An input to a member. The same inputs in the same order produce the same outputs.
#[derive(Debug)]
pub enum Input {
    /// Whole ticks elapsed: more than one after a pause.
    Tick(Ticks),
    /// A decoded and validated message from a peer.
    Receive(Envelope),
    /// A validated client request.
    Request(RequestId, Request),
    /// WAL writes became durable. A receipt can be obtained only by executing their plan.
    Persisted(Receipt),
    /// The store applied everything up to here.
    Applied {
        /// The last entry.
        id: LogId,
        /// What those entries changed about leases, members and versions, in order.
        facts: Vec<Fact>,
    },
    /// The backend is durable up to this index, so a restart no longer needs earlier entries.
    Stored(Index),
    /// A snapshot chunk, as requested by [`SnapshotTask::Read`](crate::snap::SnapshotTask::Read).
    ChunkRead {
        /// For which outgoing snapshot.
        id: OutgoingId,
        /// The chunk.
        chunk: Chunk,
    },
    /// The result of the last [`SnapshotTask::Write`](crate::snap::SnapshotTask::Write).
    ChunkWritten {
        /// Which incoming snapshot.
        id: IncomingId,
        /// The result.
        outcome: ChunkOutcome,
    },
    /// The backend was durably replaced by a snapshot. [`Input::Applied`] has already reported the
    /// replacement of the in-memory store.
    Installed(LogId),
    /// A member, possibly this one, reported its release.
    PeerRelease(NodeId, Release),
    /// The last connection to this peer has closed.
    Unreachable(NodeId),
}

/// An action for the driver, which executes outputs in order.
#[derive(Clone, PartialEq, Debug)]
pub enum Output {
    /// An output of Raft.
    Raft(raft::Output),
    /// This linearizable read may now be served from the store.
    Readable(RequestId),
    /// The result of a keep-alive or time-to-live request, or `None` if the lease does not exist.
    Lease(RequestId, Option<LeaseLife>),
    /// This request failed. Ignored if it already has a response.
    Reply(RequestId, Unavailable),
    /// The requested leadership transfer has completed.
    Moved(RequestId),
}

impl fmt::Display for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tick(ticks) => write!(f, "tick {}", ticks.0),
            Self::Receive(envelope) => write!(f, "receive {envelope}"),
            Self::Request(id, Request::Propose(_)) => write!(f, "request {id} propose"),
            Self::Request(id, Request::Read) => write!(f, "request {id} read"),
            Self::Request(id, Request::CatchUp) => write!(f, "request {id} catch up"),
            Self::Request(id, Request::KeepAlive(lease)) => {
                write!(f, "request {id} keep-alive {lease}")
            }
            Self::Request(id, Request::TimeToLive(lease)) => {
                write!(f, "request {id} time-to-live {lease}")
            }
            Self::Request(id, Request::MoveLeader(to)) => write!(f, "request {id} move to {to}"),
            Self::Request(id, Request::Resign) => write!(f, "request {id} resign"),
            Self::Persisted(receipt) => write!(f, "durable w{}", receipt.number()),
            Self::Applied { id, .. } => write!(f, "applied {id}"),
            Self::Stored(index) => write!(f, "stored {index}"),
            Self::ChunkRead { id, chunk } => write!(f, "captured {id}: {chunk}"),
            Self::ChunkWritten { id, outcome } => write!(f, "kept {id}: {outcome}"),
            Self::Installed(snapshot) => write!(f, "installed {snapshot}"),
            Self::PeerRelease(member, release) => write!(f, "{member} runs {release}"),
            Self::Unreachable(member) => write!(f, "{member} is cut off"),
        }
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Raft(output) => output.fmt(f),
            Self::Readable(id) => write!(f, "readable {id}"),
            Self::Lease(id, Some(life)) => write!(f, "lease {id} {life}"),
            Self::Lease(id, None) => write!(f, "lease {id} none"),
            Self::Reply(id, error) => write!(f, "reply {id} {error}"),
            Self::Moved(id) => write!(f, "moved {id}"),
        }
    }
}
