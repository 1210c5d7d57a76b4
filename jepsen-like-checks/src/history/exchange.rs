//! A request together with the answer of its kind.
//!
//! Not here: requests without an answer (`Outcome` in `history.rs`).

use super::Operation;
use super::lease::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use super::message::{
    CompactRequest, CompactResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, Request, Response,
};
use super::txn::{TxnOperation, TxnRequest, TxnResponse, TxnResult};

/// What was asked, and what was answered.
#[derive(Clone, Copy, Debug)]
pub enum Exchange<'h> {
    /// A put.
    Put(&'h PutRequest, &'h PutResponse),
    /// A range.
    Range(&'h RangeRequest, &'h RangeResponse),
    /// A delete range.
    DeleteRange(&'h DeleteRangeRequest, &'h DeleteRangeResponse),
    /// A transaction.
    Txn(&'h TxnRequest, &'h TxnResponse),
    /// A compaction.
    Compact(&'h CompactRequest, &'h CompactResponse),
    /// A grant.
    LeaseGrant(&'h LeaseGrantRequest, &'h LeaseGrantResponse),
    /// A revoke.
    LeaseRevoke(&'h LeaseRevokeRequest, &'h LeaseRevokeResponse),
    /// A keep-alive.
    LeaseKeepAlive(&'h LeaseKeepAliveRequest, &'h LeaseKeepAliveResponse),
    /// A question for the time left.
    LeaseTimeToLive(&'h LeaseTimeToLiveRequest, &'h LeaseTimeToLiveResponse),
    /// A question for all leases.
    LeaseLeases(&'h LeaseLeasesRequest, &'h LeaseLeasesResponse),
}

impl Operation {
    /// The same as [`Operation::exchange`], but for a transaction the puts, ranges and deletes that it has done, in order.
    pub(crate) fn parts(&self) -> impl Iterator<Item = Exchange<'_>> {
        let (mut own, mut inner) = (self.exchange(), Vec::new());
        if let Some(Exchange::Txn(asked, told)) = own {
            add_parts(asked.branch(told.succeeded), &told.responses, &mut inner);
            own = None;
        }
        own.into_iter().chain(inner)
    }

    /// Its ranges that show the present, and cannot be older than the request.
    pub(crate) fn current_reads(&self) -> impl Iterator<Item = (&RangeRequest, &RangeResponse)> {
        let is_current = !self.request.is_serializable();
        self.parts().filter_map(move |part| {
            let Exchange::Range(asked, told) = part else { return None };
            (is_current && asked.revision.is_none()).then_some((asked, told))
        })
    }

    /// The request and its answer, if the store gave one.
    #[must_use]
    pub fn exchange(&self) -> Option<Exchange<'_>> {
        Some(match (&self.request, self.response()?) {
            (Request::Put(asked), Response::Put(told)) => Exchange::Put(asked, told),
            (Request::Range(asked), Response::Range(told)) => Exchange::Range(asked, told),
            (Request::DeleteRange(asked), Response::DeleteRange(told)) => {
                Exchange::DeleteRange(asked, told)
            }
            (Request::Txn(asked), Response::Txn(told)) => Exchange::Txn(asked, told),
            (Request::Compact(asked), Response::Compact(told)) => Exchange::Compact(asked, told),
            (Request::LeaseGrant(asked), Response::LeaseGrant(told)) => {
                Exchange::LeaseGrant(asked, told)
            }
            (Request::LeaseRevoke(asked), Response::LeaseRevoke(told)) => {
                Exchange::LeaseRevoke(asked, told)
            }
            (Request::LeaseKeepAlive(asked), Response::LeaseKeepAlive(told)) => {
                Exchange::LeaseKeepAlive(asked, told)
            }
            (Request::LeaseTimeToLive(asked), Response::LeaseTimeToLive(told)) => {
                Exchange::LeaseTimeToLive(asked, told)
            }
            (Request::LeaseLeases(asked), Response::LeaseLeases(told)) => {
                Exchange::LeaseLeases(asked, told)
            }
            // A history cannot hold these (H3).
            (
                Request::Put(_)
                | Request::Range(_)
                | Request::DeleteRange(_)
                | Request::Txn(_)
                | Request::Compact(_)
                | Request::LeaseGrant(_)
                | Request::LeaseRevoke(_)
                | Request::LeaseKeepAlive(_)
                | Request::LeaseTimeToLive(_)
                | Request::LeaseLeases(_),
                _,
            ) => return None,
        })
    }
}

fn add_parts<'h>(branch: &'h [TxnOperation], told: &'h [TxnResult], parts: &mut Vec<Exchange<'h>>) {
    for pair in branch.iter().zip(told) {
        match pair {
            (TxnOperation::Put(asked), TxnResult::Put(told)) => {
                parts.push(Exchange::Put(asked, told));
            }
            (TxnOperation::Range(asked), TxnResult::Range(told)) => {
                parts.push(Exchange::Range(asked, told));
            }
            (TxnOperation::DeleteRange(asked), TxnResult::DeleteRange(told)) => {
                parts.push(Exchange::DeleteRange(asked, told));
            }
            (TxnOperation::Txn(asked), TxnResult::Txn(told)) => {
                add_parts(asked.branch(told.succeeded), &told.responses, parts);
            }
            // An answer of another kind: the judge of order objects.
            (
                TxnOperation::Put(_)
                | TxnOperation::Range(_)
                | TxnOperation::DeleteRange(_)
                | TxnOperation::Txn(_),
                _,
            ) => {}
        }
    }
}
