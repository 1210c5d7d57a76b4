//! Replicated lease state: TTLs and attached keys (LE).
//!
//! ```text
//!   lease 7   ttl 60   since 41   keys a, c, d      key a  value ..  lease 7
//!   lease -1  ttl 900  since 52   keys b            key b  value ..  lease -1
//!             remaining 312
//! ```
//!
//! The lease field of each key-value is the source of truth. The key sets here are an index that
//! every write updates, so the two cannot diverge (etcd #10686). The sets are sorted so that every
//! member deletes a lease's keys in the same order (etcd #6558).
//!
//! While an entry is applied in steps, readers see the key sets from before it.
//!
//! The TTL and periodic checkpoints of the remaining TTL are replicated. Deadlines exist only on
//! the leader (LE-3, `member/lease.rs`).
//!
//! A client may reuse the ID of a removed lease. The leader's entries therefore identify a lease by
//! its ID *and* the index of its grant, so that they cannot affect its successor.
//!
//! Invariants:
//! - Every lease that a key refers to exists, and its set contains exactly those keys.
//! - The remaining TTL is between one second and the granted TTL.

mod apply;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use core::ops::Bound;
use core::{iter, mem};

use bytes::Bytes;

use super::mvcc::{KeySpace, Record, Written};
use super::rows::{Damage, Row, RowKey};
use crate::api::KeyRange;
use crate::request::MAX_TTL;
use crate::types::{Index, LeaseId, Seconds};

/// All leases and their attached keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leases {
    table: BTreeMap<LeaseId, Lease>,
    /// The keys that the entry in progress has moved out of `table`. Readers still see them.
    detached: Detached,
    /// The keys that it will attach. The request size limits their number.
    attaching: BTreeMap<Box<[u8]>, LeaseId>,
}

type Keys = BTreeSet<Box<[u8]>>;

/// The keys that one entry has detached from each lease.
pub(crate) type Detached = BTreeMap<LeaseId, Keys>;

#[derive(Clone, Debug)]
struct Lease {
    span: Span,
    keys: Keys,
}

/// The replicated timing state of a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Span {
    /// The index of the entry that granted the lease.
    pub since: Index,
    /// The granted TTL.
    pub ttl: Seconds,
    /// The remaining TTL, if it was checkpointed since the last renewal (LE-14).
    pub remaining: Option<Seconds>,
}

impl Leases {
    pub(crate) fn exists(&self, id: LeaseId) -> bool {
        self.table.contains_key(&id)
    }

    pub(crate) fn span(&self, id: LeaseId) -> Option<Span> {
        self.table.get(&id).map(|lease| lease.span)
    }

    /// Returns all leases in ID order.
    pub(crate) fn spans(&self) -> impl Iterator<Item = (LeaseId, Span)> {
        self.table.iter().map(|(id, lease)| (*id, lease.span))
    }

    /// Returns the attached keys in order. An unknown lease has none.
    pub(crate) fn keys(&self, id: LeaseId) -> impl Iterator<Item = &[u8]> {
        let mut remaining = self.remaining_keys(id).peekable();
        let mut detached =
            self.detached.get(&id).into_iter().flatten().map(|key| &**key).peekable();
        iter::from_fn(move || {
            let next = detached.next_if(|key| remaining.peek().is_none_or(|other| key < other));
            next.or_else(|| remaining.next())
        })
    }

    /// Like [`Self::keys`], but without those that the entry in progress has detached.
    pub(crate) fn remaining_keys(&self, id: LeaseId) -> impl DoubleEndedIterator<Item = &[u8]> {
        self.table.get(&id).into_iter().flat_map(|lease| lease.keys.iter().map(|key| &**key))
    }

    /// Returns the first attached key at or after `from`.
    pub(crate) fn first_key_from(&self, id: LeaseId, from: &[u8]) -> Option<&[u8]> {
        let sets = iter::once(&self.table.get(&id)?.keys).chain(self.detached.get(&id));
        let bounds = (Bound::Included(from), Bound::Unbounded);
        sets.filter_map(|keys| keys.range::<[u8], _>(bounds).next()).min().map(|key| &**key)
    }

    /// Returns the length of [`Self::remaining_keys`].
    pub(crate) fn remaining_count(&self, id: LeaseId) -> usize {
        self.table.get(&id).map_or(0, |lease| lease.keys.len())
    }

