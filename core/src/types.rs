//! A newtype per quantity, so that a term can never be taken for an index.
//!
//! All of them print the way traces and logs show them: ids in lower-case hex
//! without leading zeros (as etcd does), a log position as `index@term`.

use core::fmt;

pub use quorate_raft::{HardState, Index, LogId, NodeId, Term, Ticks};

/// One cluster, fixed when it is founded.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct ClusterId(pub u64);

/// The id of a client request, never used twice: the member that received it, the run of that
/// member's process, and a count.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct RequestId {
    /// The member that the client talked to.
    pub member: NodeId,
    /// The run of that member's process: a number that is unique for each start.
    pub boot: u64,
    /// Counts the requests of that run from 1.
    pub n: u64,
}

/// One lease. Clients may choose any number but 0, negative ones too (semantics LE-1).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct LeaseId(pub i64);

/// A span of time as the API counts it: a lease's TTL.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Hash)]
pub struct Seconds(pub i64);

/// The granted TTL of a lease, and what is left of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseLife {
    /// Its TTL.
    pub granted: Seconds,
    /// What is left, rounded down; 0 if it is over and its end is not applied yet.
    pub left: Seconds,
}

/// Leases that a member renewed and ended as their leader, since it started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LeaseCounts {
    /// Renewals.
    pub renewed: u64,
    /// Leases whose time was over, and which ended.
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
