//! Makes transactions delete keys that they also put, in the ways that etcd accepts (TX-17).

use bytes::Bytes;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{DeleteRangeRequest, RequestOp, TxnRequest};

use crate::base::keyed_rng::KeyedRng;

/// Adds deletes around the first put of most branches.
pub(crate) fn add_deletes(txn: &mut TxnRequest, rng: KeyedRng) {
    for (list, nth) in [(&mut txn.success, 0), (&mut txn.failure, 1)] {
        let rng = rng.of(nth);
        let first_put = list.iter().enumerate().find_map(|(at, it)| match &it.request {
            Some(Op::RequestPut(put)) => Some((at, put.key.clone())),
            Some(Op::RequestRange(_) | Op::RequestDeleteRange(_) | Op::RequestTxn(_)) | None => {
                None
            }
        });
        let Some((at, key)) = first_put else { continue };
        let delete = |end: &'static [u8]| {
            let (key, range_end) = (key.clone(), Bytes::from_static(end));
            let prev_kv = rng.named("prev").below(2) == 0;
            let delete = DeleteRangeRequest { key, range_end, prev_kv };
            RequestOp { request: Some(Op::RequestDeleteRange(delete)) }
        };
        let put = list[at].clone();
        let replacement = match rng.below(6) {
            0 | 1 => vec![delete(b"\0"), put],
            2 => vec![put, delete(b"\0")],
            3 => vec![delete(b"\0"), put, delete(b"\0")],
            4 => vec![nested(put), nested(delete(b""))],
            _ => continue,
        };
        list.splice(at..=at, replacement);
    }
}

fn nested(operation: RequestOp) -> RequestOp {
    let txn = TxnRequest { success: vec![operation], ..TxnRequest::default() };
    RequestOp { request: Some(Op::RequestTxn(txn)) }
}
