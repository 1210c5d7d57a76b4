//! The record of client requests and responses that every checker takes as input.
//!
//! Each operation has an invocation time and, if a response arrived, a return time, on a clock
//! shared by all clients. These times alone define the real-time order:
//!
//! ```text
//! client 1   [--- put a=1 ---]                        returns before the get starts
//! client 2          [--- put a=2 ---]                 concurrent: either put may come first
//! client 1                              [- get a -]   ordered after both
//! client 3     [--- put a=3 ............              no response: indeterminate
//! ```
//!
//! An operation has one of three outcomes:
//!
//! - `Ok`: the response is recorded, and checked against the specification.
//! - `Rejected`: the store rejected the request, and guarantees that it had no effect.
//! - `Unknown`: after a timeout or connection failure, the request may take effect once, at any
//!   time after its invocation, or never. Recording this as a failure causes false positives.
//!
//! A history also contains *watches*, and optional server-side facts such as lease expirations.
//!
//! Invariants (`history/watch.rs` has those for watches):
//! - Operation numbers are unique.
//! - An operation does not return before it was invoked.
//! - A response has the same kind as its request.
//! - A revision has at most one `Revealed` record, whose events all belong to that revision.
//!
//! Responses are stored verbatim, even with invalid values such as negative counts. Rejecting those
//! is the checkers' job.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use quorate_timeline::Lane;
use serde::{Deserialize, Serialize};

mod bytes;
mod check;
mod display;
mod exchange;
mod json;
mod lease;
mod lock;
mod message;
mod range;
mod record;
mod subjects;
mod txn;
mod watch;

pub use bytes::ByteString;
pub use check::Malformed;
pub use exchange::Exchange;
pub use json::{Kind, Problem, ReadError, Writer};
#[cfg(not(target_family = "wasm"))]
pub use json::{LINE_LIMIT, Reader};
pub use lease::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
pub use lock::HeldLock;
pub use message::{
    CompactRequest, CompactResponse, DeleteRangeRequest, DeleteRangeResponse, KeyValue, Lease,
    PutRequest, PutResponse, RangeRequest, RangeResponse, Rejection, Request, Response, Revision,
};
pub use range::KeyRange;
pub use record::{Healthy, LeaseEnd, Record, Revealed};
pub use txn::{
    Compare, Comparison, NestedResponse, Target, TxnOperation, TxnRequest, TxnResponse, TxnResult,
    changed,
};
pub use watch::{
    EventKind, StreamId, Watch, WatchEnd, WatchEvent, WatchMessage, WatchNumber, WatchRequest,
};

/// Identifies an operation. Numbers must be unique, but need not be consecutive or ordered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OpNumber(pub u64);

/// Identifies a session, which has one request in flight at a time. Concurrent requests need
/// separate IDs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClientId(pub u64);

/// A timestamp in microseconds, on the clock shared by all clients.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Micros(pub u64);

/// One client operation, from its invocation to its outcome.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Operation {
    /// Identifies the operation in reports.
    pub number: OpNumber,
    /// The client that sent the request.
    pub client: ClientId,
    /// The member that the request was sent to, if known.
    pub endpoint: Option<Arc<str>>,
    /// When the request left the client.
    pub invoked: Micros,
    /// The request.
    pub request: Request,
    /// The result, as the client saw it.
    pub outcome: Outcome,
}

/// The result of an operation, as the client saw it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The request succeeded.
    Ok {
        /// When the response reached the client.
        returned: Micros,
        /// The response.
        response: Response,
    },
    /// The store rejected the request, which had no effect and never will.
    Rejected {
        /// When the error reached the client.
        returned: Micros,
        /// The error.
        rejection: Rejection,
    },
    /// Indeterminate: there was no response, or an error that guarantees nothing. The request may
    /// take effect once, at any later time, or never.
    Unknown {
        /// The error that the client saw, such as a timeout or a broken connection.
        why: String,
    },
}

impl Operation {
    /// Returns the time of the response or rejection, or `None` if the outcome is unknown.
    #[must_use]
    pub fn returned(&self) -> Option<Micros> {
        match &self.outcome {
            Outcome::Ok { returned, .. } | Outcome::Rejected { returned, .. } => Some(*returned),
            Outcome::Unknown { .. } => None,
        }
    }

    /// Returns the response, if the request succeeded.
    #[must_use]
    pub fn response(&self) -> Option<&Response> {
        match &self.outcome {
            Outcome::Ok { response, .. } => Some(response),
            Outcome::Rejected { .. } | Outcome::Unknown { .. } => None,
        }
    }
}

