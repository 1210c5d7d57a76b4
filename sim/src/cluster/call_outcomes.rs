//! The true outcomes of calls whose clients received no response.
//!
//! The linearizability checker gives up if too many writes with unknown outcomes overlap. The
//! history is then checked again with the outcomes from the Raft log, as if each response had
//! arrived at the end of the run. This hides no violation: those responses must be consistent like
//! any other.

use std::collections::{BTreeMap, BTreeSet};

use quorate_checks::history::{self, Operation, Outcome, Rejection, Request, TxnOperation};
use quorate_core::api::Response;
use quorate_core::api::etcdserverpb::TxnResponse;
use quorate_core::api::etcdserverpb::response_op::Response as OpResponse;
use quorate_core::request::RequestOutcome;
use quorate_core::types::RequestId;

use super::reply::Reply;
use crate::base::time::Micros;
use crate::cluster::record;

/// The request IDs of calls, and the results of applying them.
#[derive(Debug, Default)]
pub(crate) struct CallOutcomes {
    request_ids: BTreeMap<u32, RequestId>,
    replies: BTreeMap<RequestId, Reply>,
    /// All requests that come from clients.
    client_requests: BTreeSet<RequestId>,
}

impl CallOutcomes {
    /// Records the request ID that was assigned to a call.
    pub(crate) fn record_request(&mut self, number: u32, id: RequestId) {
        self.request_ids.insert(number, id);
        self.client_requests.insert(id);
    }

    /// Whether a request comes from a client.
    pub(crate) fn is_from_client(&self, id: RequestId) -> bool {
        self.client_requests.contains(&id)
    }

    /// Records a store's responses. Only the first for each request is kept, because all members
    /// compute the same.
    pub(crate) fn record_responses(&mut self, responses: &[(RequestId, RequestOutcome)]) {
        for (id, result) in responses {
            if !self.replies.contains_key(id) {
                self.replies.extend(reply(result).map(|reply| (*id, reply)));
            }
        }
    }

    /// Returns the operations with each unknown write outcome resolved, as if it had arrived at
    /// `end`.
    pub(crate) fn resolve_unknown(&self, record: &[Operation], end: Micros) -> Vec<Operation> {
        let mut record = record.to_vec();
        for operation in &mut record {
            let unknown = matches!(operation.outcome, Outcome::Unknown { .. });
            if unknown && is_logged(&operation.request) {
                operation.outcome = self.outcome(operation.number.0, end);
                if matches!(operation.outcome, Outcome::Ok { .. }) {
                    remove_requested_reads(&mut operation.request);
                }
            }
        }
        record.into_iter().map(record::without_sorted).collect()
    }

    fn outcome(&self, number: u64, end: Micros) -> Outcome {
        let id = u32::try_from(number).ok().and_then(|number| self.request_ids.get(&number));
        match id.and_then(|id| self.replies.get(id)) {
            Some(reply) => {
                let outcome = record::outcome(reply, end);
                outcome.expect("the history can represent every recorded reply")
            }
            None => {
                let (code, message) = ("Unknown".to_owned(), "never applied".to_owned());
                let returned = history::Micros(end);
                Outcome::Rejected { returned, rejection: Rejection { code, message } }
            }
        }
    }
}

/// Returns the part of a response that all members compute. Only the member that received the
/// request reads its ranges and previous values.
pub(crate) fn without_reads(mut response: Response) -> Response {
    if let Response::Put(put) = &mut response {
        put.prev_kv = None;
    } else if let Response::DeleteRange(delete) = &mut response {
        delete.prev_kvs.clear();
    } else if let Response::Txn(txn) = &mut response {
        remove_reads(txn);
    }
    response
}

fn remove_reads(txn: &mut TxnResponse) {
    txn.responses.retain(|it| !matches!(it.response, Some(OpResponse::ResponseRange(_))));
    for response in txn.responses.iter_mut().filter_map(|it| it.response.as_mut()) {
        match response {
            OpResponse::ResponseRange(_) => {}
            OpResponse::ResponsePut(put) => put.prev_kv = None,
            OpResponse::ResponseDeleteRange(delete) => delete.prev_kvs.clear(),
            OpResponse::ResponseTxn(nested) => remove_reads(nested),
        }
    }
}

/// Makes a request match its response [`without_reads`].
fn remove_requested_reads(request: &mut Request) {
    if let Request::Put(put) = request {
        put.prev_kv = false;
    } else if let Request::DeleteRange(delete) = request {
        delete.prev_kv = false;
    } else if let Request::Txn(txn) = request {
        remove_reads_of_branches(txn);
    }
}

fn remove_reads_of_branches(txn: &mut history::TxnRequest) {
    for branch in [&mut txn.success, &mut txn.failure] {
        branch.retain_mut(|operation| {
            match operation {
                TxnOperation::Range(_) => return false,
                TxnOperation::Put(put) => put.prev_kv = false,
                TxnOperation::DeleteRange(delete) => delete.prev_kv = false,
                TxnOperation::Txn(nested) => remove_reads_of_branches(nested),
            }
            true
        });
    }
}

fn reply(result: &RequestOutcome) -> Option<Reply> {
    match result {
        // Requests of members and operators are not part of the history.
        RequestOutcome::Applied(Ok(
            Response::Done
            | Response::Alarm(_)
            | Response::Downgrade(_)
            | Response::Members { .. }
            | Response::V2(_),
        )) => None,
        RequestOutcome::Applied(Ok(response)) => {
            Some(Reply::applied(without_reads(response.clone())))
        }
        RequestOutcome::Applied(Err(rejection)) => Some(Reply::Failed((*rejection).into())),
        RequestOutcome::Ready
        | RequestOutcome::Readable
        | RequestOutcome::Lease(_)
        | RequestOutcome::Moved
        | RequestOutcome::Failed(_) => None,
    }
}

/// Whether a request becomes an entry of the log.
fn is_logged(request: &Request) -> bool {
    match request {
        Request::Put(_)
        | Request::DeleteRange(_)
        | Request::Compact(_)
        | Request::LeaseGrant(_)
        | Request::LeaseRevoke(_) => true,
        Request::Txn(txn) => !txn.is_read_only(),
        Request::Range(_)
        | Request::LeaseKeepAlive(_)
        | Request::LeaseTimeToLive(_)
        | Request::LeaseLeases(_) => false,
    }
}
