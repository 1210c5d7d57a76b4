//! Translates requests into the history.

use std::num::NonZeroU64;

use history::{Request, Revision};
use quorate_checks::history;
use quorate_core::api::etcdserverpb as api;
use quorate_core::api::etcdserverpb::compare::{CompareResult, TargetUnion};
use quorate_core::api::etcdserverpb::request_op::Request as Inner;
use quorate_core::router::Request as ApiRequest;

use super::bytes;

/// Translates a request. Returns `None` if the history does not record its kind.
#[must_use]
pub(crate) fn request(call: &ApiRequest) -> Option<Request> {
    Some(match call {
        ApiRequest::Put(req) => Request::Put(put(req)),
        ApiRequest::DeleteRange(req) => Request::DeleteRange(delete(req)),
        ApiRequest::Range(req) | ApiRequest::RangeStream(req) => Request::Range(range(req)),
        ApiRequest::Txn(req) => Request::Txn(txn(req)),
        ApiRequest::Compact(req) => Request::Compact(history::CompactRequest {
            revision: Revision(req.revision),
            physical: req.physical,
        }),
        ApiRequest::LeaseGrant(req) => Request::LeaseGrant(history::LeaseGrantRequest {
            ttl: req.ttl,
            lease: history::Lease::new(req.id),
        }),
        ApiRequest::LeaseRevoke(req) => {
            Request::LeaseRevoke(history::LeaseRevokeRequest { lease: lease(req.id) })
        }
        ApiRequest::KeepAlive(req) => {
            Request::LeaseKeepAlive(history::LeaseKeepAliveRequest { lease: lease(req.0) })
        }
        ApiRequest::TimeToLive(req) => Request::LeaseTimeToLive(history::LeaseTimeToLiveRequest {
            lease: lease(req.id),
            keys: req.keys,
        }),
        ApiRequest::Leases => Request::LeaseLeases(history::LeaseLeasesRequest {}),
        ApiRequest::Members { .. }
        | ApiRequest::Status
        | ApiRequest::Hash
        | ApiRequest::HashKv(_)
        | ApiRequest::Alarms(_)
        | ApiRequest::Alarm(_)
        | ApiRequest::ChangeMembers(_)
        | ApiRequest::Downgrade(_)
        | ApiRequest::MoveLeader(_)
        | ApiRequest::Resign
        | ApiRequest::Publish(..)
        | ApiRequest::Stream
        | ApiRequest::Permit(_)
        | ApiRequest::Auth(_)
        | ApiRequest::LogIn { .. }
        | ApiRequest::AuthStatus
        | ApiRequest::Users
        | ApiRequest::User(_)
        | ApiRequest::Roles
        | ApiRequest::Role(_)
        | ApiRequest::V2Change(_)
        | ApiRequest::V2Get(_)
        | ApiRequest::V2Wait(_) => return None,
    })
}

fn put(req: &api::PutRequest) -> history::PutRequest {
    history::PutRequest {
        key: bytes(&req.key),
        value: bytes(&req.value),
        lease: history::Lease::new(req.lease),
        prev_kv: req.prev_kv,
        ignore_value: req.ignore_value,
        ignore_lease: req.ignore_lease,
    }
}

fn delete(req: &api::DeleteRangeRequest) -> history::DeleteRangeRequest {
    history::DeleteRangeRequest {
        key: bytes(&req.key),
        range_end: bytes(&req.range_end),
        prev_kv: req.prev_kv,
    }
}

fn range(req: &api::RangeRequest) -> history::RangeRequest {
    history::RangeRequest {
        key: bytes(&req.key),
        range_end: bytes(&req.range_end),
        limit: u64::try_from(req.limit).ok().and_then(NonZeroU64::new),
        revision: (req.revision > 0).then_some(Revision(req.revision)),
        serializable: req.serializable,
        count_only: req.count_only,
        keys_only: req.keys_only,
        ..Default::default()
    }
}

fn txn(req: &api::TxnRequest) -> history::TxnRequest {
    let operations =
        |list: &[api::RequestOp]| list.iter().filter(|op| !is_sorted(op)).map(operation).collect();
    history::TxnRequest {
        compare: req.compare.iter().map(compare).collect(),
        success: operations(&req.success),
        failure: operations(&req.failure),
    }
}

/// Whether this is a range sorted by something other than the key, which the history does not
/// model.
fn is_sorted(op: &api::RequestOp) -> bool {
    matches!(&op.request, Some(Inner::RequestRange(range)) if range.sort_target != 0)
}

fn operation(op: &api::RequestOp) -> history::TxnOperation {
    match op.request.as_ref().expect("every generated operation has a request") {
        Inner::RequestPut(req) => history::TxnOperation::Put(put(req)),
        Inner::RequestRange(req) => history::TxnOperation::Range(range(req)),
        Inner::RequestDeleteRange(req) => history::TxnOperation::DeleteRange(delete(req)),
        Inner::RequestTxn(req) => history::TxnOperation::Txn(txn(req)),
    }
}

fn compare(req: &api::Compare) -> history::Compare {
    let target = match req.target_union.as_ref().expect("every generated compare has a target") {
        TargetUnion::Version(version) => history::Target::Version(*version),
        TargetUnion::CreateRevision(at) => history::Target::CreateRevision(Revision(*at)),
        TargetUnion::ModRevision(at) => history::Target::ModRevision(Revision(*at)),
        TargetUnion::Value(value) => history::Target::Value(bytes(value)),
        TargetUnion::Lease(lease) => history::Target::Lease(*lease),
    };
    let result = match req.result() {
        CompareResult::Equal => history::Comparison::Equal,
        CompareResult::Greater => history::Comparison::Greater,
        CompareResult::Less => history::Comparison::Less,
        CompareResult::NotEqual => history::Comparison::NotEqual,
    };
    history::Compare { key: bytes(&req.key), range_end: bytes(&req.range_end), result, target }
}

/// The id of a lease that a request names.
pub(super) fn lease(id: i64) -> history::Lease {
    history::Lease::new(id).expect("only a grant may omit the lease ID")
}
