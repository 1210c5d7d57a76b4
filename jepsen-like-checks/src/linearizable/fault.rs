//! Linearizability violations, as structured data that tests and shrinkers can compare.
//!
//! A rejection consists of two contradictory facts and the operations that prove them. *Order*
//! violations follow from timestamps and revisions alone. *Content* violations are found by
//! replaying the writes and comparing the state with the responses.

use std::collections::BTreeSet;

use crate::history::{
    ByteString, ClientId, KeyValue, Lease, LeaseEnd, Micros, OpNumber, Operation, Response,
    Revision,
};
use crate::model::kv::RejectReason;

/// The operation or lease expiration that proves a fact.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Witness {
    /// The operation's number, or `None` for a lease expiration.
    pub number: Option<OpNumber>,
    /// The client that sent the request, if any.
    pub client: Option<ClientId>,
    /// A short description of the request.
    pub asked: String,
    /// The invocation time, or the time at which a lease expiration was observed.
    pub invoked: Micros,
    /// When the response arrived, if it did.
    pub returned: Option<Micros>,
    /// The revision in the response header or, for an indeterminate write, the one that it must
    /// have created.
    pub revision: Option<Revision>,
}

impl From<&Operation> for Witness {
    fn from(operation: &Operation) -> Self {
        Self {
            number: Some(operation.number),
            client: Some(operation.client),
            asked: operation.request.to_string(),
            invoked: operation.invoked,
            returned: operation.returned(),
            revision: operation.response().map(Response::revision),
        }
    }
}

impl From<&LeaseEnd> for Witness {
    fn from(end: &LeaseEnd) -> Self {
        Self {
            number: None,
            client: None,
            asked: format!("the removal of lease {}", end.lease),
            invoked: end.at,
            returned: Some(end.at),
            revision: end.revision,
        }
    }
}

/// The reason why a history is not linearizable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Times and revisions contradict each other.
    Order(OrderFault),
    /// A response does not match the state at its revision.
    Content(ContentFault),
    /// Every way to fill the gaps in the revisions contradicts a response. Holds the number of
    /// indeterminate writes and possible lease expirations, and the contradiction in the attempt
    /// that got furthest.
    NoPlacement(usize, Box<Fault>),
    /// The WGL search found no valid order.
    NoOrder {
        /// Operations that must be placed.
        required: usize,
        /// Operations that the longest attempt placed.
        placed: usize,
        /// The operation that the longest attempt could not place before its return.
        stuck: Witness,
    },
}

/// Times and revisions that contradict each other.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OrderFault {
    /// A response's revision is below this minimum.
    RevisionOutOfRange(Witness, Revision),
    /// A request succeeded, although it must fail with this error in every state.
    MustBeRejected(Witness, RejectReason),
    /// A read failed with "future revision", although that revision had already been observed.
    UnjustRejection {
        /// Saw that revision or a newer one, and returned before the read was invoked.
        earlier: Witness,
        /// The rejected read.
        read: Witness,
    },
    /// Two writes created the same revision.
    DuplicateRevision(Witness, Witness),
    /// A write returned before another was invoked, but has the higher revision.
    WriteOrder {
        /// The write that returned first.
        earlier: Witness,
        /// The write that was invoked after that.
        later: Witness,
    },
    /// A read returned a revision below one that was observed before its invocation.
    StaleRead {
        /// Saw the higher revision.
        earlier: Witness,
        /// Was invoked after that one had returned.
        read: Witness,
    },
    /// A read returned a revision whose write was invoked only after the read had returned.
    ReadFromFuture {
        /// The read that returned first.
        read: Witness,
        /// The write that was invoked after that.
        write: Witness,
    },
    /// The revision decreased within a scope where it must be monotonic.
    RevisionWentBack {
        /// The operations that the rule applies to.
        scope: Scope,
        /// Saw the higher revision.
        earlier: Witness,
        /// Was invoked after that one had returned.
        later: Witness,
    },
    /// A response shows that this revision exists, but no operation can have created it.
    NobodyWrote(Revision, Witness),
    /// A transaction's responses do not match the operations of the reported branch.
    WrongShape(Witness),
    /// A grant returned this lease and TTL, which do not match the request.
    WrongGrant(Witness, Lease, i64),
    /// A request failed with an error that did not apply at any time while it was in flight.
    NoReason(Witness, RejectReason),
    /// The second compaction succeeded, although the first had already reached its revision.
    MarkWentBack(Witness, Witness),
    /// A read of a revision that had been compacted.
    CompactedRead {
        /// The compaction.
        compaction: Witness,
        /// The read, which should have failed.
        read: Witness,
    },
}

/// A set of operations whose revisions must not decrease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// The operations of one client.
    Session,
    /// All operations.
    RealTime,
    /// The operations that one endpoint served.
    Endpoint,
}

/// A response that does not match the state of the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContentFault {
    /// The operation with the incorrect response.
    pub op: Witness,
    /// The revision that the response must reflect.
    pub at: Revision,
    /// What is wrong with it.
    pub flaw: Flaw,
}

