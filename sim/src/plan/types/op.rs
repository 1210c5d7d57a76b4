//! The clients' operations in a plan.
//!
//! ```text
//!   put k1 size 24 lease l3 prev         txn if mod k1 = seen then put k1 size 8 else range k1 end
//!   delete k1..k4                        compact tombstone 0
//!   range k0.. limit 3 back 2            grant l3 ttl 2     keep l3 every 300ms times 8
//!   watch s1 k0.. from back 2 prev       move-leader 2
//!   log-in                               what administrators do: users.rs
//! ```
//! A plan cannot know the revisions of a run, or what a client will have seen. So it uses relative
//! references ([`RevisionRef`], [`Operand::Seen`]), which the client resolves when it sends the
//! request.

use super::{UserChange, words};
use crate::base::time::Micros;

/// A client's operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Op {
    /// Its number, which it keeps when the plan changes. Puts write it as their value.
    pub number: u32,
    /// The client that sends it, counted from 0.
    pub client: u8,
    /// How long the client waits after the response to its previous operation.
    pub think: Micros,
    /// The request to send.
    pub request: Request,
}

/// A client's request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Request {
    /// Write a key-value.
    Put(Put),
    /// Delete keys.
    Delete(Delete),
    /// Read keys.
    Range(Range),
    /// A transaction.
    Txn(Txn),
    /// Compact the history.
    Compact {
        /// The revision to compact at.
        at: RevisionRef,
        /// Whether the response waits until the old history is removed.
        physical: bool,
    },
    /// Grant a lease.
    Grant {
        /// Its id.
        lease: Lease,
        /// Its time to live, in seconds.
        ttl: i64,
    },
    /// Revoke a lease.
    Revoke(Lease),
    /// Renew a lease once, and wait for the response.
    KeepAlive(Lease),
    /// Renew a lease repeatedly, while the client does other things.
    Keep {
        /// The lease to renew.
        lease: Lease,
        /// The time from one response to the next renewal.
        every: Micros,
        /// The number of renewals.
        times: u32,
    },
    /// Query the remaining TTL of a lease.
    TimeToLive {
        /// The lease to query.
        lease: Lease,
        /// Whether to list the attached keys.
        keys: bool,
    },
    /// List all leases.
    Leases,
    /// Create a watch, without waiting for the response. The stream is opened if necessary.
    Watch(Watch),
    /// Cancel the watch that the operation of this number created.
    Cancel(u32),
    /// Request a progress notification on a stream.
    Progress(Stream),
    /// From now on, read the stream's messages at this interval.
    Pace(Stream, Micros),
    /// Close a stream with all its watches.
    Close(Stream),
    /// Transfer leadership to this member, counted from 1.
    MoveLeader(u8),
    /// Authenticate, and use the token from then on.
    LogIn,
    /// Change users and roles, as `root`.
    Users(UserChange),
}

/// A write of one key. The value is the operation's number, padded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Put {
    /// The key's number.
    pub key: u8,
    /// The size of the value in bytes, or `None` to keep the current value.
    pub size: Option<u32>,
    /// Which lease the key is attached to.
    pub lease: PutLease,
    /// Whether to return the previous key-value.
    pub prev: bool,
}

/// The lease that a put attaches its key to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PutLease {
    /// No lease.
    None,
    /// The given lease.
    Attach(Lease),
    /// The key's current lease, if any.
    Keep,
}

/// A delete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Delete {
    /// The keys to delete.
    pub keys: Keys,
    /// Whether to return the deleted key-values.
    pub prev: bool,
}

/// A read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Range {
    /// The keys to read.
    pub keys: Keys,
    /// The maximum number of key-values, or 0 for no limit.
    pub limit: u32,
    /// The revision to read at, or `None` for the current one.
    pub at: Option<RevisionRef>,
    /// Whether the member reads its own store without contacting the leader.
    pub serializable: bool,
    /// Restricts the response to keys or to a count.
    pub only: Option<Only>,
}

/// A transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Txn {
    /// Conditions that must all hold.
    pub compares: Vec<Compare>,
    /// What is done if they hold.
    pub success: Vec<TxnOp>,
    /// What is done otherwise.
    pub failure: Vec<TxnOp>,
}

/// One operation of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TxnOp {
    /// A write.
    Put(Put),
    /// A delete.
    Delete(Delete),
    /// A read.
    Range(Range),
    /// A nested transaction.
    Txn(Txn),
}

/// One condition of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Compare {
    /// The field to compare.
    pub aspect: Aspect,
    /// The keys to compare.
    pub keys: Keys,
    /// The comparison operator.
    pub relation: Relation,
    /// The value to compare with.
    pub operand: Operand,
}

/// What a condition compares with.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operand {
    /// This number; for values, what an operation of this number writes.
    Number(i64),
    /// What the client last saw of the first key, plus this number.
    Seen(i64),
}

/// A revision, relative to what clients have seen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RevisionRef {
    /// This many revisions before the newest that this client saw.
    Back(u32),
    /// This many revisions after the newest that this client saw.
    Ahead(u32),
    /// This many revisions before the newest delete that any client saw.
    Tombstone(u32),
    /// This many revisions before the newest compact revision that any client saw.
    Mark(u32),
}

/// How a request names a lease.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Lease {
    /// By its id.
    Id(i64),
    /// A grant lets the member choose the id. Any other request means the last lease that this
    /// client got in this way.
    Own,
}

/// A request to watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Watch {
    /// The stream that it is created on.
    pub stream: Stream,
    /// The keys to watch.
    pub keys: Keys,
    /// The start revision, or `None` to start now.
    pub from: Option<RevisionRef>,
    /// The watch ID, or `None` to let the member choose.
    pub id: Option<i64>,
    /// Which events are filtered out.
    pub without: Option<Filter>,
    /// Whether events include the previous key-value.
    pub prev: bool,
    /// Whether large messages may come in fragments.
    pub fragment: bool,
    /// Whether to send progress notifications while there are no events.
    pub progress: bool,
}

/// A watch stream, numbered by its client.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Stream(pub u8);

/// A range of keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Keys {
    /// One key.
    One(u8),
    /// The half-open range between two keys.
    Span(u8, u8),
    /// All keys from this one onward.
    From(u8),
}

words! {
    /// What a read is restricted to.
    pub Only {
        /// Keys without values.
        Keys = "keys-only",
        /// The number of keys.
        Count = "count-only",
    }
}

words! {
    /// Which events a watch leaves out.
    pub Filter {
        /// Puts.
        Puts = "no-put",
        /// Deletes.
        Deletes = "no-delete",
        /// Both.
        Both = "no-event",
    }
}

words! {
    /// What a condition compares.
    pub Aspect {
        /// The version.
        Version = "version",
        /// The create revision.
        Create = "create",
        /// The mod revision.
        Mod = "mod",
        /// The value.
        Value = "value",
        /// The lease.
        Lease = "lease",
    }
}

words! {
    /// How a condition compares.
    pub Relation {
        /// Equal.
        Equal = "=",
        /// Greater.
        Greater = ">",
        /// Less.
        Less = "<",
        /// Not equal.
        NotEqual = "!=",
    }
}

impl Keys {
    /// Returns the first key of the range.
    #[must_use]
    pub const fn first(self) -> u8 {
        match self {
            Self::One(key) | Self::Span(key, _) | Self::From(key) => key,
        }
    }
}
