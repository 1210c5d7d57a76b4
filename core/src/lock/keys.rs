//! Builds contender keys, and the KV requests that operate on them.

use alloc::format;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::api::Response as Applied;
use crate::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::etcdserverpb::response_op::Response as OpResponse;
use crate::api::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseHeader, ResponseOp,
    TxnRequest, TxnResponse,
};
use crate::api::mvccpb::KeyValue;
use crate::router::{Request, Response};
use crate::types::LeaseId;

/// Returns the key of the contender with `lease` under `name`.
pub(crate) fn contender_key(name: &[u8], lease: LeaseId) -> Bytes {
    // As Go prints it: a negative number has a sign.
    let sign = if lease.0 < 0 { "-" } else { "" };
    [name, format!("/{sign}{:x}", lease.0.unsigned_abs()).as_bytes()].concat().into()
}

/// Returns the `key` and `range_end` that cover all contenders under `name`.
pub(crate) fn prefix_range(name: &[u8]) -> (Bytes, Bytes) {
    // `0` is the byte after `/`.
    ([name, b"/"].concat().into(), [name, b"0"].concat().into())
}

/// Builds a read of the oldest key under `name`.
pub(crate) fn oldest(name: &[u8]) -> RangeRequest {
    by_creation(name, SortOrder::Ascend, 0)
}

/// Builds a read of the newest key under `name` that was created before revision `created`.
pub(crate) fn newest_before(name: &[u8], created: i64) -> RangeRequest {
    by_creation(name, SortOrder::Descend, created - 1)
}

fn by_creation(name: &[u8], order: SortOrder, newest: i64) -> RangeRequest {
    let (key, range_end) = prefix_range(name);
    RangeRequest {
        key,
        range_end,
        limit: 1,
        sort_order: order.into(),
        sort_target: SortTarget::Create.into(),
        max_create_revision: newest,
        ..RangeRequest::default()
    }
}

/// Builds a read of one key.
pub(crate) fn get(key: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), ..RangeRequest::default() }
}

/// Builds a transaction that reads `ranges` at one revision.
pub(crate) fn read(ranges: impl IntoIterator<Item = RangeRequest>) -> Request {
    let success = ranges.into_iter().map(|range| operation(Op::RequestRange(range))).collect();
    Request::Txn(TxnRequest { success, ..TxnRequest::default() })
}

/// Builds a transaction that reads a key, puts it, and reads the oldest key under `name`. With
/// `keeps_value`, an existing key keeps its value.
pub(crate) fn enter(name: &[u8], put: PutRequest, keeps_value: bool) -> Request {
    let steps = |put: PutRequest| {
        let keys_only = |range| Op::RequestRange(RangeRequest { keys_only: true, ..range });
        [keys_only(get(&put.key)), Op::RequestPut(put), keys_only(oldest(name))]
            .map(operation)
            .into()
    };
    // A campaign's value appears in only one branch, so that it can use the full request size.
    let (compare, failure) = match keeps_value {
        true => {
            (vec![created_at(&put.key, 0)], steps(PutRequest { ignore_value: true, ..put.clone() }))
        }
        false => (Vec::new(), Vec::new()),
    };
    Request::Txn(TxnRequest { compare, success: steps(put), failure })
}

/// Builds a transaction that runs `then` if `condition` holds.
pub(crate) fn only_if(condition: Compare, then: Op) -> Request {
    let (compare, success) = (vec![condition], vec![operation(then)]);
    Request::Txn(TxnRequest { compare, success, ..TxnRequest::default() })
}

/// Builds a compare on the key's create revision, which is 0 if the key does not exist.
pub(crate) fn created_at(key: &Bytes, revision: i64) -> Compare {
    let target = TargetUnion::CreateRevision(revision);
    equal(key, CompareTarget::Create, target)
}

/// Builds a compare on the key's mod revision.
pub(crate) fn modified_at(key: &Bytes, revision: i64) -> Compare {
    equal(key, CompareTarget::Mod, TargetUnion::ModRevision(revision))
}

fn equal(key: &Bytes, target: CompareTarget, value: TargetUnion) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: target.into(),
        key: key.clone(),
        range_end: Bytes::new(),
        target_union: Some(value),
    }
}

/// Builds a delete of one key.
pub(crate) fn delete(key: &Bytes) -> DeleteRangeRequest {
    DeleteRangeRequest { key: key.clone(), ..DeleteRangeRequest::default() }
}

fn operation(request: Op) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// Unwraps the router's response to a transaction.
pub(crate) fn txn(response: Response) -> TxnResponse {
    match response {
        Response::Applied(Applied::Txn(txn)) => txn,
        Response::Txn(found) => found.response(),
        other => panic!("a transaction got the answer {other:?}"),
    }
}

/// Returns the first key-value of each range response, and `None` for other operations.
pub(crate) fn first_kvs(responses: Vec<ResponseOp>) -> impl Iterator<Item = Option<KeyValue>> {
    responses.into_iter().map(|part| match part.response {
        Some(OpResponse::ResponseRange(range)) => range.kvs.into_iter().next(),
        Some(
            OpResponse::ResponsePut(_)
            | OpResponse::ResponseDeleteRange(_)
            | OpResponse::ResponseTxn(_),
        )
        | None => None,
    })
}

/// Returns the header's revision, or 0 without a header.
pub(crate) fn revision(header: &Option<ResponseHeader>) -> i64 {
    header.as_ref().map_or(0, |header| header.revision)
}
