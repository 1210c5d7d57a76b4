//! The KV service.
//!
//! A small response is encoded at once. A large one holds references to its values, and is encoded
//! piece by piece as its client reads (`responses/`).

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use prost::Message;
use quorate_common::grpc::protocol::status;
use quorate_common::grpc::request_body::RequestBody;
use quorate_core::api::etcdserverpb::ResponseHeader;
use quorate_core::api::{Failure, Response as Applied, Unavailable};
use quorate_core::router::{Call, Request as RouterRequest, Response as RouterResponse};
use quorate_core::store::{Found, FoundTxn, LazyMessage, RecordResponse};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::BoxFuture;
use tonic::metadata::MetadataMap;

use super::unary::{self, receive, success};
use super::{caller, range_stream, unexpected};
use crate::member::Member;
use crate::member::delivery::{Delivery, is_streamed};
use crate::responses::{self, Client, FailureMode, Pieces, Pinned};

/// The path prefix of the service's methods.
const SERVICE: &str = "/etcdserverpb.KV/";

/// A response message, with its gRPC prefix if it is whole.
enum Encoded {
    Whole(Bytes),
    Lazy(LazyMessage),
}

/// Serves a request of at most `limit` bytes.
pub(crate) fn serve(
    member: Arc<Member>,
    request: Request<RequestBody>,
    limit: usize,
    client: Client,
) -> BoxFuture<Response<Body>, Infallible> {
    match request.uri().path().strip_prefix(SERVICE).unwrap_or_default() {
        "Put" => serve_unary(member, request, limit, client, RouterRequest::Put),
        "Range" => serve_unary(member, request, limit, client, RouterRequest::Range),
        "Txn" => serve_unary(member, request, limit, client, RouterRequest::Txn),
        "DeleteRange" => serve_unary(member, request, limit, client, RouterRequest::DeleteRange),
        "Compact" => serve_unary(member, request, limit, client, RouterRequest::Compact),
        "RangeStream" => Box::pin(async move {
            let response = range_stream::serve(member, request, limit, client).await;
            Ok(response.unwrap_or_else(Status::into_http))
        }),
        method => {
            let reason = format!("unknown method {method} for service etcdserverpb.KV");
            Box::pin(ready(Ok(Status::unimplemented(reason).into_http())))
        }
    }
}

fn serve_unary<Q: Message + Default + 'static>(
    member: Arc<Member>,
    request: Request<RequestBody>,
    limit: usize,
    client: Client,
    translate: fn(Q) -> RouterRequest,
) -> BoxFuture<Response<Body>, Infallible> {
    // The head stays out of the future, which is moved as a whole.
    let (head, body) = request.into_parts();
    let caller = caller(&member, &MetadataMap::from_headers(head.headers), &head.extensions);
    Box::pin(async move {
        let mut delivery = Delivery::new(Some(client));
        let result = match receive(body, limit).await.map(translate) {
            Ok(request) => {
                member.calls().call_streaming(Call { caller, request }, &mut delivery).await
            }
            Err(status) => return Ok(status.into_http()),
        };
        let (encoded, failing) = match result {
            Ok(response) => encode(&member, response, &mut delivery),
            Err(Failure::Unavailable(Unavailable::AnswerTooLarge)) => {
                return Ok(too_large(FailureMode::Applied).into_http());
            }
            Err(failure) => return Ok(status(failure).into_http()),
        };
        // A read has reserved its memory already. It could have started over, but a write cannot.
        if failing == FailureMode::Applied
            && !delivery.reservation.reserve(&member.responses, encoded.memory())
            && let Err(canceled) = Box::pin(delivery.reservation.wait()).await
        {
            return Ok(failing.status(canceled).into_http());
        }
        Ok(respond(member, encoded, delivery, failing))
    })
}

fn encode(
    member: &Member,
    response: RouterResponse,
    delivery: &mut Delivery,
) -> (Encoded, FailureMode) {
    member.metrics.keys.count_read(&response);
    let is_streamed = is_streamed(&response);
    match response {
        RouterResponse::Range(found) => {
            let header = Some(member.header().at(found.revision()));
            encode_found(found, header, is_streamed, Found::into_message)
        }
        RouterResponse::Txn(found) => {
            let header = found.header;
            encode_found(found, header, is_streamed, FoundTxn::into_message)
        }
        RouterResponse::Applied(applied) => {
            let encoded = match (delivery.omitted.take(), applied) {
                (Some(omitted), applied) => Encoded::Lazy(omitted.into_message(&applied)),
                (None, Applied::Put(put)) => Encoded::Whole(unary::encode(&put)),
                (None, Applied::Txn(txn)) => Encoded::Whole(unary::encode(&txn)),
                (None, Applied::DeleteRange(delete)) => Encoded::Whole(unary::encode(&delete)),
                (None, Applied::Compact(compact)) => Encoded::Whole(unary::encode(&compact)),
                (None, other) => unexpected("KV request", &RouterResponse::Applied(other)),
            };
            (encoded, FailureMode::Applied)
        }
        other => unexpected("KV request", &other),
    }
}

/// Encodes the result of a range or a read-only transaction.
fn encode_found<T: RecordResponse>(
    found: T,
    header: Option<ResponseHeader>,
    is_streamed: bool,
    into_message: fn(T, Option<ResponseHeader>) -> LazyMessage,
) -> (Encoded, FailureMode) {
    let encoded = match is_streamed {
        true => Encoded::Lazy(into_message(found, header)),
        false => Encoded::Whole(unary::encode_with(found.encoded_len(header), |out| {
            found.encode(header, out);
        })),
    };
    (encoded, FailureMode::Retryable)
}

fn respond(
    member: Arc<Member>,
    encoded: Encoded,
    mut delivery: Delivery,
    failing: FailureMode,
) -> Response<Body> {
    match encoded {
        Encoded::Whole(message) => success(match delivery.reservation.ticket() {
            Some(ticket) => {
                ticket.shrink(message.len());
                responses::hold(unary::body(message), Arc::clone(ticket))
            }
            None => unary::body(message),
        }),
        Encoded::Lazy(message) => {
            let Some(mut message) = responses::framed(message) else {
                return too_large(failing).into_http();
            };
            let pinned = message.take_pin().map_or(Pinned::Nothing, Pinned::Pin);
            let ticket = delivery.reservation.into_ticket(&member.responses);
            ticket.start_stream(message.held_memory());
            let mut pieces = Pieces::new(member, message, Some(Arc::clone(&ticket)), failing);
            let load_time = delivery.report.take().map(|report| pieces.complete(report));
            let body = responses::into_body(pieces.into_stream());
            let mut response =
                success(responses::supervise_and_hold(body, ticket, pinned, failing));
            load_time.map(|time| response.extensions_mut().insert(time));
            response
        }
    }
}

/// gRPC cannot carry a message of 4 GiB.
fn too_large(failing: FailureMode) -> Status {
    match failing {
        FailureMode::Retryable => Status::resource_exhausted("the response is larger than 4 GiB"),
        FailureMode::Applied => {
            Status::internal("the request was applied, but its response is larger than 4 GiB")
        }
    }
}

impl Encoded {
    fn memory(&self) -> usize {
        match self {
            Self::Whole(message) => message.len(),
            Self::Lazy(message) => message.memory(),
        }
    }
}
