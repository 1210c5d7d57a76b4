//! Records an application's calls in the history, from their arrival at a member to its response.
//!
//! An application can send requests that the history does not model. Each is recorded as a request
//! with the same effect: a sorted, filtered or streamed range, for example, only counts its keys.
//! Rejected requests have no effect, and are omitted.

use quorate_checks::history::{self, Outcome, Record, TxnOperation, TxnResult};
use quorate_core::api::Credentials;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    LeaseRevokeRequest, LeaseTimeToLiveRequest, RangeRequest, TxnRequest,
};
use quorate_core::router::Request;
use quorate_core::types::LeaseId;

use crate::base::spec;
use crate::base::time::Micros;
use crate::cluster::Cluster;
use crate::cluster::checker::{Checker, ClientCall};
use crate::cluster::hooks::CallResult;
use crate::cluster::record::{self, OpenCall};
use crate::cluster::reply::Reply;

/// A call that has no response yet.
pub(crate) struct OpenOperation {
    number: u32,
    member: usize,
    boot: u64,
    invoked: Micros,
    request: Request,
}

impl OpenOperation {
    /// Shows a request to the invariants, if it concerns keys or leases.
    pub(crate) fn begin(
        cluster: &mut Cluster,
        checker: &mut dyn Checker,
        member: usize,
        number: u32,
        request: &Request,
    ) -> Option<Self> {
        if matches!(
            request,
            Request::Stream | Request::Status | Request::Members { .. } | Request::Alarms(_)
        ) {
            return None;
        }
        cluster.report(checker.on_client_request(cluster, member, number, request));
        let boot = cluster.hosts[member].boots;
        Some(Self { number, member, boot, invoked: cluster.now, request: request.clone() })
    }

    /// Shows the result to the invariants, and returns the record.
    pub(crate) fn complete(
        self,
        cluster: &mut Cluster,
        checker: &mut dyn Checker,
        result: &CallResult,
    ) -> Option<Record> {
        let reply = result.clone().map_or_else(Reply::Failed, Reply::of);
        let pending = Some((&self.request, &Credentials::None));
        let call = ClientCall { number: self.number, pending };
        cluster.report(checker.on_client_reply(cluster, self.member, call, &reply));
        self.record(record::outcome(&reply, cluster.now)?)
    }

    /// Returns the record of a call that was canceled, or whose member crashed.
    pub(crate) fn unanswered(&self) -> Option<Record> {
        self.record(Outcome::Unknown { why: "no response".to_owned() })
    }

    fn record(&self, mut outcome: Outcome) -> Option<Record> {
        let request = record::request(&modeled(self.request.clone())?)?;
        match (&request, &mut outcome) {
            (_, Outcome::Rejected { .. }) => return None,
            (
                history::Request::Range(range),
                Outcome::Ok { response: history::Response::Range(found), .. },
            ) => trim_range(range, found),
            (
                history::Request::Txn(txn),
                Outcome::Ok { response: history::Response::Txn(response), .. },
            ) => trim_txn(txn.branch(response.succeeded), &mut response.responses),
            (_, Outcome::Ok { .. } | Outcome::Unknown { .. }) => {}
        }
        // A client's calls may overlap, so each is a session of its own.
        let Self { number, invoked, .. } = *self;
        let call = OpenCall { number, session: number.into(), invoked, request: Some(request) };
        call.into_record(outcome, Some((self.member, self.boot))).map(Record::Operation)
    }
}

/// Returns a request that the history can represent, or `None` if it cannot have an effect.
fn modeled(mut request: Request) -> Option<Request> {
    match &mut request {
        Request::Range(range) => model_range(range),
        Request::RangeStream(range) => range.count_only = true,
        Request::Txn(txn) => model_txn(txn)?,
        Request::KeepAlive(LeaseId(0))
        | Request::LeaseRevoke(LeaseRevokeRequest { id: 0 })
        | Request::TimeToLive(LeaseTimeToLiveRequest { id: 0, .. }) => return None,
        _ => {}
    }
    Some(request)
}

fn model_range(range: &mut RangeRequest) {
    let sorting = [std::mem::take(&mut range.sort_target), range.sort_order];
    let filters = [
        range.min_mod_revision,
        range.max_mod_revision,
        range.min_create_revision,
        range.max_create_revision,
    ];
    range.count_only |= sorting != [0; 2] || filters != [0; 4];
}

fn model_txn(txn: &mut TxnRequest) -> Option<()> {
    txn.compare = txn.compare.iter().map(spec::canonical_compare).collect();
    for operation in txn.success.iter_mut().chain(&mut txn.failure) {
        match operation.request.as_mut()? {
            Op::RequestRange(range) => model_range(range),
            Op::RequestTxn(nested) => model_txn(nested)?,
            Op::RequestPut(_) | Op::RequestDeleteRange(_) => {}
        }
    }
    Some(())
}

fn trim_range(range: &history::RangeRequest, found: &mut history::RangeResponse) {
    if range.count_only {
        (found.kvs, found.more) = (Vec::new(), false);
    }
}

fn trim_txn(operations: &[TxnOperation], results: &mut [TxnResult]) {
    for pair in operations.iter().zip(results) {
        if let (TxnOperation::Range(range), TxnResult::Range(found)) = pair {
            trim_range(range, found);
        } else if let (TxnOperation::Txn(txn), TxnResult::Txn(nested)) = pair {
            trim_txn(txn.branch(nested.succeeded), &mut nested.responses);
        }
    }
}
