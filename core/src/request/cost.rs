//! How much room a command may take in the store, as etcd estimates it (MA-2).
//!
//! **Departure**: a put with `ignore_value` stores the present value once more, which etcd does not count. Only the store
//! knows its size.

use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use crate::api::wire::V2Change;
use crate::api::wire::command::Action;
use crate::api::wire::v2_change::Change;

/// What a pair takes besides key and value.
const PAIR: u64 = 256;
/// What a lease takes.
const LEASE: u64 = 64;

/// Bytes that a command may add to the store, without [`kept_bytes`]; 0 if it adds nothing.
#[must_use]
pub fn cost(action: &Action) -> u64 {
    match action {
        Action::Put(put) => of_put(put),
        Action::Txn(txn) => of_txn(txn, &of_put),
        Action::LeaseGrant(_) => LEASE,
        Action::V2Change(change) => of_v2(change),
        Action::DeleteRange(_)
        | Action::Compact(_)
        | Action::LeaseRevoke(_)
        | Action::LeaseCheckpoint(_)
        | Action::LeaseEnd(_)
        | Action::Configuration(_)
        | Action::Publish(_)
        | Action::Auth(_)
        | Action::Alarm(_)
        | Action::RaisedAlarm(_)
        | Action::MemberChange(_)
        | Action::Voters(_)
        | Action::Downgrade(_)
        | Action::Running(_) => 0,
    }
}

/// Bytes of the values that a command may store once more. `value_len` tells them for a key.
pub fn kept_bytes(action: &Action, value_len: impl Fn(&[u8]) -> u64) -> u64 {
    let kept = |put: &PutRequest| if put.ignore_value { value_len(&put.key) } else { 0 };
    if let Action::Put(put) = action {
        kept(put)
    } else if let Action::Txn(txn) = action {
        of_txn(txn, &kept)
    } else {
        0
    }
}

fn of_put(put: &PutRequest) -> u64 {
    PAIR + (put.key.len() + put.value.len()) as u64
}

/// The value is stored twice: in its key, and in the event. Each directory above may be new.
fn of_v2(change: &V2Change) -> u64 {
    match &change.change {
        Some(Change::Put(put) | Change::Append(put)) => {
            let ends = change.path.match_indices('/').map(|(end, _)| end).filter(|end| *end > 0);
            let directories: u64 = ends.map(|end| PAIR + end as u64).sum();
            directories + PAIR + 2 * (change.path.len() + put.value.len()) as u64
        }
        Some(Change::Delete(_) | Change::Expire(_)) | None => 0,
    }
}

/// Only one of the two lists is executed.
fn of_txn(txn: &TxnRequest, of_put: &impl Fn(&PutRequest) -> u64) -> u64 {
    let sum = |list: &[RequestOp]| -> u64 { list.iter().map(|it| of_operation(it, of_put)).sum() };
    sum(&txn.success).max(sum(&txn.failure))
}

fn of_operation(operation: &RequestOp, of_put: &impl Fn(&PutRequest) -> u64) -> u64 {
    match &operation.request {
        Some(Op::RequestPut(put)) => of_put(put),
        Some(Op::RequestTxn(nested)) => of_txn(nested, of_put),
        Some(Op::RequestRange(_) | Op::RequestDeleteRange(_)) | None => 0,
    }
}
