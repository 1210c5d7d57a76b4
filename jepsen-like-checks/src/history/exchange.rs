//! Matches a request with its response, so that both have concrete types.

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

/// A request and its successful response.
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
    /// A lease grant.
    LeaseGrant(&'h LeaseGrantRequest, &'h LeaseGrantResponse),
    /// A lease revocation.
    LeaseRevoke(&'h LeaseRevokeRequest, &'h LeaseRevokeResponse),
    /// A keep-alive.
    LeaseKeepAlive(&'h LeaseKeepAliveRequest, &'h LeaseKeepAliveResponse),
    /// A query for a lease's remaining TTL.
    LeaseTimeToLive(&'h LeaseTimeToLiveRequest, &'h LeaseTimeToLiveResponse),
    /// A listing of all leases.
    LeaseLeases(&'h LeaseLeasesRequest, &'h LeaseLeasesResponse),
}

impl Operation {
    /// Like [`Operation::exchange`], but flattens a transaction into the puts, ranges and deletes
    /// that it executed, in order.
    pub(crate) fn parts(&self) -> impl Iterator<Item = Exchange<'_>> {
        let (mut own, mut inner) = (self.exchange(), Vec::new());
        if let Some(Exchange::Txn(asked, told)) = own {
            add_parts(asked.branch(told.succeeded), &told.responses, &mut inner);
            own = None;
        }
        own.into_iter().chain(inner)
    }

    /// Returns the operation's linearizable reads of the current revision.
    pub(crate) fn current_reads(&self) -> impl Iterator<Item = (&RangeRequest, &RangeResponse)> {
        let is_current = !self.request.is_serializable();
        self.parts().filter_map(move |part| {
            let Exchange::Range(asked, told) = part else { return None };
            (is_current && asked.revision.is_none()).then_some((asked, told))
        })
    }

    /// Returns the request with its response, if it succeeded.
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
            // In a valid history, a response has the same kind as its request.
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
            // The linearizability checker reports mismatched kinds.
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
