//! The inputs and outputs of the hub, and how traces and logs show them.
//!
//! Not here: how the hub handles them (`mod.rs`).

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use super::message::Message;
use super::synced::check_batch;
use super::{Audience, CreateRequest};
use crate::api::etcdserverpb::WatchCreateRequest;
use crate::api::{Subject, Unavailable};
use crate::store::{Auth, Events, Revision, Store, Written};
use crate::types::{Term, Ticks};

/// One client's stream. The driver numbers them; a number is not used again until the member
/// restarts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct StreamId(pub u64);

/// A watcher's id on its stream, as the client knows it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WatchId(pub i64);

/// Everything that can happen to the hub.
#[derive(Clone, PartialEq, Debug)]
pub enum WatchInput {
    /// A client opened a stream.
    Open {
        /// Its number.
        stream: StreamId,
        /// Whether the stream ends when there is no leader for long (NL-2).
        needs_leader: bool,
        /// Who the client is.
        subject: Subject,
    },
    /// The client closed the stream, or its connection ended.
    Close(StreamId),
    /// The present state of the store. It is read after the `Create`s that follow had arrived, and
    /// after everything that was published so far.
    Now {
        /// Its revision.
        revision: i64,
        /// Its compact revision; 0 if there is none. It may be above all published revisions.
        compacted: i64,
    },
    /// Users and roles, as of the store's last applied entry or a later one. It comes before the
    /// first change that was applied after them, and before new watchers.
    Auth(Arc<Auth>),
    /// A client creates a watcher.
    Create(StreamId, WatchCreateRequest),
    /// A client cancels a watcher.
    Cancel(StreamId, WatchId),
    /// A client requests a progress message.
    Progress(StreamId),
    /// Entries were applied that changed the store: whole transactions, in order.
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
        /// Its revision.
        revision: i64,
        /// Its compact revision; 0 if there is none.
        compacted: i64,
    },
    /// The answer to a [`Fetch`].
    History(Past),
    /// The other answer to a [`Fetch`]: its first revision is below this compact revision of the
    /// store.
    Compacted(i64),
    /// A client has read so many bytes of its messages.
    Drained {
        /// The stream.
        stream: StreamId,
        /// Bytes, as [`Message::encoded_len`] counts them.
        bytes: usize,
    },
    /// Whether consensus knows a leader.
    Leader {
        /// The term, for headers.
        term: Term,
        /// Whether there is one.
        known: bool,
    },
    /// Time has passed.
    Tick(Ticks),
    /// The member stops.
    Stop,
}

/// Everything that the hub can ask for.
#[derive(Clone, PartialEq, Debug)]
pub enum WatchOutput {
    /// Put this message into the queue of the stream.
    Send(StreamId, Message),
    /// End the stream behind the messages in its queue. The hub does not know it any more.
    End(StreamId, Ending),
    /// Read the history, and return it as an input. At most one fetch is in progress.
    Fetch(Fetch),
}

/// A request for a piece of the history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fetch {
    /// The first revision.
    pub from: i64,
    /// The last revision.
    pub to: i64,
    /// About how many changes to visit, and KiB to read. At least one revision is read, and none in part.
    pub budget: usize,
}

/// A piece of the history.
#[derive(Clone, PartialEq, Debug)]
pub struct Past {
    /// The first revision, as requested.
    pub from: i64,
    /// The changes of the revisions `from..=to` that the [`Audience`] needs, in order.
    pub changes: Vec<Written>,
    /// The last revision that was read.
    pub to: i64,
}

/// Why the server ends a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ending {
    /// The client requires a leader, and there was none for long (NL-2).
    NoLeader,
    /// The member stops (WA-23).
    Stopped,
    /// The client sends requests without reading the answers.
    TooManyRequests,
}

impl Fetch {
    /// Reads what some watchers need of the history of a store.
    #[must_use]
    pub fn read(self, store: &Store, audience: &Audience<'_>) -> WatchInput {
        let Self { from, to, budget } = self;
        // A restored store may lack changes at its compact revision: that was raised, or etcd has removed tombstones.
        let (whole_from, mut visited) = (from.max(store.compact_revision() + 1), Vec::new());
        let needs = |at: Revision, key: &[u8]| {
            visited.extend((at.main >= whole_from).then_some(at));
            audience.needs(key)
        };
        match store.events(from, to, budget, needs) {
            Ok(Events { changes, next }) => {
                let to = next.map_or(to, |next| next.main - 1);
                check_batch(visited.iter().copied(), whole_from, to);
                WatchInput::History(Past { from, changes, to })
            }
            Err(_) => WatchInput::Compacted(store.compact_revision()),
        }
    }
}

impl WatchInput {
    /// The input after entries were applied. `changes` are all those since the last call, and
    /// `store` has not changed since the last of them.
    #[must_use]
    pub fn published(changes: Vec<Written>, store: &Store) -> Self {
        let (revision, compacted) = (store.revision(), store.compact_revision());
        Self::Published { changes, revision, compacted }
    }

    /// The input with the present users and roles.
    #[must_use]
    pub fn auth(store: &Store) -> Self {
        Self::Auth(Arc::clone(store.auth()))
    }

    /// The input that comes before new watchers.
    #[must_use]
    pub fn now(store: &Store) -> Self {
        Self::Now { revision: store.revision(), compacted: store.compact_revision() }
    }
}

impl Ending {
    /// The same for a call that watches.
    #[must_use]
    pub const fn unavailable(self) -> Unavailable {
        match self {
            Self::NoLeader => Unavailable::NoLeader,
            Self::Stopped => Unavailable::Stopped,
            Self::TooManyRequests => Unavailable::TooManyRequests,
        }
    }

    /// The message for the client. The gRPC code is always `Unavailable`, after which clients try
    /// again.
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
            Self::Now { revision, compacted } => {
                write!(f, "now revision {revision}")?;
                write_compacted(f, *compacted)
            }
            Self::Create(stream, request) => match CreateRequest::read(request) {
                Ok(request) => write!(f, "create {stream} {request}"),
                Err(refused) => write!(f, "create {stream} ({})", refused.reason()),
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
            Self::History(Past { from, changes, to }) => {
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
            Self::End(stream, ending) => write!(f, "end {stream}: {}", ending.reason()),
            Self::Fetch(Fetch { from, to, budget }) => {
                write!(f, "fetch {from}..={to}, about {budget} changes")
            }
        }
    }
}
