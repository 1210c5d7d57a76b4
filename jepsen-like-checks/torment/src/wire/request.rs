//! Converts history requests to gRPC messages.

use history::{Comparison, Lease, Revision, Target, TxnOperation};
use quorate_checks::history;

use super::api;
use super::api::compare::{CompareResult, CompareTarget, TargetUnion};
use super::api::request_op::Request as Inner;
use super::api::watch_create_request::FilterType;

/// Converts a put.
pub(crate) fn put(source: &history::PutRequest) -> api::PutRequest {
    api::PutRequest {
        key: source.key.to_vec(),
        value: source.value.to_vec(),
        lease: source.lease.map_or(0, Lease::id),
        prev_kv: source.prev_kv,
        ignore_value: source.ignore_value,
        ignore_lease: source.ignore_lease,
    }
}

/// Converts a range request.
pub(crate) fn range(source: &history::RangeRequest) -> api::RangeRequest {
    let number = |revision: Option<Revision>| revision.map_or(0, |revision| revision.0);
    api::RangeRequest {
        key: source.key.to_vec(),
        range_end: source.range_end.to_vec(),
        limit: source.limit.map_or(0, |limit| i64::try_from(limit.get()).unwrap_or(i64::MAX)),
        revision: number(source.revision),
        serializable: source.serializable,
        count_only: source.count_only,
        keys_only: source.keys_only,
        min_mod_revision: number(source.min_mod_revision),
        max_mod_revision: number(source.max_mod_revision),
        min_create_revision: number(source.min_create_revision),
        max_create_revision: number(source.max_create_revision),
        ..Default::default()
    }
}

/// Converts a delete.
pub(crate) fn delete(source: &history::DeleteRangeRequest) -> api::DeleteRangeRequest {
    api::DeleteRangeRequest {
        key: source.key.to_vec(),
        range_end: source.range_end.to_vec(),
        prev_kv: source.prev_kv,
    }
}

/// Converts a transaction.
pub(crate) fn txn(source: &history::TxnRequest) -> api::TxnRequest {
    api::TxnRequest {
        compare: source.compare.iter().map(compare).collect(),
        success: source.success.iter().map(operation).collect(),
        failure: source.failure.iter().map(operation).collect(),
    }
}

/// Converts a watch create request.
pub(crate) fn watch(source: &history::WatchRequest) -> api::WatchCreateRequest {
    let no_put = source.no_put.then_some(FilterType::Noput);
    let no_delete = source.no_delete.then_some(FilterType::Nodelete);
    api::WatchCreateRequest {
        key: source.key.to_vec(),
        range_end: source.range_end.to_vec(),
        start_revision: source.start_revision.map_or(0, |revision| revision.0),
        progress_notify: source.progress_notify,
        filters: no_put.into_iter().chain(no_delete).map(i32::from).collect(),
        prev_kv: source.prev_kv,
        watch_id: source.watch_id.unwrap_or(0),
        fragment: source.fragment,
    }
}

fn operation(source: &TxnOperation) -> api::RequestOp {
    let request = match source {
        TxnOperation::Put(source) => Inner::RequestPut(put(source)),
        TxnOperation::Range(source) => Inner::RequestRange(range(source)),
        TxnOperation::DeleteRange(source) => Inner::RequestDeleteRange(delete(source)),
        TxnOperation::Txn(source) => Inner::RequestTxn(txn(source)),
    };
    api::RequestOp { request: Some(request) }
}

fn compare(source: &history::Compare) -> api::Compare {
    let (target, operand) = match &source.target {
        Target::Version(version) => (CompareTarget::Version, TargetUnion::Version(*version)),
        Target::CreateRevision(at) => (CompareTarget::Create, TargetUnion::CreateRevision(at.0)),
        Target::ModRevision(at) => (CompareTarget::Mod, TargetUnion::ModRevision(at.0)),
        Target::Value(value) => (CompareTarget::Value, TargetUnion::Value(value.to_vec())),
        Target::Lease(lease) => (CompareTarget::Lease, TargetUnion::Lease(*lease)),
    };
    let result = match source.result {
        Comparison::Equal => CompareResult::Equal,
        Comparison::Greater => CompareResult::Greater,
        Comparison::Less => CompareResult::Less,
        Comparison::NotEqual => CompareResult::NotEqual,
    };
    api::Compare {
        result: result.into(),
        target: target.into(),
        key: source.key.to_vec(),
        target_union: Some(operand),
        range_end: source.range_end.to_vec(),
    }
}
