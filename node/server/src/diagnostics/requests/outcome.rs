//! The result of a logged request, and what it changed.

use http::{HeaderMap, StatusCode};
use quorate_common::grpc::protocol::status;
use quorate_core::api::etcdserverpb::response_op::Response as Operation;
use quorate_core::api::etcdserverpb::{ResponseHeader, TxnResponse, WatchCreateRequest};
use quorate_core::api::{RequestError, Response as Applied, Subject, V2Reason, V2Response};
use quorate_core::router::Response;
use quorate_core::store::{RecordResponse, Store};
use quorate_core::watch::{CreateRequest, WatchRejection};
use tonic::{Code, Status};

use super::describe::truncated;
use crate::metrics::calls::code_name;

/// What the client received.
pub(crate) struct Outcome {
    /// The name of the gRPC code or HTTP status.
    pub result: &'static str,
    pub error: Option<String>,
}

/// The details of a response that the line shows.
#[derive(Clone, Copy, Default)]
pub(crate) struct Effect {
    /// The revision in the response's header, or the index of the v2 API.
    pub revision: Option<i64>,
    /// Whether a transaction's comparisons held.
    pub succeeded: Option<bool>,
    /// The number of deleted keys.
    pub deleted: Option<i64>,
    /// The ID of a granted lease.
    pub lease: Option<i64>,
    /// Its cause is omitted, because it quotes values, which must not be logged.
    pub v2_error: Option<V2Reason>,
    is_write: bool,
}

impl Outcome {
    pub(crate) fn canceled() -> Self {
        Self::of_code(Code::Cancelled)
    }

    /// Reads the gRPC status. Omits the error of an undecodable request, because it may quote
    /// values.
    pub(crate) fn of_grpc(headers: &HeaderMap, was_decoded: bool) -> Self {
        match Status::from_header_map(headers) {
            None => Self::of_code(Code::Ok),
            Some(status) if was_decoded => Self::of_status(&status),
            // The transport translates tonic's code for an oversized message.
            Some(status) if status.code() == Code::OutOfRange => {
                Self::of_code(Code::ResourceExhausted)
            }
            Some(status) => Self::of_code(status.code()),
        }
    }

    pub(crate) fn of_http(status: StatusCode) -> Self {
        let status = if status.is_success() { StatusCode::OK } else { status };
        Self { result: status.canonical_reason().unwrap_or_default(), error: None }
    }

    fn of_code(code: Code) -> Self {
        Self { result: code_name(code), error: None }
    }

    fn of_status(status: &Status) -> Self {
        Self { error: Some(truncated(status.message()).to_owned()), ..Self::of_code(status.code()) }
    }
}

/// Predicts the hub's response to a create request, from the store's current state.
pub(crate) fn of_watch(
    store: &Store,
    client: &Subject,
    create: &WatchCreateRequest,
) -> (Outcome, Effect) {
    let permitted = CreateRequest::read(create).and_then(|it| {
        store.auth().permit_watch(client, it.keys.range()).map_err(WatchRejection::Denied)
    });
    let is_compacted = (1..store.compact_revision()).contains(&create.start_revision);
    let outcome = match permitted {
        Ok(()) if is_compacted => Outcome::of_status(&status(RequestError::Compacted)),
        Ok(()) => Outcome::of_code(Code::Ok),
        Err(WatchRejection::Denied(rejection)) => Outcome::of_status(&status(rejection)),
        Err(
            invalid @ (WatchRejection::EmptyRange
            | WatchRejection::NegativeStart
            | WatchRejection::DuplicateId),
        ) => Outcome::of_status(&Status::invalid_argument(invalid.reason())),
    };
    (outcome, Effect { revision: Some(store.revision()), ..Effect::default() })
}

impl Effect {
    /// Notes a response. Of the calls that make up a lock request, the first write is kept.
    pub(crate) fn note(&mut self, response: &Response) {
        if self.is_write {
            return;
        }
        *self = match response {
            Response::Applied(applied) => Self { is_write: true, ..Self::of_write(applied) },
            Response::Range(found) => Self { revision: Some(found.revision()), ..Self::default() },
            Response::Txn(found) => Self::at(found.header),
            Response::TimeToLive(lease) => Self::at(lease.header),
            Response::Leases(leases) => Self::at(leases.header),
            Response::Status(status) => Self::at(status.header),
            Response::Hash(hash) => Self::at(hash.header),
            Response::HashKv(hash) => Self::at(hash.header),
            Response::V2(reply) => Self::of_v2(reply),
            Response::KeepAlive(_)
            | Response::Members(_)
            | Response::Alarms(_)
            | Response::Moved
            | Response::Permitted
            | Response::Stream(_)
            | Response::LoggedIn(..)
            | Response::AuthStatus(_)
            | Response::Users(_)
            | Response::User(_)
            | Response::Roles(_)
            | Response::Role(_) => return,
        };
    }

    fn of_write(applied: &Applied) -> Self {
        match applied {
            Applied::Put(put) => Self::at(put.header),
            Applied::DeleteRange(delete) => {
                Self { deleted: Some(delete.deleted), ..Self::at(delete.header) }
            }
            Applied::Txn(txn) => Self {
                succeeded: Some(txn.succeeded),
                deleted: Some(deleted_by(txn)).filter(|deleted| *deleted > 0),
                ..Self::at(txn.header)
            },
            Applied::Compact(compact) => Self::at(compact.header),
            Applied::LeaseGrant(grant) => Self { lease: Some(grant.id), ..Self::at(grant.header) },
            Applied::LeaseRevoke(revoke) => Self::at(revoke.header),
            Applied::Alarm(alarm) => Self::at(alarm.header),
            Applied::Downgrade(downgrade) => Self::at(downgrade.header),
            Applied::Auth(header)
            | Applied::LoggedIn { header, .. }
            | Applied::Members { header, .. } => Self::at(*header),
            Applied::V2(response) => Self::of_v2(response),
            Applied::Done => Self::default(),
        }
    }

    fn of_v2(response: &V2Response) -> Self {
        let v2_error = response.outcome.as_ref().err().map(|rejection| rejection.reason);
        Self { revision: i64::try_from(response.index).ok(), v2_error, ..Self::default() }
    }

    /// Responses of the cluster service have the revision 0.
    fn at(header: Option<ResponseHeader>) -> Self {
        let revision = header.map(|header| header.revision).filter(|revision| *revision > 0);
        Self { revision, ..Self::default() }
    }
}

fn deleted_by(txn: &TxnResponse) -> i64 {
    let deleted = |operation: &Operation| match operation {
        Operation::ResponseDeleteRange(delete) => delete.deleted,
        Operation::ResponseTxn(nested) => deleted_by(nested),
        Operation::ResponseRange(_) | Operation::ResponsePut(_) => 0,
    };
    txn.responses.iter().filter_map(|operation| operation.response.as_ref()).map(deleted).sum()
}
