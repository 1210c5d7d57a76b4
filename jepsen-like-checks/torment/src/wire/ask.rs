//! Converts history requests to gRPC messages.

use quorate_checks::history as said;
use said::{Comparison, Lease, Revision, Target, TxnOperation};

use super::api;
use super::api::compare::{CompareResult, CompareTarget, TargetUnion};
use super::api::request_op::Request as Inner;
use super::api::watch_create_request::FilterType;

/// Converts a put.
pub fn put(ask: &said::PutRequest) -> api::PutRequest {
    api::PutRequest {
        key: ask.key.to_vec(),
        value: ask.value.to_vec(),
        lease: ask.lease.map_or(0, Lease::id),
        prev_kv: ask.prev_kv,
        ignore_value: ask.ignore_value,
        ignore_lease: ask.ignore_lease,
    }
}

/// Converts a range request.
pub fn range(ask: &said::RangeRequest) -> api::RangeRequest {
    let number = |revision: Option<Revision>| revision.map_or(0, |revision| revision.0);
    api::RangeRequest {
        key: ask.key.to_vec(),
        range_end: ask.range_end.to_vec(),
        limit: ask.limit.map_or(0, |limit| i64::try_from(limit.get()).unwrap_or(i64::MAX)),
        revision: number(ask.revision),
        serializable: ask.serializable,
        count_only: ask.count_only,
        keys_only: ask.keys_only,
        min_mod_revision: number(ask.min_mod_revision),
        max_mod_revision: number(ask.max_mod_revision),
        min_create_revision: number(ask.min_create_revision),
        max_create_revision: number(ask.max_create_revision),
        ..Default::default()
    }
}

/// Converts a delete.
pub fn delete(ask: &said::DeleteRangeRequest) -> api::DeleteRangeRequest {
    api::DeleteRangeRequest {
        key: ask.key.to_vec(),
        range_end: ask.range_end.to_vec(),
        prev_kv: ask.prev_kv,
    }
}

/// Converts a transaction.
pub fn txn(ask: &said::TxnRequest) -> api::TxnRequest {
    api::TxnRequest {
        compare: ask.compare.iter().map(compare).collect(),
        success: ask.success.iter().map(operation).collect(),
        failure: ask.failure.iter().map(operation).collect(),
    }
}

/// Converts a watch create request.
pub fn watch(ask: &said::WatchRequest) -> api::WatchCreateRequest {
    let no_put = ask.no_put.then_some(FilterType::Noput);
    let no_delete = ask.no_delete.then_some(FilterType::Nodelete);
    api::WatchCreateRequest {
        key: ask.key.to_vec(),
        range_end: ask.range_end.to_vec(),
        start_revision: ask.start_revision.map_or(0, |revision| revision.0),
        progress_notify: ask.progress_notify,
        filters: no_put.into_iter().chain(no_delete).map(i32::from).collect(),
        prev_kv: ask.prev_kv,
        watch_id: ask.watch_id.unwrap_or(0),
        fragment: ask.fragment,
    }
}

fn operation(ask: &TxnOperation) -> api::RequestOp {
    let request = match ask {
        TxnOperation::Put(ask) => Inner::RequestPut(put(ask)),
        TxnOperation::Range(ask) => Inner::RequestRange(range(ask)),
        TxnOperation::DeleteRange(ask) => Inner::RequestDeleteRange(delete(ask)),
        TxnOperation::Txn(ask) => Inner::RequestTxn(txn(ask)),
    };
    api::RequestOp { request: Some(request) }
}

fn compare(ask: &said::Compare) -> api::Compare {
    let (target, with) = match &ask.target {
        Target::Version(version) => (CompareTarget::Version, TargetUnion::Version(*version)),
        Target::CreateRevision(at) => (CompareTarget::Create, TargetUnion::CreateRevision(at.0)),
        Target::ModRevision(at) => (CompareTarget::Mod, TargetUnion::ModRevision(at.0)),
        Target::Value(value) => (CompareTarget::Value, TargetUnion::Value(value.to_vec())),
        Target::Lease(lease) => (CompareTarget::Lease, TargetUnion::Lease(*lease)),
    };
    let result = match ask.result {
        Comparison::Equal => CompareResult::Equal,
        Comparison::Greater => CompareResult::Greater,
        Comparison::Less => CompareResult::Less,
        Comparison::NotEqual => CompareResult::NotEqual,
    };
    api::Compare {
        result: result.into(),
        target: target.into(),
        key: ask.key.to_vec(),
        target_union: Some(with),
        range_end: ask.range_end.to_vec(),
    }
}
