//! Converts the requests of a plan into API messages.

use bytes::Bytes;
use quorate_core::api::etcdserverpb as api;
use quorate_core::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_core::api::etcdserverpb::request_op::Request as Inner;
use quorate_core::api::etcdserverpb::watch_create_request::FilterType;
use quorate_core::api::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use quorate_core::api::wire::AuthCommand;
use quorate_core::router::Request as ApiRequest;
use quorate_core::types::{LeaseId, NodeId};

use super::identity::token;
use super::observed::{Observed, ObservedByAny};
use super::users::auth_change;
use crate::plan::{
    Aspect, Compare, Delete, Filter, Keys, Lease, Name, Only, Operand, Put, PutLease, Range,
    Relation, Request, RevisionRef, Txn, TxnOp, Watch,
};
use crate::workloads::invalid::keys::NO_LEASE;

/// Builds the API request for one operation of a plan.
pub(crate) struct RequestBuilder<'a> {
    /// The client that sends the request.
    pub client: u8,
    /// The number of the operation.
    pub number: u32,
    /// What this client has seen.
    pub observed: &'a Observed,
    /// What any client has seen.
    pub observed_by_any: &'a ObservedByAny,
    /// The number of puts built so far, which makes each value unique.
    pub writes: u32,
    /// Whether values begin with their padding, so that they differ only after a long prefix.
    pub pads_in_front: bool,
}

impl RequestBuilder<'_> {
    /// Builds the API request. Returns `None` for stream operations.
    pub(crate) fn build(mut self, request: &Request) -> Option<ApiRequest> {
        Some(match request {
            Request::Put(put) => ApiRequest::Put(self.put(put)),
            Request::Delete(delete) => ApiRequest::DeleteRange(delete_range(delete)),
            Request::Range(range) => ApiRequest::Range(self.range(range)),
            Request::Txn(txn) => ApiRequest::Txn(self.txn(txn)),
            Request::Compact { at, physical } => ApiRequest::Compact(CompactionRequest {
                revision: self.revision(*at),
                physical: *physical,
            }),
            Request::Grant { lease, ttl } => {
                ApiRequest::LeaseGrant(LeaseGrantRequest { id: new_lease(*lease), ttl: *ttl })
            }
            Request::Revoke(lease) => {
                ApiRequest::LeaseRevoke(LeaseRevokeRequest { id: self.lease(*lease) })
            }
            Request::KeepAlive(lease) => ApiRequest::KeepAlive(LeaseId(self.lease(*lease))),
            Request::TimeToLive { lease, keys } => ApiRequest::TimeToLive(LeaseTimeToLiveRequest {
                id: self.lease(*lease),
                keys: *keys,
            }),
            Request::Leases => ApiRequest::Leases,
            Request::LogIn => ApiRequest::LogIn {
                user: Name::Number(self.client).user(),
                token: Some(token(self.number)),
            },
            Request::Users(change) => {
                ApiRequest::Auth(AuthCommand { change: Some(auth_change(*change, self.number)) })
            }
            Request::MoveLeader(member) => ApiRequest::MoveLeader(NodeId(u64::from(*member))),
            Request::Keep { .. }
            | Request::Watch(_)
            | Request::Cancel(_)
            | Request::Progress(_)
            | Request::Pace(..)
            | Request::Close(_) => return None,
        })
    }

    fn put(&mut self, put: &Put) -> PutRequest {
        let value = put.size.map(|size| value(self.number, self.writes, size, self.pads_in_front));
        self.writes += 1;
        let lease = match put.lease {
            PutLease::None | PutLease::Keep => 0,
            PutLease::Attach(lease) => self.lease(lease),
        };
        PutRequest {
            key: key_name(put.key),
            ignore_value: value.is_none(),
            value: value.unwrap_or_default(),
            lease,
            ignore_lease: put.lease == PutLease::Keep,
            prev_kv: put.prev,
        }
    }

    fn range(&self, range: &Range) -> RangeRequest {
        let (key, range_end) = bounds(range.keys);
        RangeRequest {
            key,
            range_end,
            limit: i64::from(range.limit),
            revision: range.at.map_or(0, |point| self.revision(point)),
            serializable: range.serializable,
            keys_only: range.only == Some(Only::Keys),
            count_only: range.only == Some(Only::Count),
            ..Default::default()
        }
    }

    fn txn(&mut self, txn: &Txn) -> TxnRequest {
        TxnRequest {
            compare: txn.compares.iter().map(|compare| self.compare(compare)).collect(),
            success: txn.success.iter().map(|step| self.step(step)).collect(),
            failure: txn.failure.iter().map(|step| self.step(step)).collect(),
        }
    }

    fn lease(&self, lease: Lease) -> i64 {
        match lease {
            Lease::Id(id) => id,
            Lease::Own => self.observed.own_lease.unwrap_or(NO_LEASE),
        }
    }

    fn revision(&self, point: RevisionRef) -> i64 {
        self.observed.revision(point, self.observed_by_any)
    }

    fn step(&mut self, step: &TxnOp) -> RequestOp {
        let request = match step {
            TxnOp::Put(put) => Inner::RequestPut(self.put(put)),
            TxnOp::Delete(delete) => Inner::RequestDeleteRange(delete_range(delete)),
            TxnOp::Range(range) => Inner::RequestRange(self.range(range)),
            TxnOp::Txn(txn) => Inner::RequestTxn(self.txn(txn)),
        };
        RequestOp { request: Some(request) }
    }

    fn compare(&self, compare: &Compare) -> api::Compare {
        let (key, range_end) = bounds(compare.keys);
        let seen = self.observed.kv(&key);
        let number = |seen: i64| match compare.operand {
            Operand::Number(number) => number,
            Operand::Seen(more) => seen + more,
        };
        let (target, operand) = match compare.aspect {
            Aspect::Version => (CompareTarget::Version, TargetUnion::Version(number(seen.version))),
            Aspect::Create => {
                (CompareTarget::Create, TargetUnion::CreateRevision(number(seen.create_revision)))
            }
            Aspect::Mod => {
                (CompareTarget::Mod, TargetUnion::ModRevision(number(seen.mod_revision)))
            }
            Aspect::Lease => (CompareTarget::Lease, TargetUnion::Lease(number(seen.lease))),
            Aspect::Value => {
                (CompareTarget::Value, TargetUnion::Value(operand_value(compare, seen.value)))
            }
        };
        api::Compare {
            result: relation(compare.relation).into(),
            target: target.into(),
            key,
            range_end,
            target_union: Some(operand),
        }
    }
}

