//! The keys of contenders, and the requests about them.
//!
//! Not here: which request comes when (`contender.rs`, `observer.rs`, `once.rs`).

use alloc::format;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::api::Response as Applied;
use crate::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::etcdserverpb::response_op::Response as Told;
use crate::api::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseHeader, ResponseOp,
    TxnRequest, TxnResponse,
};
use crate::api::mvccpb::KeyValue;
use crate::router::{Request, Response};
use crate::types::LeaseId;

/// The key of a lease's contender under a name.
pub fn own(name: &[u8], lease: LeaseId) -> Bytes {
    // As Go prints it: a negative number has a sign.
    let sign = if lease.0 < 0 { "-" } else { "" };
    [name, format!("/{sign}{:x}", lease.0.unsigned_abs()).as_bytes()].concat().into()
}

/// All keys under a name, from the key up to the end.
pub fn under(name: &[u8]) -> (Bytes, Bytes) {
    // The end is the name and the byte behind the slash.
    ([name, b"/"].concat().into(), [name, b"0"].concat().into())
}

/// The key that was created first under a name.
pub fn oldest(name: &[u8]) -> RangeRequest {
    by_creation(name, SortOrder::Ascend, 0)
}

/// The last key under a name that was created before this revision.
pub fn newest_before(name: &[u8], created: i64) -> RangeRequest {
    by_creation(name, SortOrder::Descend, created - 1)
}

fn by_creation(name: &[u8], order: SortOrder, newest: i64) -> RangeRequest {
    let (key, range_end) = under(name);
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

/// One key.
pub fn one(key: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), ..RangeRequest::default() }
}

/// Reads these ranges at one revision.
pub fn read(ranges: impl IntoIterator<Item = RangeRequest>) -> Request {
    let success = ranges.into_iter().map(|range| operation(Op::RequestRange(range))).collect();
    Request::Txn(TxnRequest { success, ..TxnRequest::default() })
}

/// Reads a key, puts it, and reads which key is the oldest. With `keeps_value`, one that is there keeps its value.
pub fn enter(name: &[u8], put: PutRequest, keeps_value: bool) -> Request {
    let steps = |put: PutRequest| {
        let keys_only = |range| Op::RequestRange(RangeRequest { keys_only: true, ..range });
        [keys_only(one(&put.key)), Op::RequestPut(put), keys_only(oldest(name))]
            .map(operation)
            .into()
    };
    // Any other value is there only once, so that it may be as large as in any request.
    let (compare, failure) = match keeps_value {
        true => {
            (vec![created(&put.key, 0)], steps(PutRequest { ignore_value: true, ..put.clone() }))
        }
        false => (Vec::new(), Vec::new()),
    };
    Request::Txn(TxnRequest { compare, success: steps(put), failure })
}

/// Does one thing if a condition holds.
pub fn only_if(condition: Compare, then: Op) -> Request {
    let (compare, success) = (vec![condition], vec![operation(then)]);
    Request::Txn(TxnRequest { compare, success, ..TxnRequest::default() })
}

/// The condition that a key was created at this revision; 0: that there is none.
pub fn created(key: &Bytes, revision: i64) -> Compare {
    let target = TargetUnion::CreateRevision(revision);
    equal(key, CompareTarget::Create, target)
}

/// The condition that a key was written last at this revision.
pub fn written(key: &Bytes, revision: i64) -> Compare {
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

/// The deletion of one key.
pub fn delete(key: &Bytes) -> DeleteRangeRequest {
    DeleteRangeRequest { key: key.clone(), ..DeleteRangeRequest::default() }
}

fn operation(request: Op) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// What a transaction answered. The router gives no other answer to one.
pub fn txn(response: Response) -> TxnResponse {
    match response {
        Response::Applied(Applied::Txn(txn)) => txn,
        Response::Txn(found) => found.response(),
        other => panic!("a transaction got the answer {other:?}"),
    }
}

/// The first pair that each part of an answer shows.
pub fn pairs(responses: Vec<ResponseOp>) -> impl Iterator<Item = Option<KeyValue>> {
    responses.into_iter().map(|part| match part.response {
        Some(Told::ResponseRange(range)) => range.kvs.into_iter().next(),
        Some(Told::ResponsePut(_) | Told::ResponseDeleteRange(_) | Told::ResponseTxn(_)) | None => {
            None
        }
    })
}

/// The revision of a header.
pub fn revision(header: &Option<ResponseHeader>) -> i64 {
    header.as_ref().map_or(0, |header| header.revision)
}
