//! Optional server-side facts that a history may contain besides operations and watches.
//!
//! ```text
//! LeaseEnd   a lease expired, and its keys were deleted in this revision
//! Revealed   the changes of a revision, taken from the server's log
//! Healthy    an interval in which the cluster was healthy, so deadlines apply
//! ```
//!
//! A lease expiration is a write that no client sent. Without a record, the checkers assume that it
//! may happen at any time, like an indeterminate write. A driver that can inspect the store, such
//! as the simulator, may add these facts to shrink the search and allow more cross-checks.

use serde::{Deserialize, Serialize};

use super::message::Lease;
use super::watch::{Watch, WatchEvent};
use super::{HeldLock, Micros, Operation, Revision};

/// One line of a history.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Record {
    /// A client request and its outcome.
    Operation(Operation),
    /// A watch and its messages.
    Watch(Watch),
    /// A lease expiration.
    LeaseEnd(LeaseEnd),
    /// An interval in which the cluster was healthy.
    Healthy(Healthy),
    /// What a revision changed.
    Revealed(Revealed),
    /// A lock that a client acquired.
    Lock(HeldLock),
}

/// A lease expiration, as opposed to a revocation by a client.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaseEnd {
    /// The lease that expired.
    pub lease: Lease,
    /// The earliest time at which any member had applied the expiration.
    pub at: Micros,
    /// The revision that removed its keys; none if no key was attached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<Revision>,
}

/// An interval in which a quorum was running, was connected, and had a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Healthy {
    /// The start of the interval.
    pub from: Micros,
    /// The end of the interval. The cluster may have stayed healthy for longer.
    pub until: Micros,
}

/// The changes of a revision, according to the server's log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Revealed {
    /// The revision.
    pub revision: Revision,
    /// The changes in sub-revision order, without `prev_kv`.
    pub events: Vec<WatchEvent>,
}