    pub(crate) fn grant(&mut self, id: LeaseId, span: Span) {
        let before = self.table.insert(id, Lease { span, keys: BTreeSet::new() });
        assert!(before.is_none(), "lease {id} is granted twice");
    }

    /// Removes a lease whose keys have been deleted.
    pub(crate) fn revoke(&mut self, id: LeaseId) {
        let lease = self.table.remove(&id);
        assert!(lease.is_some_and(|lease| lease.keys.is_empty()), "lease {id} has keys");
    }

    /// Records a checkpoint, or resets it with `None`.
    pub(crate) fn set_remaining(&mut self, id: LeaseId, remaining: Option<Seconds>) {
        let lease = self.table.get_mut(&id).expect("the lease was looked up");
        assert!(
            remaining.is_none_or(|left| is_valid_remaining(lease.span.ttl, left)),
            "invalid remaining TTL for lease {id}"
        );
        lease.span.remaining = remaining;
    }

    /// Updates the key sets after a write. Call it for every change. The new record's lease must
    /// exist.
    pub(crate) fn on_write(&mut self, written: &Written) {
        if self.table.is_empty() {
            return; // No lease exists, so no key is attached.
        }
        let before = written.previous.as_ref().and_then(lease_of);
        let after = lease_of(&written.record);
        if before == after {
            return;
        }
        let key = written.record.key();
        if let Some(id) = before {
            let detached = self.attaching.remove(key).is_some() || self.detach(id, key);
            assert!(detached, "{} was not attached to {id}", written.at);
        }
        if let Some(id) = after {
            self.attaching.insert(key.into(), id);
        }
    }

    fn detach(&mut self, id: LeaseId, key: &[u8]) -> bool {
        let key = self.table.get_mut(&id).and_then(|lease| lease.keys.take(key));
        key.is_some_and(|key| self.detached.entry(id).or_default().insert(key))
    }

    /// Shows readers the changes of the entry in progress. Returns the detached keys, if any, to be
    /// dropped after the store is released.
    pub(crate) fn commit(&mut self) -> Option<Detached> {
        while let Some((key, id)) = self.attaching.pop_first() {
            self.table.get_mut(&id).expect("a put names a lease that exists").keys.insert(key);
        }
        (!self.detached.is_empty()).then(|| mem::take(&mut self.detached))
    }

    /// Attaches a key to a lease. Returns whether the lease exists.
    pub(crate) fn attach(&mut self, id: LeaseId, key: &[u8]) -> bool {
        let lease = self.table.get_mut(&id);
        lease.map(|lease| lease.keys.insert(key.into())).is_some()
    }

    /// Returns the backend rows of all leases, in ID order.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> {
        self.spans().map(|(id, span)| span.row(id))
    }

    pub(super) fn audit(&self, keyspace: &KeySpace) {
        let mut leased = 0;
        for (at, stored) in keyspace.latest_in(KeyRange::From(&[])) {
            let Some(id) = lease_of(stored.latest()) else { continue };
            let is_attached = self.table.get(&id).is_some_and(|it| it.keys.contains(stored.key()));
            assert!(is_attached, "the key of record {at} is not attached to its lease {id}");
            leased += 1;
        }
        let attached: usize = self.table.values().map(|lease| lease.keys.len()).sum();
        assert_eq!(attached, leased, "the number of keys that are attached to leases");
    }
}

fn lease_of(record: &Record) -> Option<LeaseId> {
    let lease = record.view().lease;
    (lease != 0).then_some(LeaseId(lease))
}

fn is_valid_remaining(ttl: Seconds, left: Seconds) -> bool {
    (Seconds(1)..=ttl).contains(&left)
}

impl Span {
    /// Returns the TTL that a new leader starts from (LE-7).
    #[must_use]
    pub fn left(&self) -> Seconds {
        self.remaining.unwrap_or(self.ttl)
    }

    /// Encodes the backend row `since | ttl [| remaining]`, with 8 big-endian bytes per field.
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
        let valid = is_valid_remaining(MAX_TTL, ttl)
            && remaining.is_none_or(|left| is_valid_remaining(ttl, left));
        if valid {
            Ok(Self { since, ttl, remaining })
        } else {
            Err(Damage::row(key, "is not a valid lease"))
        }
    }
}
