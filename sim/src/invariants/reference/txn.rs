//! The model's transactions, including nested ones.

use quorate_core::api::RequestError;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::response_op::Response as OpResponse;
use quorate_core::api::etcdserverpb::{
    Compare, RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp, TxnRequest,
    TxnResponse,
};

use super::keys::{Keys, header};
use crate::invariants::range_options::{compares, expected};

impl Keys {
    /// Reports each error with which a transaction may be rejected. All operations that would run
    /// are validated before any write (TX-11).
    pub(crate) fn possible_errors(
        &self,
        txn: &TxnRequest,
        may_attach: &impl Fn(i64) -> bool,
        add: &mut impl FnMut(RequestError, bool),
    ) {
        for operation in self.branch(txn, self.revision) {
            match &operation.request {
                Some(Op::RequestRange(range)) => {
                    let (at, compacted) = (range.revision, self.compacted.unwrap_or(-1));
                    add(RequestError::FutureRevision, at > self.revision);
                    add(RequestError::Compacted, at != 0 && at < compacted);
                }
                Some(Op::RequestPut(put)) => {
                    add(RequestError::KeyNotFound, self.requires_missing_key(put));
                    add(RequestError::LeaseNotFound, !may_attach(put.lease));
                }
                Some(Op::RequestTxn(nested)) => self.possible_errors(nested, may_attach, add),
                Some(Op::RequestDeleteRange(_)) | None => {}
            }
        }
    }

    /// Executes a transaction.
    pub(crate) fn txn(&mut self, txn: &TxnRequest) -> TxnResponse {
        let response = self.run(txn, self.revision);
        TxnResponse { header: header(self.revision), ..response }
    }

    /// Runs a transaction. All compares see the state before the outermost transaction (TX-2).
    fn run(&mut self, txn: &TxnRequest, before: i64) -> TxnResponse {
        let succeeded = self.holds(&txn.compare, before);
        let list = if succeeded { &txn.success } else { &txn.failure };
        let mut responses = Vec::new();
        for operation in list {
            let response = match &operation.request {
                Some(Op::RequestRange(range)) => OpResponse::ResponseRange(self.range(range)),
                Some(Op::RequestPut(put)) => OpResponse::ResponsePut(self.put(put)),
                Some(Op::RequestDeleteRange(delete)) => {
                    OpResponse::ResponseDeleteRange(self.delete(delete))
                }
                Some(Op::RequestTxn(nested)) => OpResponse::ResponseTxn(self.run(nested, before)),
                None => continue,
            };
            responses.push(ResponseOp { response: Some(response) });
        }
        TxnResponse { header: Some(ResponseHeader::default()), succeeded, responses }
    }

    fn branch<'a>(&self, txn: &'a TxnRequest, before: i64) -> &'a [RequestOp] {
        if self.holds(&txn.compare, before) { &txn.success } else { &txn.failure }
    }

    fn holds(&self, all: &[Compare], before: i64) -> bool {
        let kvs = |it: &Compare| self.within(&it.key, &it.range_end, before);
        all.iter().all(|compare| compares::holds(compare, &kvs(compare)))
    }

    fn range(&self, request: &RangeRequest) -> RangeResponse {
        let at = if request.revision <= 0 { self.revision } else { request.revision };
        let kvs = self.within(&request.key, &request.range_end, at);
        let all = RangeResponse { count: kvs.len() as i64, kvs, ..RangeResponse::default() };
        RangeResponse { header: header(self.revision), ..expected(request, all) }
    }
}

/// Whether any branch, at any depth, contains a put.
pub(crate) fn has_put(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|operation| match &operation.request {
        Some(Op::RequestPut(_)) => true,
        Some(Op::RequestTxn(nested)) => has_put(nested),
        Some(Op::RequestRange(_) | Op::RequestDeleteRange(_)) | None => false,
    })
}
