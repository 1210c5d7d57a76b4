//! The sequential specification of transactions.
//!
//! 1. Compares, including nested ones, are evaluated on the initial state (TX-2).
//! 2. All operations of the chosen branches are validated before any of them writes (TX-11).
//! 3. The operations run in order, each seeing the effects of the earlier ones (TX-3, TX-13).
//! 4. All writes share the next revision. Without a write, there is no new revision (TX-12).
//!
//! The rules on duplicate keys apply to every branch, whether or not it runs (TX-8). They have
//! etcd's exceptions (TX-17), which a store may still reject, as older releases do. The limit on
//! the number of operations is configurable, so it is not checked.

use super::kv::{RejectReason, State, View, check_key, check_put};
use crate::history::{
    Compare, Comparison, KeyRange, KeyValue, Lease, NestedResponse, Operation, Outcome, PutRequest,
    Request, Revision, Target, TxnOperation, TxnRequest, TxnResponse, TxnResult,
};

impl State {
    pub(super) fn txn(&self, txn: &TxnRequest) -> Result<(Self, TxnResponse), RejectReason> {
        check(txn)?;
        self.admit_all(txn)?;
        let mut after = self.clone();
        let NestedResponse { succeeded, responses } =
            after.run(&self.now(), self.next_revision(), txn);
        let revision = after.revision();
        Ok((after, TxnResponse { revision, succeeded, responses }))
    }

    /// Validates the operations of the chosen branches against the initial state.
    fn admit_all(&self, txn: &TxnRequest) -> Result<(), RejectReason> {
        let now = self.now();
        for operation in txn.branch(now.all_hold(&txn.compare)) {
            match operation {
                TxnOperation::Put(put) => self.admit(put)?,
                TxnOperation::Range(range) => now.admit(range)?,
                TxnOperation::DeleteRange(_) => {}
                TxnOperation::Txn(nested) => self.admit_all(nested)?,
            }
        }
        Ok(())
    }

    /// Runs a validated transaction. Compares use `before`, the state before the outermost
    /// transaction.
    fn run(&mut self, before: &View<'_>, revision: Revision, txn: &TxnRequest) -> NestedResponse {
        let succeeded = before.all_hold(&txn.compare);
        let responses = txn.branch(succeeded).iter().map(|operation| match operation {
            TxnOperation::Put(put) => TxnResult::Put(self.put(revision, put)),
            TxnOperation::Range(range) => {
                TxnResult::Range(self.now().range(range).expect("checked before anything was run"))
            }
            TxnOperation::DeleteRange(delete) => {
                TxnResult::DeleteRange(self.delete_range(revision, delete))
            }
            TxnOperation::Txn(nested) => TxnResult::Txn(self.run(before, revision, nested)),
        });
        NestedResponse { succeeded, responses: responses.collect() }
    }
}

impl View<'_> {
    /// Runs a read-only transaction on this view.
    pub(super) fn read_only(
        &self,
        txn: &TxnRequest,
    ) -> Result<(bool, Vec<TxnResult>), RejectReason> {
        check(txn)?;
        let succeeded = self.all_hold(&txn.compare);
        let ranges = txn.branch(succeeded).iter().filter_map(|operation| match operation {
            TxnOperation::Range(range) => Some(range),
            TxnOperation::Put(_) | TxnOperation::DeleteRange(_) | TxnOperation::Txn(_) => None,
        });
        let responses: Result<Vec<_>, _> =
            ranges.map(|range| self.range(range).map(TxnResult::Range)).collect();
        Ok((succeeded, responses?))
    }

    /// Whether all compares hold.
    fn all_hold(&self, compares: &[Compare]) -> bool {
        compares.iter().all(|compare| {
            let found = self.state.kvs_at(compare.keys(), self.at);
            if found.is_empty() {
                return holds(compare, None);
            }
            found.into_iter().all(|kv| holds(compare, Some(kv)))
        })
    }
}

