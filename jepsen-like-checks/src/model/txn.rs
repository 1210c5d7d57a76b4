//! The sequential specification of transactions.
//!
//! ```text
//! 1. all compares on the way, nested ones too, on the state before       TX-2
//! 2. all operations on the way are checked before one of them writes     TX-11
//! 3. the operations in order, each on what those before it left          TX-3, TX-13
//! 4. all writes have one revision, the next; no write, no revision       TX-12
//! ```
//!
//! The rules on duplicate keys hold for all that is written down, whether it is run or not (TX-8).
//! They have etcd's exceptions (TX-17). A store may still reject those, as older releases do.
//! How many operations a store takes is a matter of its configuration and not held against it.
//!
//! Not here: single operations (`kv.rs`).

use super::kv::{Refused, State, View, check_key, check_put};
use crate::history::{
    Compare, Comparison, KeyRange, KeyValue, Lease, NestedResponse, Operation, Outcome, PutRequest,
    Request, Revision, Target, TxnOperation, TxnRequest, TxnResponse, TxnResult,
};

impl State {
    pub(super) fn txn(&self, txn: &TxnRequest) -> Result<(Self, TxnResponse), Refused> {
        check(txn)?;
        self.admit_all(txn)?;
        let mut after = self.clone();
        let NestedResponse { succeeded, responses } = after.run(&self.now(), self.next(), txn);
        let revision = after.revision();
        Ok((after, TxnResponse { revision, succeeded, responses }))
    }

    /// Checks all that will be run, on the state before it.
    fn admit_all(&self, txn: &TxnRequest) -> Result<(), Refused> {
        let now = self.now();
        for operation in txn.branch(now.hold(&txn.compare)) {
            match operation {
                TxnOperation::Put(put) => self.admit(put)?,
                TxnOperation::Range(range) => now.admit(range)?,
                TxnOperation::DeleteRange(_) => {}
                TxnOperation::Txn(nested) => self.admit_all(nested)?,
            }
        }
        Ok(())
    }

    /// Runs what was checked. Compares look at the state before the whole transaction.
    fn run(&mut self, before: &View<'_>, main: Revision, txn: &TxnRequest) -> NestedResponse {
        let succeeded = before.hold(&txn.compare);
        let responses = txn.branch(succeeded).iter().map(|operation| match operation {
            TxnOperation::Put(put) => TxnResult::Put(self.put(main, put)),
            TxnOperation::Range(range) => {
                TxnResult::Range(self.now().range(range).expect("checked before anything was run"))
            }
            TxnOperation::DeleteRange(delete) => {
                TxnResult::DeleteRange(self.delete_range(main, delete))
            }
            TxnOperation::Txn(nested) => TxnResult::Txn(self.run(before, main, nested)),
        });
        NestedResponse { succeeded, responses: responses.collect() }
    }
}

impl View<'_> {
    /// A transaction that only reads, on whatever state is in view.
    pub(super) fn read_only(&self, txn: &TxnRequest) -> Result<(bool, Vec<TxnResult>), Refused> {
        check(txn)?;
        let succeeded = self.hold(&txn.compare);
        let ranges = txn.branch(succeeded).iter().filter_map(|operation| match operation {
            TxnOperation::Range(range) => Some(range),
            TxnOperation::Put(_) | TxnOperation::DeleteRange(_) | TxnOperation::Txn(_) => None,
        });
        let told: Result<Vec<_>, _> =
            ranges.map(|range| self.range(range).map(TxnResult::Range)).collect();
        Ok((succeeded, told?))
    }

    /// Whether all compares hold.
    fn hold(&self, compares: &[Compare]) -> bool {
        compares.iter().all(|compare| {
            let found = self.state.pairs(compare.keys(), self.at);
            if found.is_empty() {
                return holds(compare, None);
            }
            found.into_iter().all(|pair| holds(compare, Some(pair)))
        })
    }
}

/// Whether a compare holds for a pair, or for the lack of one (TX-4, TX-5).
#[must_use]
pub fn holds(compare: &Compare, pair: Option<&KeyValue>) -> bool {
    let number = |of: fn(&KeyValue) -> i64| pair.map_or(0, of);
    let order = match &compare.target {
        Target::Version(given) => number(|pair| pair.version).cmp(given),
        Target::CreateRevision(given) => number(|pair| pair.create_revision.0).cmp(&given.0),
        Target::ModRevision(given) => number(|pair| pair.mod_revision.0).cmp(&given.0),
        Target::Lease(given) => number(|pair| pair.lease.map_or(0, Lease::id)).cmp(given),
        Target::Value(given) => match pair {
            Some(pair) => (*pair.value).cmp(given),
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

/// What is wrong with a transaction in every state.
///
/// # Errors
/// Every state must refuse it.
pub fn check(txn: &TxnRequest) -> Result<(), Refused> {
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

/// The keys that some transaction may have both put and deleted (TX-17).
pub(crate) fn repeated_keys(operations: &[Operation]) -> impl Iterator<Item = &[u8]> {
    let lists =
        operations.iter().filter_map(|operation| match (&operation.request, &operation.outcome) {
            (_, Outcome::Refused { .. }) => None,
            (Request::Txn(txn), _) => Some([&txn.success, &txn.failure]),
            (_, Outcome::Ok { .. } | Outcome::Unknown { .. }) => None,
        });
    lists.flatten().filter_map(|list| written(list).ok()).flat_map(|written| written.repeated)
}

/// What one list writes. The flags mark the writes of nested transactions.
#[derive(Default)]
struct Written<'t> {
    puts: Vec<(&'t PutRequest, bool)>,
    deletes: Vec<(KeyRange<'t>, bool)>,
    repeated: Vec<&'t [u8]>,
}

/// TX-8: what a nested transaction writes clashes with its surroundings, but its two lists do not
/// clash with each other.
fn written(list: &[TxnOperation]) -> Result<Written<'_>, Refused> {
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
    fn add(&mut self, later: Self) -> Result<(), Refused> {
        let is_open = |keys: &KeyRange<'_>| matches!(keys, KeyRange::From(_));
        for (put, _) in &later.puts {
            if self.puts.iter().any(|(earlier, _)| earlier.key == put.key) {
                return Err(Refused::DuplicateKey);
            }
            for (keys, _) in self.deletes.iter().filter(|(keys, _)| keys.contains(&put.key)) {
                if !is_open(keys) || put.ignore_value || put.ignore_lease {
                    return Err(Refused::DuplicateKey);
                }
                self.repeated.push(&put.key);
            }
        }
        for (keys, is_nested) in &later.deletes {
            for (put, was_nested) in self.puts.iter().filter(|(put, _)| keys.contains(&put.key)) {
                if !(is_open(keys) || (*was_nested && *is_nested)) {
                    return Err(Refused::DuplicateKey);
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
