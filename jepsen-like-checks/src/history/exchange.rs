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
        if let Some(Exchange::Txn(request, response)) = own {
            add_parts(request.branch(response.succeeded), &response.responses, &mut inner);
            own = None;
        }
        own.into_iter().chain(inner)
    }

    /// Returns the operation's linearizable reads of the current revision.
    pub(crate) fn current_reads(&self) -> impl Iterator<Item = (&RangeRequest, &RangeResponse)> {
        let is_current = !self.request.is_serializable();
        self.parts().filter_map(move |part| {
            let Exchange::Range(request, response) = part else { return None };
            (is_current && request.revision.is_none()).then_some((request, response))
        })
    }

    /// Returns the request with its response, if it succeeded.
    #[must_use]
    pub fn exchange(&self) -> Option<Exchange<'_>> {
        Some(match (&self.request, self.response()?) {
            (Request::Put(request), Response::Put(response)) => Exchange::Put(request, response),
            (Request::Range(request), Response::Range(response)) => {
                Exchange::Range(request, response)
            }
            (Request::DeleteRange(request), Response::DeleteRange(response)) => {
                Exchange::DeleteRange(request, response)
            }
            (Request::Txn(request), Response::Txn(response)) => Exchange::Txn(request, response),
            (Request::Compact(request), Response::Compact(response)) => {
                Exchange::Compact(request, response)
            }
            (Request::LeaseGrant(request), Response::LeaseGrant(response)) => {
                Exchange::LeaseGrant(request, response)
            }
            (Request::LeaseRevoke(request), Response::LeaseRevoke(response)) => {
                Exchange::LeaseRevoke(request, response)
            }
            (Request::LeaseKeepAlive(request), Response::LeaseKeepAlive(response)) => {
                Exchange::LeaseKeepAlive(request, response)
            }
            (Request::LeaseTimeToLive(request), Response::LeaseTimeToLive(response)) => {
                Exchange::LeaseTimeToLive(request, response)
            }
            (Request::LeaseLeases(request), Response::LeaseLeases(response)) => {
                Exchange::LeaseLeases(request, response)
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

fn add_parts<'h>(
    branch: &'h [TxnOperation],
    response: &'h [TxnResult],
    parts: &mut Vec<Exchange<'h>>,
) {
    for pair in branch.iter().zip(response) {
        match pair {
            (TxnOperation::Put(request), TxnResult::Put(response)) => {
                parts.push(Exchange::Put(request, response));
            }
            (TxnOperation::Range(request), TxnResult::Range(response)) => {
                parts.push(Exchange::Range(request, response));
            }
            (TxnOperation::DeleteRange(request), TxnResult::DeleteRange(response)) => {
                parts.push(Exchange::DeleteRange(request, response));
            }
            (TxnOperation::Txn(request), TxnResult::Txn(response)) => {
                add_parts(request.branch(response.succeeded), &response.responses, parts);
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