/// Evaluates a compare on a key-value, or on a missing key (TX-4, TX-5).
#[must_use]
pub fn holds(compare: &Compare, kv: Option<&KeyValue>) -> bool {
    let number = |field: fn(&KeyValue) -> i64| kv.map_or(0, field);
    let order = match &compare.target {
        Target::Version(operand) => number(|kv| kv.version).cmp(operand),
        Target::CreateRevision(operand) => number(|kv| kv.create_revision.0).cmp(&operand.0),
        Target::ModRevision(operand) => number(|kv| kv.mod_revision.0).cmp(&operand.0),
        Target::Lease(operand) => number(|kv| kv.lease.map_or(0, Lease::id)).cmp(operand),
        Target::Value(operand) => match kv {
            Some(kv) => (*kv.value).cmp(operand),
            None => return false,
        },
    };
    match compare.result {
        Comparison::Equal => order.is_eq(),
        Comparison::Greater => order.is_gt(),
        Comparison::Less => order.is_lt(),
        Comparison::NotEqual => order.is_ne(),
    }
}

/// Validates a transaction independently of the state.
///
/// # Errors
/// The transaction must be rejected in every state.
pub fn check(txn: &TxnRequest) -> Result<(), RejectReason> {
    for compare in txn.compares() {
        check_key(&compare.key)?;
    }
    for operation in txn.operations() {
        match operation {
            TxnOperation::Put(put) => check_put(put)?,
            TxnOperation::Range(range) => check_key(&range.key)?,
            TxnOperation::DeleteRange(delete) => check_key(&delete.key)?,
            TxnOperation::Txn(_) => {}
        }
    }
    written(&txn.success)?;
    written(&txn.failure).map(|_| ())
}

/// Returns the keys that some transaction may have both put and deleted (TX-17).
pub(crate) fn repeated_keys(operations: &[Operation]) -> impl Iterator<Item = &[u8]> {
    let lists =
        operations.iter().filter_map(|operation| match (&operation.request, &operation.outcome) {
            (_, Outcome::Rejected { .. }) => None,
            (Request::Txn(txn), _) => Some([&txn.success, &txn.failure]),
            (_, Outcome::Ok { .. } | Outcome::Unknown { .. }) => None,
        });
    lists.flatten().filter_map(|list| written(list).ok()).flat_map(|written| written.repeated)
}

/// The writes of one branch. The flags mark those of nested transactions.
#[derive(Default)]
struct Written<'t> {
    puts: Vec<(&'t PutRequest, bool)>,
    deletes: Vec<(KeyRange<'t>, bool)>,
    repeated: Vec<&'t [u8]>,
}

/// Collects a branch's writes, and rejects duplicate keys (TX-8). A nested transaction's writes
/// conflict with those around it, but its two branches do not conflict with each other.
fn written(list: &[TxnOperation]) -> Result<Written<'_>, RejectReason> {
    let mut all = Written::default();
    for operation in list {
        let mut next = Written::default();
        match operation {
            TxnOperation::Put(put) => next.puts.push((put, false)),
            TxnOperation::DeleteRange(delete) => next.deletes.push((delete.keys(), false)),
            TxnOperation::Range(_) => {}
            TxnOperation::Txn(nested) => {
                for inner in [written(&nested.success)?, written(&nested.failure)?] {
                    next.puts.extend(inner.puts.into_iter().map(|(put, _)| (put, true)));
                    next.deletes.extend(inner.deletes.into_iter().map(|(keys, _)| (keys, true)));
                    next.repeated.extend(inner.repeated);
                }
            }
        }
        all.add(next)?;
    }
    Ok(all)
}

impl Written<'_> {
    fn add(&mut self, later: Self) -> Result<(), RejectReason> {
        let is_open = |keys: &KeyRange<'_>| matches!(keys, KeyRange::From(_));
        for (put, _) in &later.puts {
            if self.puts.iter().any(|(earlier, _)| earlier.key == put.key) {
                return Err(RejectReason::DuplicateKey);
            }
            for (keys, _) in self.deletes.iter().filter(|(keys, _)| keys.contains(&put.key)) {
                if !is_open(keys) || put.ignore_value || put.ignore_lease {
                    return Err(RejectReason::DuplicateKey);
                }
                self.repeated.push(&put.key);
            }
        }
        for (keys, is_nested) in &later.deletes {
            for (put, was_nested) in self.puts.iter().filter(|(put, _)| keys.contains(&put.key)) {
                if !(is_open(keys) || (*was_nested && *is_nested)) {
                    return Err(RejectReason::DuplicateKey);
                }
                self.repeated.push(&put.key);
            }
        }
        self.puts.extend(later.puts);
        self.deletes.extend(later.deletes);
        self.repeated.extend(later.repeated);
        Ok(())
    }
}
