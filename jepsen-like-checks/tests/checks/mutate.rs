//! Corrupts a history the way a faulty store or recorder might.
//!
//! The result may still be legal. The tests only require both checkers to agree on it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_checks::history::{
    ByteString, History, KeyValue, Micros, Operation, Outcome, Record, Rejection, Request,
    Response, Revision, TxnResult,
};

use crate::generate::Rng;

/// Returns a copy of the history with a random, bounded number of corruptions.
pub(crate) fn corrupted(history: &History, seed: u64, max_corruptions: u64) -> History {
    let mut rng = Rng(seed);
    let mut operations = history.operations().to_vec();
    for _ in 0..=rng.below(max_corruptions) {
        if !operations.is_empty() {
            corrupt(&mut operations, &mut rng);
        }
    }
    let ends = history.lease_ends().iter().filter(|_| !rng.chance(50)).cloned();
    let records = operations.into_iter().map(Record::Operation).chain(ends.map(Record::LeaseEnd));
    History::of(records).expect("corrupted, yet well formed")
}

/// Returns a copy of the history in which one late read misses an acknowledged put.
pub(crate) fn with_lost_write(history: &History) -> History {
    let mut operations = history.operations().to_vec();
    let puts: BTreeSet<Revision> = operations.iter().filter_map(acknowledged_put).collect();
    let mut last_read: BTreeMap<ByteString, KeyValue> = BTreeMap::new();
    let mut stale: Vec<(usize, KeyValue)> = Vec::new();
    for (at, operation) in operations.iter().enumerate() {
        let Some(kv) = current_kv(operation) else { continue };
        let older = last_read.insert(kv.key.clone(), kv.clone());
        let older = older.filter(|older| older.mod_revision < kv.mod_revision);
        stale.extend(older.filter(|_| puts.contains(&kv.mod_revision)).map(|older| (at, older)));
    }
    let (at, older) = stale.swap_remove(stale.len() * 2 / 3);
    kvs_mut(&mut operations[at]).into_iter().for_each(|kv| *kv = older.clone());
    History::new(operations).expect("corrupted, yet well formed")
}

fn acknowledged_put(operation: &Operation) -> Option<Revision> {
    match operation.response()? {
        Response::Put(put) => Some(put.revision),
        _ => None,
    }
}

/// Returns the result of a linearizable read of a single key.
fn current_kv(operation: &Operation) -> Option<&KeyValue> {
    let (Request::Range(request), Response::Range(result)) =
        (&operation.request, operation.response()?)
    else {
        return None;
    };
    let plain = !request.serializable && !request.keys_only && request.revision.is_none();
    result.kvs.first().filter(|_| plain && request.range_end.is_empty())
}

fn corrupt(operations: &mut Vec<Operation>, rng: &mut Rng) {
    let (at, other) =
        (rng.below(operations.len() as u64) as usize, rng.below(operations.len() as u64) as usize);
    match rng.below(12) {
        0 => {
            operations.remove(at);
        }
        1 => make_rejected(&mut operations[at]),
        2 => make_indeterminate(&mut operations[at]),
        3 => shift(&mut operations[at], rng),
        4 => swap_revisions(operations, at, other),
        5 => swap_responses(operations, at, other),
        6 => make_linearizable(&mut operations[at]),
        7 => *revision(&mut operations[at]).unwrap_or(&mut Revision(0)) = Revision(rng.signed(30)),
        8 => change_list(&mut operations[at], rng),
        9 => change_number(&mut operations[at], rng),
        _ => change_kv(operations, at, other, rng),
    }
}

fn make_rejected(operation: &mut Operation) {
    let returned = operation.returned().unwrap_or(Micros(operation.invoked.0 + 50));
    let rejection = Rejection { code: "Any".to_owned(), message: "no".to_owned() };
    operation.outcome = Outcome::Rejected { returned, rejection };
}

fn make_indeterminate(operation: &mut Operation) {
    operation.outcome = Outcome::Unknown { why: "cut".to_owned() };
}

/// Moves an operation in time.
fn shift(operation: &mut Operation, rng: &mut Rng) {
    let delta = rng.below(300);
    operation.invoked = Micros((operation.invoked.0 + delta).saturating_sub(150));
    if let Outcome::Ok { returned, .. } | Outcome::Rejected { returned, .. } =
        &mut operation.outcome
    {
        *returned = Micros((returned.0 + delta).saturating_sub(150)).max(operation.invoked);
    }
}

fn make_linearizable(operation: &mut Operation) {
    if let Request::Range(range) = &mut operation.request {
        range.serializable = false;
    }
}

fn response(operation: &mut Operation) -> Option<&mut Response> {
    match &mut operation.outcome {
        Outcome::Ok { response, .. } => Some(response),
        Outcome::Rejected { .. } | Outcome::Unknown { .. } => None,
    }
}

