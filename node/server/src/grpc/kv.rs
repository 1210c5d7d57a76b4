//! The service of keys and values.
//!
//! Not here: what a range finds (`range.rs`, `range_stream.rs`).

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use http::{Request, Response};
use quorate_common::grpc::request_body::Received;
use quorate_core::api::Response as Applied;
use quorate_core::router::{Request as RouterRequest, Response as RouterResponse};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::BoxFuture;

use super::unary::{answer, respond, respond_within_budget};
use super::{range, range_stream, unexpected};
use crate::member::Member;

/// What stands before the method in the path of a call.
const SERVICE: &str = "/etcdserverpb.KV/";

/// Carries out a request of at most `limit` bytes.
pub fn serve(
    member: Arc<Member>,
    request: Request<Received>,
    limit: usize,
) -> BoxFuture<Response<Body>, Infallible> {
    match request.uri().path().strip_prefix(SERVICE).unwrap_or_default() {
        "Put" => answer(member, request, limit, RouterRequest::Put, put),
        "Range" => answer(member, request, limit, RouterRequest::Range, range::respond),
        "Txn" => answer(member, request, limit, RouterRequest::Txn, txn),
        "DeleteRange" => answer(member, request, limit, RouterRequest::DeleteRange, deletion),
        "Compact" => answer(member, request, limit, RouterRequest::Compact, compaction),
        "RangeStream" => Box::pin(async move {
            let response = range_stream::answer(&member, request, limit).await;
            Ok(response.unwrap_or_else(Status::into_http))
        }),
        method => {
            let why = format!("unknown method {method} for service etcdserverpb.KV");
            Box::pin(ready(Ok(Status::unimplemented(why).into_http())))
        }
    }
}

fn put(member: &Arc<Member>, response: RouterResponse) -> Result<Response<Body>, Status> {
    match response {
        RouterResponse::Applied(Applied::Put(put)) => respond_within_budget(member, &put),
        other => unexpected("put", &other),
    }
}

fn txn(member: &Arc<Member>, response: RouterResponse) -> Result<Response<Body>, Status> {
    match response {
        RouterResponse::Applied(Applied::Txn(txn)) => respond_within_budget(member, &txn),
        RouterResponse::Txn(found) => range::respond_with(member, found.header, found),
        other => unexpected("transaction", &other),
    }
}

fn deletion(member: &Arc<Member>, response: RouterResponse) -> Result<Response<Body>, Status> {
    match response {
        RouterResponse::Applied(Applied::DeleteRange(deleted)) => {
            respond_within_budget(member, &deleted)
        }
        other => unexpected("delete", &other),
    }
}

fn compaction(_: &Arc<Member>, response: RouterResponse) -> Result<Response<Body>, Status> {
    match response {
        RouterResponse::Applied(Applied::Compact(compacted)) => respond(&compacted),
        other => unexpected("compaction", &other),
    }
}