/// A validated set of records. Each kind is in the order in which it was recorded.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History {
    operations: Vec<Operation>,
    watches: Vec<Watch>,
    lease_ends: Vec<LeaseEnd>,
    healthy: Vec<Healthy>,
    revealed: Vec<Revealed>,
    locks: Vec<HeldLock>,
    /// The names of clients in explanations, if they differ from `client 7`.
    pub(crate) lanes: BTreeMap<ClientId, Lane>,
}

impl History {
    /// Builds a history from operations.
    ///
    /// # Errors
    /// Returns the index of the first operation that is malformed or has a duplicate number.
    pub fn new(operations: Vec<Operation>) -> Result<Self, (usize, Malformed)> {
        Self::of(operations.into_iter().map(Record::Operation))
    }

    /// Builds a history from records of any kind.
    ///
    /// # Errors
    /// Returns the index of the first record that is malformed or has a duplicate number.
    pub fn of(records: impl IntoIterator<Item = Record>) -> Result<Self, (usize, Malformed)> {
        let mut history = Self::default();
        let mut used = SeenIds::default();
        for (index, record) in records.into_iter().enumerate() {
            let checked = used.check(&record).and_then(|()| check::record(&record));
            checked.map_err(|malformed| (index, malformed))?;
            match record {
                Record::Operation(operation) => history.operations.push(operation),
                Record::Watch(watch) => history.watches.push(watch),
                Record::LeaseEnd(end) => history.lease_ends.push(end),
                Record::Healthy(span) => history.healthy.push(span),
                Record::Revealed(revealed) => history.revealed.push(revealed),
                Record::Lock(lock) => history.locks.push(lock),
            }
        }
        Ok(history)
    }

    /// Returns the operations, in the order in which they were recorded.
    #[must_use]
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// Returns the watches, in the order in which they were recorded.
    #[must_use]
    pub fn watches(&self) -> &[Watch] {
        &self.watches
    }

    /// Returns the lease expirations known from the server's log.
    #[must_use]
    pub fn lease_ends(&self) -> &[LeaseEnd] {
        &self.lease_ends
    }

    /// Returns the intervals in which the cluster was healthy.
    #[must_use]
    pub fn healthy(&self) -> &[Healthy] {
        &self.healthy
    }

    /// Returns the changes of each revision known from the server's log.
    #[must_use]
    pub fn revealed(&self) -> &[Revealed] {
        &self.revealed
    }

    /// Returns the locks that clients acquired.
    #[must_use]
    pub fn locks(&self) -> &[HeldLock] {
        &self.locks
    }

    /// Names the clients for explanations. Several sessions of one client may share a name.
    pub fn name_clients(&mut self, lane_of: impl Fn(ClientId) -> Lane) {
        let callers = self.operations.iter().map(|operation| operation.client);
        let clients = callers.chain(self.locks.iter().map(|lock| lock.client));
        self.lanes = clients.map(|client| (client, lane_of(client))).collect();
    }

    pub(crate) fn lane(&self, client: ClientId) -> Lane {
        self.lanes.get(&client).copied().unwrap_or(Lane::Named("client", Some(client.0)))
    }

    /// Consumes the history and returns its operations.
    #[must_use]
    pub fn into_operations(self) -> Vec<Operation> {
        self.operations
    }

    /// Consumes the history and returns its records.
    #[must_use]
    pub fn into_records(self) -> Vec<Record> {
        let mut records: Vec<Record> = self.operations.into_iter().map(Record::Operation).collect();
        records.extend(self.watches.into_iter().map(Record::Watch));
        records.extend(self.lease_ends.into_iter().map(Record::LeaseEnd));
        records.extend(self.healthy.into_iter().map(Record::Healthy));
        records.extend(self.revealed.into_iter().map(Record::Revealed));
        records.extend(self.locks.into_iter().map(Record::Lock));
        records
    }
}

/// Detects duplicate operation numbers, watch numbers and revealed revisions.
#[derive(Default)]
struct SeenIds {
    operations: HashSet<OpNumber>,
    watches: HashSet<WatchNumber>,
    revealed: HashSet<Revision>,
}

impl SeenIds {
    fn check(&mut self, record: &Record) -> Result<(), Malformed> {
        match record {
            Record::Operation(Operation { number, .. }) if !self.operations.insert(*number) => {
                Err(Malformed::NumberUsedTwice(*number))
            }
            Record::Watch(Watch { number, .. }) if !self.watches.insert(*number) => {
                Err(Malformed::WatchUsedTwice(*number))
            }
            Record::Revealed(Revealed { revision, .. }) if !self.revealed.insert(*revision) => {
                Err(Malformed::RevealedTwice(*revision))
            }
            Record::Operation(_)
            | Record::Watch(_)
            | Record::Revealed(_)
            | Record::LeaseEnd(_)
            | Record::Healthy(_)
            | Record::Lock(_) => Ok(()),
        }
    }
}
