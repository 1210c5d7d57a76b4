//! The watch hub's inputs and outputs, and their format in traces and log output.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use super::CreateRequest;
use super::message::Message;
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::api::etcdserverpb::{WatchCreateRequest, WatchRequest};
use crate::api::{Subject, Unavailable};
use crate::store::{Auth, Store, Written};
use crate::types::{NodeId, Term, Ticks};

/// Identifies a watch stream. The driver never reuses an ID within one process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct StreamId(pub u64);

/// A watcher's ID on its stream, as the client knows it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WatchId(pub i64);

/// An input to the hub.
#[derive(Clone, PartialEq, Debug)]
pub enum WatchInput {
    /// A client opened a stream.
    Open {
        /// The new stream's ID.
        stream: StreamId,
        /// Whether to close the stream after a prolonged loss of the leader (NL-2).
        needs_leader: bool,
        /// The client's identity.
        subject: Subject,
    },
    /// The client closed the stream, or its connection ended.
    Close(StreamId),
    /// The store's current state, read after all changes published so far and after the following
    /// `Create` requests arrived.
    Now {
        /// The store's revision.
        revision: i64,
        /// The compact revision, or 0. It may exceed the published revision.
        compacted: i64,
        /// The members that a CORRUPT alarm names. They accept no new watchers (MA-3).
        corrupt: Vec<NodeId>,
    },
    /// The auth state as of the last applied entry or later. It must precede new watchers and any
    /// change applied after it.
    Auth(Arc<Auth>),
    /// A client creates a watcher.
    Create(StreamId, WatchCreateRequest),
    /// A client cancels a watcher.
    Cancel(StreamId, WatchId),
    /// A client requests a progress notification.
    Progress(StreamId),
    /// Newly applied changes, as whole transactions in order.
    Published {
        /// The changes of every revision since the last input of this kind.
        changes: Vec<Written>,
        /// The store's revision after them.
        revision: i64,
        /// The store's compact revision after them; 0 if there is none.
        compacted: i64,
    },
    /// The store was replaced by a newer one. The changes in between were not published.
    Installed {
        /// The new store's revision.
        revision: i64,
        /// The new store's compact revision, or 0.
        compacted: i64,
    },
    /// The result of a successful [`Fetch`].
    History(HistoryChunk),
    /// A [`Fetch`] failed because it starts below this compact revision.
    Compacted(i64),
    /// A client has read queued messages.
    Drained {
        /// The stream.
        stream: StreamId,
        /// Bytes, as [`Message::encoded_len`] counts them.
        bytes: usize,
    },
    /// Raft's term or leader changed.
    Leader {
        /// The term, for headers.
        term: Term,
        /// Whether a leader is known.
        known: bool,
    },
    /// Time has passed.
    Tick(Ticks),
    /// The member is shutting down.
    Stop,
}

/// An action for the driver to perform.
#[derive(Clone, PartialEq, Debug)]
pub enum WatchOutput {
    /// Queue a message on the stream.
    Send(StreamId, Message),
    /// Close the stream after its queued messages. The hub has already dropped it.
    End(StreamId, CloseReason),
    /// Read the history, and return it as an input. At most one fetch is in progress.
    Fetch(Fetch),
}

/// A request for a chunk of history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fetch {
    /// The first revision.
    pub from: i64,
    /// The last revision.
    pub to: i64,
    /// The approximate limit on changes visited and KiB read. A fetch reads whole revisions, and at
    /// least one.
    pub budget: usize,
}

/// A fetched chunk of history.
#[derive(Clone, PartialEq, Debug)]
pub struct HistoryChunk {
    /// The first revision, as requested.
    pub from: i64,
    /// The changes of the revisions `from..=to` that the [`Audience`](super::Audience) needs, in order.
    pub changes: Vec<Written>,
    /// The last revision that was read.
    pub to: i64,
}

/// Why the server closes a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CloseReason {
    /// The client requires a leader, and there has been none for too long (NL-2).
    NoLeader,
    /// The member is shutting down (WA-23).
    Stopped,
    /// The client keeps sending requests without reading the responses.
    TooManyRequests,
}