fn revision(operation: &mut Operation) -> Option<&mut Revision> {
    Some(match response(operation)? {
        Response::Put(put) => &mut put.revision,
        Response::Range(range) => &mut range.revision,
        Response::DeleteRange(delete) => &mut delete.revision,
        Response::Txn(txn) => &mut txn.revision,
        Response::Compact(compact) => &mut compact.revision,
        Response::LeaseGrant(grant) => &mut grant.revision,
        Response::LeaseRevoke(revoke) => &mut revoke.revision,
        _ => return None,
    })
}

fn swap_revisions(operations: &mut [Operation], at: usize, other: usize) {
    let Some(one) = revision(&mut operations[at]).copied() else { return };
    let Some(theirs) = revision(&mut operations[other]) else { return };
    let two = std::mem::replace(theirs, one);
    revision(&mut operations[at]).into_iter().for_each(|ours| *ours = two);
}

fn swap_responses(operations: &mut [Operation], at: usize, other: usize) {
    let Some(one) = response(&mut operations[at]).cloned() else { return };
    let Some(theirs) = response(&mut operations[other]) else { return };
    if theirs.kind() == one.kind() {
        let two = std::mem::replace(theirs, one);
        response(&mut operations[at]).into_iter().for_each(|ours| *ours = two.clone());
    }
}

fn kvs_mut(operation: &mut Operation) -> Vec<&mut KeyValue> {
    match response(operation) {
        Some(Response::Put(put)) => put.prev_kv.iter_mut().collect(),
        Some(Response::Range(range)) => range.kvs.iter_mut().collect(),
        Some(Response::DeleteRange(delete)) => delete.prev_kvs.iter_mut().collect(),
        Some(Response::Txn(txn)) => txn_kvs_mut(&mut txn.responses),
        _ => Vec::new(),
    }
}

fn txn_kvs_mut(responses: &mut [TxnResult]) -> Vec<&mut KeyValue> {
    let mut all = Vec::new();
    for response in responses {
        match response {
            TxnResult::Put(put) => all.extend(put.prev_kv.iter_mut()),
            TxnResult::Range(range) => all.extend(range.kvs.iter_mut()),
            TxnResult::DeleteRange(delete) => all.extend(delete.prev_kvs.iter_mut()),
            TxnResult::Txn(nested) => all.extend(txn_kvs_mut(&mut nested.responses)),
        }
    }
    all
}

fn change_list(operation: &mut Operation, rng: &mut Rng) {
    match response(operation) {
        Some(Response::Put(put)) => put.prev_kv = None,
        Some(Response::Range(range)) if rng.chance(500) => {
            range.kvs.pop();
        }
        Some(Response::Range(range)) => {
            let copies = range.kvs.clone();
            range.kvs.extend(copies);
            range.kvs.reverse();
        }
        Some(Response::DeleteRange(delete)) => {
            delete.prev_kvs.pop();
        }
        Some(Response::Txn(txn)) if rng.chance(500) => {
            txn.responses.pop();
        }
        Some(Response::Txn(txn)) => txn.succeeded = !txn.succeeded,
        _ => {}
    }
}

fn change_number(operation: &mut Operation, rng: &mut Rng) {
    let delta = if rng.chance(500) { 1 } else { -1 };
    match response(operation) {
        Some(Response::Range(range)) if rng.chance(500) => range.more = !range.more,
        Some(Response::Range(range)) => range.count += delta,
        Some(Response::DeleteRange(delete)) => delete.deleted += delta,
        Some(Response::Put(put)) => put.revision.0 += delta,
        Some(Response::Txn(txn)) => match txn.responses.first_mut() {
            Some(TxnResult::Put(put)) => put.revision.0 += delta,
            Some(TxnResult::Range(range)) => range.count += delta,
            Some(TxnResult::DeleteRange(delete)) => delete.deleted += delta,
            Some(TxnResult::Txn(nested)) => nested.succeeded = !nested.succeeded,
            None => txn.succeeded = !txn.succeeded,
        },
        Some(Response::LeaseGrant(grant)) => grant.ttl += delta,
        _ => {}
    }
}

fn change_kv(operations: &mut [Operation], at: usize, other: usize, rng: &mut Rng) {
    let theirs = kvs_mut(&mut operations[other]).first().map(|kv| (*kv).clone());
    let choice = rng.below(7);
    let delta = if rng.chance(500) { 1 } else { -1 };
    let mut kvs = kvs_mut(&mut operations[at]);
    let index = rng.below(kvs.len() as u64) as usize;
    let Some(kv) = kvs.get_mut(index) else { return };
    match (choice, theirs) {
        (0, _) => kv.version += delta,
        (1, _) => kv.create_revision.0 += delta,
        (2, _) => kv.mod_revision.0 += delta,
        (3, _) => kv.lease = None,
        (4, Some(theirs)) => kv.value = theirs.value,
        (_, Some(theirs)) => **kv = theirs,
        (_, None) => kv.version = 0,
    }
}
