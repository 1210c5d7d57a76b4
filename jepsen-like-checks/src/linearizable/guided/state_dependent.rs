//! Executes writes whose effect depends on the state: transactions, and puts with `ignore_value` or
//! `ignore_lease`.
//!
//! Without a response their effect is unknown, so they run against the replayed state as they would
//! in a store:
//!
//! 1. All compares, including nested ones, are evaluated on the initial state (TX-2).
//! 2. The operations of the chosen branches are applied in order (TX-3).

use super::index::{Change, HistoryIndex};
use super::keys::{KeyId, Span};
use super::store_state::{Pair, StoreState};
use crate::history::{Compare, Comparison, Lease, PutRequest, Target, TxnOperation, TxnRequest};

/// Resolves `ignore_value` and `ignore_lease`. Returns `None` if they are set and the key does not
/// exist.
pub(super) fn resolve_put<'h>(
    key: KeyId,
    held: Option<Pair<'h>>,
    asked: &'h PutRequest,
) -> Option<Change<'h>> {
    let value = if asked.ignore_value { held?.value } else { &asked.value };
    let lease = if asked.ignore_lease { held?.lease } else { asked.lease };
    Some(Change::Put { key, value, lease })
}

/// Returns the branches that a transaction takes, in execution order.
fn path(index: &HistoryIndex<'_>, state: &StoreState<'_>, txn: &TxnRequest) -> Vec<bool> {
    let mut path = Vec::with_capacity(1);
    extend(index, state, txn, &mut path);
    path
}

fn extend(
    index: &HistoryIndex<'_>,
    state: &StoreState<'_>,
    txn: &TxnRequest,
    path: &mut Vec<bool>,
) {
    let span = |compare: &Compare| index.keys.span(compare.keys());
    let succeeded = txn.compare.iter().all(|compare| compare_holds(state, compare, span(compare)));
    path.push(succeeded);
    for operation in txn.branch(succeeded) {
        if let TxnOperation::Txn(nested) = operation {
            extend(index, state, nested, path);
        }
    }
}

/// Whether a compare of these keys holds.
pub(super) fn compare_holds(state: &StoreState<'_>, compare: &Compare, keys: Span) -> bool {
    let mut pairs = state.list(keys).peekable();
    match pairs.peek() {
        None => compare_pair(compare, None),
        Some(_) => pairs.all(|(_, pair)| compare_pair(compare, Some(pair))),
    }
}

/// Evaluates a compare on one key. A missing key has zero in every field, but fails any value
/// comparison (TX-5).
fn compare_pair(compare: &Compare, pair: Option<Pair<'_>>) -> bool {
    let (left, right) = match (&compare.target, pair) {
        (Target::Value(value), Some(pair)) => {
            return is_related(compare.result, pair.value.cmp(value));
        }
        (Target::Value(_), None) => return false,
        (Target::Version(given), pair) => (pair.map_or(0, |pair| pair.version), *given),
        (Target::CreateRevision(given), pair) => (pair.map_or(0, |pair| pair.created), given.0),
        (Target::ModRevision(given), pair) => (pair.map_or(0, |pair| pair.modified), given.0),
        (Target::Lease(given), pair) => {
            (pair.and_then(|pair| pair.lease).map_or(0, Lease::id), *given)
        }
    };
    is_related(compare.result, left.cmp(&right))
}

fn is_related(result: Comparison, order: std::cmp::Ordering) -> bool {
    match result {
        Comparison::Equal => order.is_eq(),
        Comparison::NotEqual => order.is_ne(),
        Comparison::Greater => order.is_gt(),
        Comparison::Less => order.is_lt(),
    }
}

/// Applies an indeterminate write. Returns the leases that it needs, or `None` if it creates no
/// revision.
pub(super) fn apply<'h>(
    index: &HistoryIndex<'h>,
    state: &mut StoreState<'h>,
    revision: i64,
    change: Change<'h>,
) -> Option<Vec<Lease>> {
    let leases = match change {
        Change::Txn(txn) => apply_txn(index, state, revision, txn)?,
        Change::KeepingPut(asked) => {
            let key = index.keys.number(&asked.key)?;
            state.apply(revision, resolve_put(key, state.get(key), asked)?);
            asked.lease.into_iter().collect()
        }
        Change::Put { lease, .. } => {
            state.apply(revision, change);
            lease.into_iter().collect()
        }
        Change::Delete(_) | Change::End(_) => {
            state.apply(revision, change);
            Vec::new()
        }
    };
    state.has_changed(revision).then_some(leases)
}

/// Applies an indeterminate transaction. Returns the leases that it needs, or `None` if a store
/// would reject it.
pub(super) fn apply_txn<'h>(
    index: &HistoryIndex<'h>,
    state: &mut StoreState<'h>,
    revision: i64,
    txn: &'h TxnRequest,
) -> Option<Vec<Lease>> {
    let path = path(index, state, txn);
    let mut leases = Vec::new();
    let mut path = &path[..];
    run(index, state, revision, txn, &mut path, &mut leases).then_some(leases)
}

fn run<'h>(
    index: &HistoryIndex<'h>,
    state: &mut StoreState<'h>,
    revision: i64,
    txn: &'h TxnRequest,
    path: &mut &[bool],
    leases: &mut Vec<Lease>,
) -> bool {
    let (taken, rest) = path.split_first().expect("the path has each branch");
    *path = rest;
    txn.branch(*taken).iter().all(|operation| match operation {
        TxnOperation::Put(asked) => {
            let key = index.keys.number(&asked.key).expect("every key that may be put has an ID");
            leases.extend(asked.lease);
            let change = resolve_put(key, state.get(key), asked);
            change.is_some_and(|change| state.apply(revision, change) > 0)
        }
        TxnOperation::DeleteRange(delete) => {
            state.apply(revision, Change::Delete(index.keys.span(delete.keys())));
            true
        }
        TxnOperation::Range(range) => range.revision.is_none_or(|asked| asked.0 < revision),
        TxnOperation::Txn(nested) => run(index, state, revision, nested, path, leases),
    })
}
