//! Leases: their keys, and how long they were granted for (LE).
//!
//! ```text
//!   lease 7   ttl 60   since 41   keys a, c, d      pair a  value ..  lease 7
//!   lease -1  ttl 900  since 52   keys b            pair b  value ..  lease -1
//!             remaining 312
//! ```
//! The stored pairs decide which keys are attached: each names its lease. The sets of keys here are
//! an index of that. They are updated with every change of a pair, so the two cannot disagree (etcd
//! #10686). A set is sorted, because the keys of a lease end in key order on every member (etcd
//! #6558).
//!
//! The TTL of a lease is replicated, and from time to time the remaining time; never a deadline,
//! which only the leader's clock knows (LE-3).
//!
//! A client may grant an id again after its lease ended. So the leader's entries name a lease by
//! its id *and* by the index of the entry that granted it: they must not affect a later lease with
//! the same id.
//!
//! Invariants:
//! - T1. Every lease that a pair names exists, and its set holds exactly the keys whose pairs name
//!   it.
//! - T2. The remaining time is at least one second and at most the TTL.
//!
//! Not here: when a lease expires (`member/lease.rs`).

mod apply;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::Bound;

use bytes::Bytes;

use super::mvcc::{Record, Written};
use super::rows::{Damage, Row, RowKey};
use crate::request::MAX_TTL;
use crate::types::{Index, LeaseId, Seconds};

/// All leases, and the keys of each.
#[derive(Clone, Debug, Default)]
pub struct Leases {
    table: BTreeMap<LeaseId, Lease>,
}

#[derive(Clone, Debug)]
struct Lease {
    span: Span,
    keys: BTreeSet<Box<[u8]>>,
}

/// The replicated times of a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Span {
    /// The index of the entry that granted it.
    pub since: Index,
    /// The granted time.
    pub ttl: Seconds,
    /// The remaining time from which the next leader counts, if there was a checkpoint since the
    /// last renewal (LE-14).
    pub remaining: Option<Seconds>,
}

impl Leases {
    /// Whether a lease exists.
    pub fn exists(&self, id: LeaseId) -> bool {
        self.table.contains_key(&id)
    }

    /// The replicated times of a lease.
    pub fn span(&self, id: LeaseId) -> Option<Span> {
        self.table.get(&id).map(|lease| lease.span)
    }

    /// All leases by id.
    pub fn spans(&self) -> impl Iterator<Item = (LeaseId, Span)> {
        self.table.iter().map(|(id, lease)| (*id, lease.span))
    }

    /// The keys of a lease in order; none if there is no such lease.
    pub fn keys(&self, id: LeaseId) -> impl Iterator<Item = &[u8]> {
        self.table.get(&id).into_iter().flat_map(|lease| lease.keys.iter().map(|key| &**key))
    }

    /// The first key of a lease that is not before `from`.
    pub fn first_key_from(&self, id: LeaseId, from: &[u8]) -> Option<&[u8]> {
        let keys = &self.table.get(&id)?.keys;
        keys.range::<[u8], _>((Bound::Included(from), Bound::Unbounded)).next().map(|key| &**key)
    }

    /// Adds a lease.
    pub fn grant(&mut self, id: LeaseId, span: Span) {
        let before = self.table.insert(id, Lease { span, keys: BTreeSet::new() });
        assert!(before.is_none(), "lease {id} is granted twice");
    }

    /// Removes a lease. Returns its keys in order, which are detached already and must be deleted
    /// with it.
    pub fn revoke(&mut self, id: LeaseId) -> Vec<Box<[u8]>> {
        self.table.remove(&id).into_iter().flat_map(|lease| lease.keys).collect()
    }

    /// Sets the remaining time from which the next leader counts; none after a renewal.
    pub fn set_remaining(&mut self, id: LeaseId, remaining: Option<Seconds>) {
        let lease = self.table.get_mut(&id).expect("the lease was looked up");
        assert!(remaining.is_none_or(|left| is_left_of(lease.span.ttl, left)), "T2: lease {id}");
        lease.span.remaining = remaining;
    }

    /// Updates the sets of keys after a change of a pair (T1). Must be called for every change. The
    /// lease that the new pair names must exist.
    pub fn follow(&mut self, written: &Written) {
        if self.table.is_empty() {
            return; // No lease exists, so no pair names one (T1).
        }
        let before = written.previous.as_ref().and_then(lease_of);
        let after = lease_of(&written.record);
        if before == after {
            return;
        }
        let key = written.record.key();
        if let Some(id) = before {
            let lease = self.table.get_mut(&id);
            let detached = lease.is_some_and(|lease| lease.keys.remove(key));
            assert!(detached, "T1: {written:?} was not attached to {id}");
        }
        if let Some(id) = after {
            let attached = self.attach(id, key);
            assert!(attached, "T1: {written:?} names lease {id}, which does not exist");
        }
    }

    /// Attaches a key to a lease (T1). Returns whether the lease exists.
    pub fn attach(&mut self, id: LeaseId, key: &[u8]) -> bool {
        let lease = self.table.get_mut(&id);
        lease.map(|lease| lease.keys.insert(key.into())).is_some()
    }

    /// The rows of all leases, in the order of the ids.
    pub fn rows(&self) -> impl Iterator<Item = Row> {
        self.spans().map(|(id, span)| span.row(id))
    }
}

/// The lease that a pair is attached to.
fn lease_of(record: &Record) -> Option<LeaseId> {
    let lease = record.view().lease;
    (lease != 0).then_some(LeaseId(lease))
}

/// Whether `left` is a possible remaining time (T2).
fn is_left_of(ttl: Seconds, left: Seconds) -> bool {
    (Seconds(1)..=ttl).contains(&left)
}

impl Span {
    /// The time from which a new leader counts (LE-7).
    #[must_use]
    pub fn left(&self) -> Seconds {
        self.remaining.unwrap_or(self.ttl)
    }

    /// Encodes it as a row: `since | ttl`, and `| remaining` if there is one; 8 bytes each.
    pub fn row(&self, id: LeaseId) -> Row {
        let mut value = [self.since.0.to_be_bytes(), self.ttl.0.to_be_bytes()].concat();
        value.extend(self.remaining.iter().flat_map(|left| left.0.to_be_bytes()));
        Row { key: RowKey::Lease(id).encode(), value: Some(Bytes::from(value)) }
    }

    /// Decodes the value of a row.
    pub fn parse(key: &[u8], value: &[u8]) -> Result<Self, Damage> {
        let (words, rest) = value.as_chunks::<8>();
        let (since, ttl, remaining) = match (words, rest) {
            ([since, ttl], []) => (since, ttl, None),
            ([since, ttl, left], []) => (since, ttl, Some(Seconds(i64::from_be_bytes(*left)))),
            _ => return Err(Damage::row(key, "is not a lease of 16 or 24 bytes")),
        };
        let since = Index(u64::from_be_bytes(*since));
        let ttl = Seconds(i64::from_be_bytes(*ttl));
        let possible =
            is_left_of(MAX_TTL, ttl) && remaining.is_none_or(|left| is_left_of(ttl, left));
        if possible {
            Ok(Self { since, ttl, remaining })
        } else {
            Err(Damage::row(key, "is not a lease that could have been granted"))
        }
    }
}
