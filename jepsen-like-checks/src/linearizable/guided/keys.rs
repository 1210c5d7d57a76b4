//! Maps keys to dense IDs in byte order, so that a key range becomes a range of IDs.
//!
//! Only keys that appear in a put have an ID, because no other key can exist.

use std::ops::Range;

use super::fast_map::FastMap;
use crate::history::{Compare, KeyRange, Operation, Outcome, Request, TxnOperation, TxnRequest};

/// The index of a key among the sorted keys of the history.
pub(super) type KeyId = usize;

/// The key IDs in `from..to`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub(super) struct Span {
    pub(super) from: KeyId,
    pub(super) to: KeyId,
}

impl Span {
    pub(super) const NONE: Self = Self { from: 0, to: 0 };
    pub(super) const ALL: Self = Self { from: 0, to: KeyId::MAX };

    pub(super) fn one(key: KeyId) -> Self {
        Self { from: key, to: key + 1 }
    }

    pub(super) fn is_one(self) -> bool {
        self.to == self.from + 1
    }

    pub(super) fn is_empty(self) -> bool {
        self.to <= self.from
    }

    pub(super) fn keys(self) -> Range<KeyId> {
        self.from..self.to
    }

    /// Returns the smallest span that covers both.
    pub(super) fn hull(self, other: Self) -> Self {
        match (self.is_empty(), other.is_empty()) {
            (true, _) => other,
            (_, true) => self,
            (false, false) => Self { from: self.from.min(other.from), to: self.to.max(other.to) },
        }
    }

    pub(super) fn overlaps(self, other: Self) -> bool {
        !self.is_empty() && !other.is_empty() && self.from < other.to && other.from < self.to
    }
}

/// The mapping between keys and their IDs.
pub(super) struct Keys<'h> {
    sorted: Vec<&'h [u8]>,
    ids: FastMap<&'h [u8], KeyId>,
}

impl<'h> Keys<'h> {
    pub(super) fn new(operations: &'h [Operation]) -> Self {
        let mut ids = FastMap::default();
        for operation in operations {
            if !matches!(operation.outcome, Outcome::Rejected { .. }) {
                put_keys(&operation.request, &mut |key| {
                    ids.insert(key, 0);
                });
            }
        }
        let mut sorted: Vec<&'h [u8]> = ids.keys().copied().collect();
        sorted.sort_unstable();
        for (id, key) in sorted.iter().enumerate() {
            ids.insert(key, id);
        }
        Self { sorted, ids }
    }

    pub(super) fn len(&self) -> usize {
        self.sorted.len()
    }

    pub(super) fn bytes(&self, key: KeyId) -> &'h [u8] {
        self.sorted[key]
    }

    pub(super) fn id(&self, key: &[u8]) -> Option<KeyId> {
        self.ids.get(key).copied()
    }

    pub(super) fn span(&self, range: KeyRange<'_>) -> Span {
        if let KeyRange::One(key) = range {
            return self.id(key).map_or(Span::NONE, Span::one);
        }
        Span {
            from: self.sorted.partition_point(|key| *key < range.first()),
            to: self.sorted.partition_point(|key| !range.ends_before(key)),
        }
    }

    /// Returns a span that covers all keys that a transaction changes, reads or compares.
    pub(super) fn hull(&self, txn: &TxnRequest) -> Span {
        let operations = txn.operations().filter_map(|operation| operation.keys());
        let compares = txn.compares().map(Compare::keys);
        operations.chain(compares).fold(Span::NONE, |hull, keys| hull.hull(self.span(keys)))
    }
}

/// Visits the keys that a request may put.
fn put_keys<'h>(request: &'h Request, visit: &mut impl FnMut(&'h [u8])) {
    match request {
        Request::Put(put) if !put.key.is_empty() => visit(&put.key),
        Request::Txn(txn) => txn.operations().for_each(|operation| match operation {
            TxnOperation::Put(put) => visit(&put.key),
            TxnOperation::Range(_) | TxnOperation::DeleteRange(_) | TxnOperation::Txn(_) => {}
        }),
        Request::Put(_)
        | Request::Range(_)
        | Request::DeleteRange(_)
        | Request::Compact(_)
        | Request::LeaseGrant(_)
        | Request::LeaseRevoke(_)
        | Request::LeaseKeepAlive(_)
        | Request::LeaseTimeToLive(_)
        | Request::LeaseLeases(_) => {}
    }
}
