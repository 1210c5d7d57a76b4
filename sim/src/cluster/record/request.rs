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
pub fn request(call: &ApiRequest) -> Option<Request> {
    Some(match call {
        ApiRequest::Put(ask) => Request::Put(put(ask)),
        ApiRequest::DeleteRange(ask) => Request::DeleteRange(delete(ask)),
        ApiRequest::Range(ask) | ApiRequest::RangeStream(ask) => Request::Range(range(ask)),
        ApiRequest::Txn(ask) => Request::Txn(txn(ask)),
        ApiRequest::Compact(ask) => Request::Compact(history::CompactRequest {
            revision: Revision(ask.revision),
            physical: ask.physical,
        }),
        ApiRequest::LeaseGrant(ask) => Request::LeaseGrant(history::LeaseGrantRequest {
            ttl: ask.ttl,
            lease: history::Lease::new(ask.id),
        }),
        ApiRequest::LeaseRevoke(ask) => {
            Request::LeaseRevoke(history::LeaseRevokeRequest { lease: lease(ask.id) })
        }
        ApiRequest::KeepAlive(ask) => {
            Request::LeaseKeepAlive(history::LeaseKeepAliveRequest { lease: lease(ask.0) })
        }
        ApiRequest::TimeToLive(ask) => Request::LeaseTimeToLive(history::LeaseTimeToLiveRequest {
            lease: lease(ask.id),
            keys: ask.keys,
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

fn put(ask: &api::PutRequest) -> history::PutRequest {
    history::PutRequest {
        key: bytes(&ask.key),
        value: bytes(&ask.value),
        lease: history::Lease::new(ask.lease),
        prev_kv: ask.prev_kv,
        ignore_value: ask.ignore_value,
        ignore_lease: ask.ignore_lease,
    }
}

fn delete(ask: &api::DeleteRangeRequest) -> history::DeleteRangeRequest {
    history::DeleteRangeRequest {
        key: bytes(&ask.key),
        range_end: bytes(&ask.range_end),
        prev_kv: ask.prev_kv,
    }
}

fn range(ask: &api::RangeRequest) -> history::RangeRequest {
    history::RangeRequest {
        key: bytes(&ask.key),
        range_end: bytes(&ask.range_end),
        limit: u64::try_from(ask.limit).ok().and_then(NonZeroU64::new),
        revision: (ask.revision > 0).then_some(Revision(ask.revision)),
        serializable: ask.serializable,
        count_only: ask.count_only,
        keys_only: ask.keys_only,
        ..Default::default()
    }
}

fn txn(ask: &api::TxnRequest) -> history::TxnRequest {
    let operations =
        |list: &[api::RequestOp]| list.iter().filter(|op| !is_sorted(op)).map(operation).collect();
    history::TxnRequest {
        compare: ask.compare.iter().map(compare).collect(),
        success: operations(&ask.success),
        failure: operations(&ask.failure),
    }
}

/// Whether this is a range sorted by something other than the key, which the history does not
/// model.
fn is_sorted(op: &api::RequestOp) -> bool {
    matches!(&op.request, Some(Inner::RequestRange(range)) if range.sort_target != 0)
}

fn operation(op: &api::RequestOp) -> history::TxnOperation {
    match op.request.as_ref().expect("every generated operation has a request") {
        Inner::RequestPut(ask) => history::TxnOperation::Put(put(ask)),
        Inner::RequestRange(ask) => history::TxnOperation::Range(range(ask)),
        Inner::RequestDeleteRange(ask) => history::TxnOperation::DeleteRange(delete(ask)),
        Inner::RequestTxn(ask) => history::TxnOperation::Txn(txn(ask)),
    }
}

fn compare(ask: &api::Compare) -> history::Compare {
    let target = match ask.target_union.as_ref().expect("every generated compare has a target") {
        TargetUnion::Version(version) => history::Target::Version(*version),
        TargetUnion::CreateRevision(at) => history::Target::CreateRevision(Revision(*at)),
        TargetUnion::ModRevision(at) => history::Target::ModRevision(Revision(*at)),
        TargetUnion::Value(value) => history::Target::Value(bytes(value)),
        TargetUnion::Lease(lease) => history::Target::Lease(*lease),
    };
    let result = match ask.result() {
        CompareResult::Equal => history::Comparison::Equal,
        CompareResult::Greater => history::Comparison::Greater,
        CompareResult::Less => history::Comparison::Less,
        CompareResult::NotEqual => history::Comparison::NotEqual,
    };
    history::Compare { key: bytes(&ask.key), range_end: bytes(&ask.range_end), result, target }
}

/// The id of a lease that a request names.
pub(super) fn lease(id: i64) -> history::Lease {
    history::Lease::new(id).expect("only a grant may omit the lease ID")
}