impl WatchInput {
    /// Converts a client's request. An empty request is ignored (WA-1).
    #[must_use]
    pub fn of_request(stream: StreamId, request: WatchRequest) -> Option<Self> {
        Some(match request.request_union? {
            RequestUnion::CreateRequest(create) => Self::Create(stream, create),
            RequestUnion::CancelRequest(cancel) => Self::Cancel(stream, WatchId(cancel.watch_id)),
            RequestUnion::ProgressRequest(_) => Self::Progress(stream),
        })
    }

    /// Builds [`Self::Published`] from all changes since the last call. `store` must not have
    /// changed since the last of them.
    #[must_use]
    pub fn published(changes: Vec<Written>, store: &Store) -> Self {
        let (revision, compacted) = (store.revision(), store.compact_revision());
        Self::Published { changes, revision, compacted }
    }

    /// Builds [`Self::Auth`] from the current users and roles.
    #[must_use]
    pub fn auth(store: &Store) -> Self {
        Self::Auth(Arc::clone(store.auth()))
    }

    /// Builds [`Self::Now`], which must precede new watchers.
    #[must_use]
    pub fn now(store: &Store) -> Self {
        Self::Now {
            revision: store.revision(),
            compacted: store.compact_revision(),
            corrupt: store.corrupt_members().collect(),
        }
    }
}

impl CloseReason {
    /// Returns the equivalent error for an RPC that watches internally.
    #[must_use]
    pub const fn unavailable(self) -> Unavailable {
        match self {
            Self::NoLeader => Unavailable::NoLeader,
            Self::Stopped => Unavailable::Stopped,
            Self::TooManyRequests => Unavailable::TooManyRequests,
        }
    }

    /// Returns the error message. The gRPC code is always `Unavailable`, so clients retry.
    #[must_use]
    pub const fn reason(self) -> &'static str {
        match self {
            Self::NoLeader => "etcdserver: no leader",
            Self::Stopped => Unavailable::Stopped.status().1,
            Self::TooManyRequests => Unavailable::TooManyRequests.status().1,
        }
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s{}", self.0)
    }
}

impl fmt::Display for WatchId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Display for WatchInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Open { stream, needs_leader, subject } => {
                let leader = if *needs_leader { " needs-leader" } else { "" };
                write!(f, "open {stream}{leader}")?;
                subject.login().map_or(Ok(()), |login| write!(f, " user={}", login.user))
            }
            Self::Auth(auth) => write!(f, "auth revision {}", auth.revision()),
            Self::Close(stream) => write!(f, "close {stream}"),
            Self::Now { revision, compacted, .. } => {
                write!(f, "now revision {revision}")?;
                write_compacted(f, *compacted)
            }
            Self::Create(stream, request) => match CreateRequest::read(request) {
                Ok(request) => write!(f, "create {stream} {request}"),
                Err(rejection) => write!(f, "create {stream} ({})", rejection.reason()),
            },
            Self::Cancel(stream, id) => write!(f, "cancel {stream} watch={id}"),
            Self::Progress(stream) => write!(f, "progress {stream}"),
            Self::Published { changes, revision, compacted } => {
                let changes = changes.len();
                write!(f, "published {changes} changes to revision {revision}")?;
                write_compacted(f, *compacted)
            }
            Self::Installed { revision, compacted } => {
                write!(f, "installed revision {revision}")?;
                write_compacted(f, *compacted)
            }
            Self::History(HistoryChunk { from, changes, to }) => {
                write!(f, "history {from}..={to}, {} changes", changes.len())
            }
            Self::Compacted(compacted) => write!(f, "history is compacted to {compacted}"),
            Self::Drained { stream, bytes } => write!(f, "drained {stream} {bytes} bytes"),
            Self::Leader { term, known: true } => write!(f, "leader known in term {term}"),
            Self::Leader { term, known: false } => write!(f, "no leader in term {term}"),
            Self::Tick(ticks) => write!(f, "tick {ticks}"),
            Self::Stop => write!(f, "stop"),
        }
    }
}

fn write_compacted(f: &mut fmt::Formatter<'_>, compacted: i64) -> fmt::Result {
    if compacted == 0 { Ok(()) } else { write!(f, ", compacted to {compacted}") }
}

impl fmt::Display for WatchOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Send(stream, message) => write!(f, "tell {stream} {message}"),
            Self::End(stream, reason) => write!(f, "end {stream}: {}", reason.reason()),
            Self::Fetch(Fetch { from, to, budget }) => {
                write!(f, "fetch {from}..={to}, about {budget} changes")
            }
        }
    }
}
