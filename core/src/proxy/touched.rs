//! Determines the keys that a transaction changed, for cache invalidation.

use alloc::vec::Vec;

use crate::api::KeyRange;
use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::etcdserverpb::response_op::Response as OpResponse;
use crate::api::etcdserverpb::{TxnRequest, TxnResponse};

/// Returns the ranges that a transaction changed, according to its response. If there are none, it
/// created no revision.
#[must_use]
pub fn touched<'a>(request: &'a TxnRequest, response: &TxnResponse) -> Vec<KeyRange<'a>> {
    let mut ranges = Vec::new();
    add(request, response, &mut ranges);
    ranges
}

fn add<'a>(request: &'a TxnRequest, response: &TxnResponse, ranges: &mut Vec<KeyRange<'a>>) {
    let executed = if response.succeeded { &request.success } else { &request.failure };
    for (operation, result) in executed.iter().zip(&response.responses) {
        match (&operation.request, &result.response) {
            (Some(Op::RequestPut(put)), _) => ranges.push(KeyRange::One(&put.key)),
            (
                Some(Op::RequestDeleteRange(delete)),
                Some(OpResponse::ResponseDeleteRange(result)),
            ) if result.deleted > 0 => {
                ranges.push(KeyRange::new(&delete.key, &delete.range_end));
            }
            (Some(Op::RequestTxn(nested)), Some(OpResponse::ResponseTxn(result))) => {
                add(nested, result, ranges);
            }
            (
                Some(Op::RequestRange(_) | Op::RequestDeleteRange(_) | Op::RequestTxn(_)) | None,
                _,
            ) => {}
        }
    }
}