/// The ways in which the content of a response can be wrong.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Flaw {
    /// A key-value that no put in the history wrote.
    NeverWritten(KeyValue),
    /// A key-value that only a rejected put could have written.
    RejectedWriteSeen(KeyValue, Witness),
    /// The response misses this write, and has an older key-value or none.
    LostWrite(Witness, Option<KeyValue>),
    /// Two key-values that never coexisted: one was replaced before the other was written.
    MixedRevisions {
        /// The key-value that was replaced.
        older: KeyValue,
        /// The revision that replaced it.
        replaced: Revision,
        /// The other key-value, written at that revision or later.
        newer: KeyValue,
    },
    /// A key-value that is newer than the revision that was read.
    NewerThanRevision(KeyValue),
    /// A wrong version or create revision. Holds the field's name, its expected value, and the
    /// returned key-value.
    WrongAlgebra(&'static str, i64, KeyValue),
    /// The expected and the returned key-value.
    WrongPair(Option<KeyValue>, Option<KeyValue>),
    /// A key outside the requested range.
    OutsideRange(KeyValue),
    /// A key that does not sort after the preceding one.
    OutOfOrder(KeyValue),
    /// The number of returned key-values, and the limit that it exceeds.
    TooManyPairs(usize, u64),
    /// The expected and the returned `count`.
    WrongCount(i64, i64),
    /// The expected value of `more`.
    WrongMore(bool),
    /// The expected and the returned `prev_kv`.
    WrongPrevKv(Option<KeyValue>, Option<KeyValue>),
    /// The expected and the returned number of deleted keys.
    WrongDeleted(i64, i64),
    /// The expected value of a transaction's `succeeded`.
    WrongBranch(bool),
    /// The expected and the returned header revision of an operation in a transaction.
    WrongHeader(Revision, Revision),
    /// A put with `ignore_value` or `ignore_lease` succeeded, but this key did not exist.
    NothingKept(ByteString),
    /// The operation needs this lease, which did not exist.
    DeadLease(Lease),
    /// The operation granted this lease, which already existed.
    AliveLease(Lease),
    /// These keys survived the lease's removal. If the list is empty, the removal created a
    /// revision although the lease had no keys.
    KeysOfLease(Lease, Vec<ByteString>),
}

impl Fault {
    /// Returns the numbers of the conflicting operations, sorted.
    #[must_use]
    pub fn operations(&self) -> Vec<OpNumber> {
        let numbers: BTreeSet<OpNumber> =
            self.witnesses().into_iter().filter_map(|witness| witness.number).collect();
        numbers.into_iter().collect()
    }

    /// Returns the underlying content violation, if there is one.
    #[must_use]
    pub fn content(&self) -> Option<&ContentFault> {
        match self {
            Self::Content(fault) => Some(fault),
            Self::NoPlacement(_, closest) => closest.content(),
            Self::Order(_) | Self::NoOrder { .. } => None,
        }
    }

    /// Returns the witnesses of the contradiction.
    #[must_use]
    pub fn witnesses(&self) -> Vec<&Witness> {
        match self {
            Self::Order(fault) => fault.witnesses(),
            Self::Content(fault) => fault.witnesses(),
            Self::NoPlacement(_, closest) => closest.witnesses(),
            Self::NoOrder { stuck, .. } => vec![stuck],
        }
    }
}

impl OrderFault {
    /// Returns the witnesses of the contradiction, the earlier one first.
    #[must_use]
    pub fn witnesses(&self) -> Vec<&Witness> {
        match self {
            Self::RevisionOutOfRange(op, _)
            | Self::MustBeRejected(op, _)
            | Self::NobodyWrote(_, op)
            | Self::WrongShape(op)
            | Self::WrongGrant(op, ..)
            | Self::NoReason(op, _) => vec![op],
            Self::UnjustRejection { earlier, read } | Self::StaleRead { earlier, read } => {
                vec![earlier, read]
            }
            Self::CompactedRead { compaction, read } => vec![compaction, read],
            Self::DuplicateRevision(earlier, later)
            | Self::MarkWentBack(earlier, later)
            | Self::WriteOrder { earlier, later }
            | Self::RevisionWentBack { earlier, later, .. } => vec![earlier, later],
            Self::ReadFromFuture { read, write } => vec![read, write],
        }
    }
}

impl ContentFault {
    /// Returns the witnesses of the contradiction, the incorrect response first.
    #[must_use]
    pub fn witnesses(&self) -> Vec<&Witness> {
        match &self.flaw {
            Flaw::RejectedWriteSeen(_, other) | Flaw::LostWrite(other, _) => vec![&self.op, other],
            Flaw::NeverWritten(_)
            | Flaw::MixedRevisions { .. }
            | Flaw::NewerThanRevision(_)
            | Flaw::WrongAlgebra(..)
            | Flaw::WrongPair(..)
            | Flaw::OutsideRange(_)
            | Flaw::OutOfOrder(_)
            | Flaw::TooManyPairs(..)
            | Flaw::WrongCount(..)
            | Flaw::WrongMore(_)
            | Flaw::WrongPrevKv(..)
            | Flaw::WrongDeleted(..)
            | Flaw::WrongBranch(_)
            | Flaw::WrongHeader(..)
            | Flaw::NothingKept(_)
            | Flaw::DeadLease(_)
            | Flaw::AliveLease(_)
            | Flaw::KeysOfLease(..) => vec![&self.op],
        }
    }
}

impl From<OrderFault> for Box<Fault> {
    fn from(fault: OrderFault) -> Self {
        Self::new(Fault::Order(fault))
    }
}

impl From<ContentFault> for Box<Fault> {
    fn from(fault: ContentFault) -> Self {
        Self::new(Fault::Content(fault))
    }
}