fn delete_range(delete: &Delete) -> DeleteRangeRequest {
    let (key, range_end) = bounds(delete.keys);
    DeleteRangeRequest { key, range_end, prev_kv: delete.prev }
}

/// Returns the ID for a lease grant; 0 lets the member choose.
fn new_lease(lease: Lease) -> i64 {
    match lease {
        Lease::Id(id) => id,
        Lease::Own => 0,
    }
}

fn operand_value(compare: &Compare, seen: Bytes) -> Bytes {
    match compare.operand {
        Operand::Number(number) => Bytes::from(format!("{number}:")),
        Operand::Seen(_) => seen,
    }
}

fn relation(relation: Relation) -> CompareResult {
    match relation {
        Relation::Equal => CompareResult::Equal,
        Relation::Greater => CompareResult::Greater,
        Relation::Less => CompareResult::Less,
        Relation::NotEqual => CompareResult::NotEqual,
    }
}

/// Builds a watch request. A `start_revision` of 0 watches from now on.
pub(crate) fn watch_request(watch: &Watch, start_revision: i64) -> WatchCreateRequest {
    let (key, range_end) = bounds(watch.keys);
    let filters = match watch.without {
        None => Vec::new(),
        Some(Filter::Puts) => vec![FilterType::Noput.into()],
        Some(Filter::Deletes) => vec![FilterType::Nodelete.into()],
        Some(Filter::Both) => vec![FilterType::Noput.into(), FilterType::Nodelete.into()],
    };
    WatchCreateRequest {
        key,
        range_end,
        start_revision,
        progress_notify: watch.progress,
        filters,
        prev_kv: watch.prev,
        watch_id: watch.id.unwrap_or(0),
        fragment: watch.fragment,
    }
}

/// Converts `keys` to the API's `key` and `range_end`.
pub(crate) fn bounds(keys: Keys) -> (Bytes, Bytes) {
    match keys {
        Keys::One(key) => (key_name(key), Bytes::new()),
        Keys::Span(first, end) => (key_name(first), key_name(end)),
        Keys::From(first) => (key_name(first), Bytes::from_static(&[0])),
    }
}

/// Returns the key for a plan's key number, such as `k07`.
pub(crate) fn key_name(key: u8) -> Bytes {
    Bytes::from(format!("k{key:02}"))
}

/// Builds a unique value from the operation number, the index of the write, and padding.
fn value(number: u32, write: u32, size: u32, pads_in_front: bool) -> Bytes {
    let name = if write == 0 { format!("{number}:") } else { format!("{number}.{write}:") };
    let padding = ".".repeat((size as usize).saturating_sub(name.len()));
    Bytes::from(if pads_in_front { padding + &name } else { name + &padding })
}
