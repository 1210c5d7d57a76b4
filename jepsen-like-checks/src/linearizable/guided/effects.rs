//! The keys that an indeterminate write may change, and the leases that it may need.
//!
//! Its actual effect is unknown, so these are upper bounds:
//!
//! ```text
//! put a                          a
//! delete b..d                    b, c
//! if .. then put a else put e    a, e       both branches count
//! ```

use super::gaps::Gaps;
use super::index::{Change, HistoryIndex};
use super::keys::{KeyId, Span};
use crate::history::{KeyRange, Lease, PutRequest, Request, TxnOperation};

/// Visits the keys that a write may put (`true`), and those that it may delete.
pub(super) fn each_written(
    index: &HistoryIndex<'_>,
    change: Change<'_>,
    visit: &mut impl FnMut(Span, bool),
) {
    match change {
        Change::Put { key, .. } => visit(Span::one(key), true),
        Change::Delete(span) => visit(span, false),
        Change::PartialPut(put) => visit(index.keys.span(KeyRange::One(&put.key)), true),
        Change::Txn(txn) => txn.operations().for_each(|operation| match operation {
            TxnOperation::Put(put) => visit(index.keys.span(KeyRange::One(&put.key)), true),
            TxnOperation::DeleteRange(delete) => visit(index.keys.span(delete.keys()), false),
            TxnOperation::Range(_) | TxnOperation::Txn(_) => {}
        }),
        Change::RemoveLease(_) => {}
    }
}

/// Returns the spans of keys that a write may change.
pub(super) fn written_keys(index: &HistoryIndex<'_>, change: Change<'_>) -> Vec<Span> {
    let mut spans = Vec::new();
    each_written(index, change, &mut |keys, _| spans.push(keys));
    spans
}

/// Returns the leases that a write may need.
pub(super) fn needed_leases(change: Change<'_>) -> Vec<Lease> {
    match change {
        Change::Put { lease, .. } => lease.into_iter().collect(),
        Change::PartialPut(put) => put.lease.into_iter().collect(),
        Change::Txn(txn) => txn.operations().filter_map(put_lease).collect(),
        Change::Delete(_) | Change::RemoveLease(_) => Vec::new(),
    }
}

fn put_lease(operation: &TxnOperation) -> Option<Lease> {
    match operation {
        TxnOperation::Put(put) => put.lease,
        TxnOperation::Range(_) | TxnOperation::DeleteRange(_) | TxnOperation::Txn(_) => None,
    }
}

/// Returns, in order, the keys that may change without an acknowledgment: through an indeterminate
/// write or a lease removal.
pub(super) fn uncertain_keys(index: &HistoryIndex<'_>, gaps: &Gaps<'_>) -> Vec<KeyId> {
    let mut touched = vec![false; index.keys.len()];
    for class in &gaps.classes {
        each_written(index, class.change, &mut |span, _| {
            span.keys().for_each(|key| touched[key] = true);
        });
    }
    if !index.known_leases.granted.is_empty() {
        for op in &index.lease_users {
            each_leased(index, &index.operations[*op].request, &mut |key| touched[key] = true);
        }
    }
    let marked = touched.iter().enumerate().filter(|(_, touched)| **touched);
    marked.map(|(key, _)| key).collect()
}

/// Visits the keys that a request may attach to a lease.
fn each_leased(index: &HistoryIndex<'_>, request: &Request, visit: &mut impl FnMut(KeyId)) {
    let mut put = |put: &PutRequest| {
        if put.lease.is_some() {
            index.keys.id(&put.key).into_iter().for_each(&mut *visit);
        }
    };
    match request {
        Request::Put(requested) => put(requested),
        Request::Txn(txn) => txn.operations().for_each(|operation| match operation {
            TxnOperation::Put(requested) => put(requested),
            TxnOperation::Range(_) | TxnOperation::DeleteRange(_) | TxnOperation::Txn(_) => {}
        }),
        Request::Range(_)
        | Request::DeleteRange(_)
        | Request::Compact(_)
        | Request::LeaseGrant(_)
        | Request::LeaseRevoke(_)
        | Request::LeaseKeepAlive(_)
        | Request::LeaseTimeToLive(_)
        | Request::LeaseLeases(_) => {}
    }
}
