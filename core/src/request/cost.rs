//! Estimates a command's cost against the storage quota, as etcd does (MA-2).
//!
//! Difference from etcd: a put with `ignore_value` is charged for the value that it stores again.
//! Only the store knows that size.

use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use crate::api::wire::V2Change;
use crate::api::wire::command::Action;
use crate::api::wire::v2_change::Change;

const KV_OVERHEAD: u64 = 256;
const LEASE_OVERHEAD: u64 = 64;

/// Returns the bytes that a command may add to the store, excluding [`kept_bytes`].
#[must_use]
pub fn cost(action: &Action) -> u64 {
    match action {
        Action::Put(put) => put_cost(put),
        Action::Txn(txn) => txn_cost(txn, &put_cost),
        Action::LeaseGrant(_) => LEASE_OVERHEAD,
        Action::V2Change(change) => v2_cost(change),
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

/// Returns the bytes of existing values that puts with `ignore_value` may store again. `value_len`
/// returns the length of a key's value.
pub fn kept_bytes(action: &Action, value_len: impl Fn(&[u8]) -> u64) -> u64 {
    let kept = |put: &PutRequest| if put.ignore_value { value_len(&put.key) } else { 0 };
    if let Action::Put(put) = action {
        kept(put)
    } else if let Action::Txn(txn) = action {
        txn_cost(txn, &kept)
    } else {
        0
    }
}

fn put_cost(put: &PutRequest) -> u64 {
    KV_OVERHEAD + (put.key.len() + put.value.len()) as u64
}

/// The value is stored twice: in its key and in the event. Every parent directory may be new.
fn v2_cost(change: &V2Change) -> u64 {
    match &change.change {
        Some(Change::Put(put) | Change::Append(put)) => {
            let ends = change.path.match_indices('/').map(|(end, _)| end).filter(|end| *end > 0);
            let directories: u64 = ends.map(|end| KV_OVERHEAD + end as u64).sum();
            directories + KV_OVERHEAD + 2 * (change.path.len() + put.value.len()) as u64
        }
        Some(Change::Delete(_) | Change::Expire(_)) | None => 0,
    }
}

/// Returns the cost of the more expensive branch, because only one is executed.
fn txn_cost(txn: &TxnRequest, put_cost: &impl Fn(&PutRequest) -> u64) -> u64 {
    let sum =
        |list: &[RequestOp]| -> u64 { list.iter().map(|it| operation_cost(it, put_cost)).sum() };
    sum(&txn.success).max(sum(&txn.failure))
}

fn operation_cost(operation: &RequestOp, put_cost: &impl Fn(&PutRequest) -> u64) -> u64 {
    match &operation.request {
        Some(Op::RequestPut(put)) => put_cost(put),
        Some(Op::RequestTxn(nested)) => txn_cost(nested, put_cost),
        Some(Op::RequestRange(_) | Op::RequestDeleteRange(_)) | None => 0,
    }
}
