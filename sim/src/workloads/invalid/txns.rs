//! Invalid transactions (TX-8 to TX-11).

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use quorate_core::router::Request;

use super::keys::{MISSING_KEY, NO_LEASE};
use super::{InvalidRequest, conflicts};
use crate::base::keyed_rng::KeyedRng;
use crate::base::spec::{MAX_TXN_DEPTH, MAX_TXN_OPS};
use crate::plan::Settings;

/// Picks an invalid transaction, sometimes nested in another one.
pub(crate) fn draw(rng: KeyedRng, settings: &Settings) -> InvalidRequest {
    // Where TX-17 applies, the conflicts must avoid its exceptions.
    let strict = settings.feature_levels;
    let (mut txn, error) = if rng.named("txn").below(2) == 0 {
        let list = if rng.named("drawn").below(3) == 0 {
            duplicate_key_ops(rng, strict)
        } else {
            conflicts::draw(rng, strict)
        };
        (txn_with(list), "etcdserver: duplicate key given in txn request")
    } else {
        malformed(rng)
    };
    if rng.named("inside").below(4) == 0 {
        txn = txn_with(vec![nested_op(txn)]);
    }
    (Request::Txn(txn), error)
}

/// Picks operations of which two modify the same key.
fn duplicate_key_ops(rng: KeyedRng, strict: bool) -> Vec<RequestOp> {
    let end = last_end(strict);
    let in_success = |list| nested_op(txn_with(list));
    let in_failure = |failure| nested_op(TxnRequest { failure, ..TxnRequest::default() });
    match rng.named("twice").below(9) {
        0 => vec![put("b"), put("a"), put("b")],
        1 => vec![put("b"), delete("a", "c")],
        2 => vec![delete("a", end), put("b")],
        3 => vec![delete("b", ""), put("b")],
        4 => vec![in_success(vec![put("b")]), delete("b", "")],
        5 => vec![in_failure(vec![delete("a", end)]), in_success(vec![put("b")])],
        // The first two deletes merge into one range, and the third is empty.
        6 => vec![delete("a", "c"), delete("b", "e"), delete("d", "d"), put("d")],
        7 => vec![delete("d", "e"), delete("a", end), delete("b", ""), put("f")],
        _ => vec![delete("b", "c"), delete("a", "d"), in_success(vec![put("c")])],
    }
}

/// Returns a range end that covers all later keys of a conflict.
pub(crate) const fn last_end(strict: bool) -> &'static str {
    if strict { "j" } else { "\0" }
}

fn malformed(rng: KeyedRng) -> (TxnRequest, &'static str) {
    let compares =
        |keys: &[&'static str]| keys.iter().map(|key| compare(key)).collect::<Vec<Compare>>();
    let one = |operation| txn_with(vec![RequestOp { request: Some(operation) }]);
    let unknown = || PutRequest { key: MISSING_KEY.into(), ..PutRequest::default() };
    match rng.named("malformed").below(12) {
        0 => (
            TxnRequest { compare: compares(&["a", ""]), ..txn_with(vec![]) },
            "etcdserver: key is not provided",
        ),
        1 => (txn_with(vec![RequestOp { request: None }]), "etcdserver: key not found"),
        2 => (one(Op::RequestRange(RangeRequest::default())), "etcdserver: key is not provided"),
        3 => (one(Op::RequestPut(PutRequest::default())), "etcdserver: key is not provided"),
        4 => (
            one(Op::RequestDeleteRange(DeleteRangeRequest::default())),
            "etcdserver: key is not provided",
        ),
        5 => {
            let compare = compares(&["a"; MAX_TXN_OPS + 1]);
            (
                TxnRequest { compare, ..txn_with(vec![put("a")]) },
                "etcdserver: too many operations in txn request",
            )
        }
        6 => (
            txn_with(vec![delete("a", ""); MAX_TXN_OPS + 1]),
            "etcdserver: too many operations in txn request",
        ),
        7 => {
            let nested = (0..=MAX_TXN_DEPTH)
                .fold(txn_with(vec![put("a")]), |txn, _| txn_with(vec![nested_op(txn)]));
            (nested, "etcdserver: too many operations in txn request")
        }
        8 => (
            one(Op::RequestPut(PutRequest { ignore_value: true, ..unknown() })),
            "etcdserver: key not found",
        ),
        9 => (
            one(Op::RequestPut(PutRequest { lease: NO_LEASE, ..unknown() })),
            "etcdserver: requested lease not found",
        ),
        // The operations before the invalid one must have no effect either.
        10 => {
            let invalid_put = PutRequest { lease: NO_LEASE, ..unknown() };
            let invalid_put = RequestOp { request: Some(Op::RequestPut(invalid_put)) };
            (
                txn_with(vec![put("a"), delete("k", "l"), invalid_put]),
                "etcdserver: requested lease not found",
            )
        }
        _ => {
            let range = RangeRequest { key: "a".into(), revision: i64::MAX, ..Default::default() };
            (
                one(Op::RequestRange(range)),
                "etcdserver: mvcc: required revision is a future revision",
            )
        }
    }
}

fn txn_with(success: Vec<RequestOp>) -> TxnRequest {
    TxnRequest { success, ..TxnRequest::default() }
}

pub(crate) fn nested_op(txn: TxnRequest) -> RequestOp {
    RequestOp { request: Some(Op::RequestTxn(txn)) }
}

fn compare(key: &'static str) -> Compare {
    // A missing key has version 0.
    Compare { key: key.into(), ..Compare::default() }
}

pub(crate) fn put(key: &'static str) -> RequestOp {
    let put = PutRequest { key: key.into(), value: "1".into(), ..PutRequest::default() };
    RequestOp { request: Some(Op::RequestPut(put)) }
}

pub(crate) fn delete(key: &'static str, range_end: &'static str) -> RequestOp {
    let (key, range_end) = (key.into(), range_end.into());
    let delete = DeleteRangeRequest { key, range_end, ..DeleteRangeRequest::default() };
    RequestOp { request: Some(Op::RequestDeleteRange(delete)) }
}
