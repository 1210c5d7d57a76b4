//! Newtypes for IDs and quantities, so that a term cannot be mistaken for an index.
//!
//! They display as in traces and log output: IDs in lowercase hex, as in etcd, and a log position
//! as `index@term`.

use core::fmt;

pub use quorate_raft::{HardState, Index, LogId, NodeId, Term, Ticks};

/// A cluster ID, fixed at bootstrap.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct ClusterId(pub u64);

/// The unique ID of a client request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct RequestId {
    /// The member that received the request.
    pub member: NodeId,
    /// The boot ID, which is unique for each start of that member's process.
    pub boot: u64,
    /// The request number within that process, starting at 1.
    pub n: u64,
}

/// A lease ID. Clients may choose any nonzero value, including negative ones (LE-1).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct LeaseId(pub i64);

/// A duration in whole seconds, such as a lease's TTL.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Hash)]
pub struct Seconds(pub i64);

/// A lease's granted and remaining TTL.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseLife {
    /// The granted TTL.
    pub granted: Seconds,
    /// The remaining TTL, rounded down. It is 0 while an expiry has yet to be applied.
    pub left: Seconds,
}

/// Counts a member's lease operations as leader, since it started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LeaseCounts {
    /// The number of renewals.
    pub renewed: u64,
    /// The number of expired leases.
    pub expired: u64,
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}s", self.0)
    }
}

impl fmt::Display for LeaseLife {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.left, self.granted)
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:x}.{}", self.member, self.boot, self.n)
    }
}

/// Returns the time that `ticks` take.
pub(crate) fn duration(ticks: Ticks) -> core::time::Duration {
    core::time::Duration::from_millis(ticks.0 * (1000 / Ticks::from_millis(1000).0))
}
