//! What clients ask.
//!
//! ```text
//!   put k1 size 24 lease l3 prev         txn if mod k1 = seen then put k1 size 8 else range k1 end
//!   delete k1..k4                        compact tombstone 0
//!   range k0.. limit 3 back 2            grant l3 ttl 2     keep l3 every 300ms times 8
//!   watch s1 k0.. from back 2 prev       move-leader 2
//!   log-in                               what administrators do: users.rs
//! ```
//! A plan cannot know which revisions there will be in a run, nor what a client will have seen. So
//! it says "two before the newest that I saw" ([`RevisionRef`]) and "as I saw it last"
//! ([`Operand::Seen`]), and the client puts in the actual number when it asks.
//!
//! Not here: the text (`text/op.rs`), which requests a seed draws (`generator/ops.rs`), the messages of
//! the API that are sent (`workloads/clients/requests.rs`).

use super::{UserChange, words};
use crate::base::time::Micros;

/// A client's operation.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Op {
    /// Its number, which it keeps when the plan changes. Puts write it as their value.
    pub number: u32,
    /// The client that asks, counted from 0.
    pub client: u8,
    /// How long the client waits after the answer to its previous operation.
    pub think: Micros,
    /// What it asks.
    pub request: Request,
}

/// What a client asks.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Request {
    /// Write a pair.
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
        /// Whether the answer waits until the old history is removed.
        physical: bool,
    },
    /// Ask for a lease.
    Grant {
        /// Its id.
        lease: Lease,
        /// Its time to live, in seconds.
        ttl: i64,
    },
    /// End a lease.
    Revoke(Lease),
    /// Renew a lease once, and wait for the answer.
    KeepAlive(Lease),
    /// Renew a lease repeatedly, while the client does other things.
    Keep {
        /// Which.
        lease: Lease,
        /// The time from one answer to the next renewal.
        every: Micros,
        /// How often.
        times: u32,
    },
    /// Ask how long a lease still lives.
    TimeToLive {
        /// Which.
        lease: Lease,
        /// Whether the attached keys are wanted.
        keys: bool,
    },
    /// Ask for all leases.
    Leases,
    /// Create a watch. The client does not wait for the answer. The stream is opened if necessary.
    Watch(Watch),
    /// Cancel the watch that the operation of this number created.
    Cancel(u32),
    /// Request progress messages on a stream.
    Progress(Stream),
    /// From here on, read a message of the stream only every so often.
    Pace(Stream, Micros),
    /// Close a stream with all its watches.
    Close(Stream),
    /// Move leadership to this member, counted from 1.
    MoveLeader(u8),
    /// Log in, and use the token from then on.
    LogIn,
    /// Change users and roles, as `root`.
    Users(UserChange),
}

/// A write of one pair. The value is the operation's number, padded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Put {
    /// Which key.
    pub key: u8,
    /// Bytes of the value; none keeps the present value.
    pub size: Option<u32>,
    /// Which lease the key is attached to.
    pub lease: PutLease,
    /// Whether the answer shows the pair before.
    pub prev: bool,
}

/// The lease that a put attaches its key to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PutLease {
    /// No lease.
    None,
    /// This one.
    Attach(Lease),
    /// The one that it has, if any.
    Keep,
}

/// A delete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Delete {
    /// Which.
    pub keys: Keys,
    /// Whether the answer shows the pairs before.
    pub prev: bool,
}

/// A read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Range {
    /// Which keys.
    pub keys: Keys,
    /// At most so many pairs; 0 is no limit.
    pub limit: u32,
    /// The revision to read at; none reads the newest one.
    pub at: Option<RevisionRef>,
    /// Whether the member answers from its own store, without asking the leader.
    pub serializable: bool,
    /// What the answer is restricted to, if anything.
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
    /// What is looked at,
    pub aspect: Aspect,
    /// of which keys,
    pub keys: Keys,
    /// and how it must stand
    pub relation: Relation,
    /// to what.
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
    /// So many before the newest that this client saw.
    Back(u32),
    /// So many after the newest that this client saw.
    Ahead(u32),
    /// So many before the newest delete that any client saw.
    Tombstone(u32),
    /// So many before the newest compact revision that any client was told of.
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
    /// Which keys.
    pub keys: Keys,
    /// The revision to start at; none starts now.
    pub from: Option<RevisionRef>,
    /// The watch id; none lets the member choose.
    pub id: Option<i64>,
    /// Which events are filtered out.
    pub without: Option<Filter>,
    /// Whether events show the pair before the change.
    pub prev: bool,
    /// Whether large messages may come in fragments.
    pub fragment: bool,
    /// Whether progress messages are wanted when there are no events.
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
    /// From the first to before the second.
    Span(u8, u8),
    /// From this one on.
    From(u8),
}

words! {
    /// What a read is restricted to.
    Only {
        /// Keys without values.
        Keys = "keys-only",
        /// The number of pairs.
        Count = "count-only",
    }
}

words! {
    /// Which events a watch leaves out.
    Filter {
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
    Aspect {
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
    Relation {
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
    /// The first key that may be among them.
    #[must_use]
    pub const fn first(self) -> u8 {
        match self {
            Self::One(key) | Self::Span(key, _) | Self::From(key) => key,
        }
    }
}
