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
use super::store_state::{StoreState, StoredKv};
use crate::history::{Compare, Comparison, Lease, PutRequest, Target, TxnOperation, TxnRequest};

/// Resolves `ignore_value` and `ignore_lease`. Returns `None` if they are set and the key does not
/// exist.
pub(super) fn resolve_put<'h>(
    key: KeyId,
    stored: Option<StoredKv<'h>>,
    request: &'h PutRequest,
) -> Option<Change<'h>> {
    let value = if request.ignore_value { stored?.value } else { &request.value };
    let lease = if request.ignore_lease { stored?.lease } else { request.lease };
    Some(Change::Put { key, value, lease })
}

/// Returns the branches that a transaction takes, in execution order.
fn choose_branches(
    index: &HistoryIndex<'_>,
    state: &StoreState<'_>,
    txn: &TxnRequest,
) -> Vec<bool> {
    let mut path = Vec::with_capacity(1);
    push_branches(index, state, txn, &mut path);
    path
}

fn push_branches(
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
            push_branches(index, state, nested, path);
        }
    }
}

/// Whether a compare of these keys holds.
pub(super) fn compare_holds(state: &StoreState<'_>, compare: &Compare, keys: Span) -> bool {
    let mut kvs = state.list(keys).peekable();
    match kvs.peek() {
        None => compare_kv(compare, None),
        Some(_) => kvs.all(|(_, kv)| compare_kv(compare, Some(kv))),
    }
}

/// Evaluates a compare on one key. A missing key has zero in every field, but fails any value
/// comparison (TX-5).
fn compare_kv(compare: &Compare, kv: Option<StoredKv<'_>>) -> bool {
    let (left, right) = match (&compare.target, kv) {
        (Target::Value(value), Some(kv)) => {
            return satisfies(compare.result, kv.value.cmp(value));
        }
        (Target::Value(_), None) => return false,
        (Target::Version(operand), kv) => (kv.map_or(0, |kv| kv.version), *operand),
        (Target::CreateRevision(operand), kv) => (kv.map_or(0, |kv| kv.created), operand.0),
        (Target::ModRevision(operand), kv) => (kv.map_or(0, |kv| kv.modified), operand.0),
        (Target::Lease(operand), kv) => (kv.and_then(|kv| kv.lease).map_or(0, Lease::id), *operand),
    };
    satisfies(compare.result, left.cmp(&right))
}

fn satisfies(result: Comparison, order: std::cmp::Ordering) -> bool {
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
        Change::PartialPut(request) => {
            let key = index.keys.id(&request.key)?;
            state.apply(revision, resolve_put(key, state.get(key), request)?);
            request.lease.into_iter().collect()
        }
        Change::Put { lease, .. } => {
            state.apply(revision, change);
            lease.into_iter().collect()
        }
        Change::Delete(_) | Change::RemoveLease(_) => {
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
    let path = choose_branches(index, state, txn);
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
        TxnOperation::Put(request) => {
            let key = index.keys.id(&request.key).expect("every key that may be put has an ID");
            leases.extend(request.lease);
            let change = resolve_put(key, state.get(key), request);
            change.is_some_and(|change| state.apply(revision, change) > 0)
        }
        TxnOperation::DeleteRange(delete) => {
            state.apply(revision, Change::Delete(index.keys.span(delete.keys())));
            true
        }
        TxnOperation::Range(range) => range.revision.is_none_or(|request| request.0 < revision),
        TxnOperation::Txn(nested) => run(index, state, revision, nested, path, leases),
    })
}
