//! The Watch service, which connects client streams to the watch hub.
//!
//! ```text
//!   requests --decoded--> hub's inbox        stream's queue --bytes--> response
//! ```
//! Watchers share the encoded events, which a generated gRPC service does not allow. So this service
//! is written by hand: it decodes requests with the common codec and passes the bytes of the queue
//! to HTTP/2 as they are.
//!
//! As in etcd, a client that half-closes its stream still receives events.

use std::sync::Arc;

use http::{Request, Response};
use quorate_common::grpc::codec::Codec;
use quorate_common::grpc::protocol::asks_for_leader;
use quorate_common::grpc::request_body::RequestBody;
use quorate_core::api::Subject;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{WatchRequest, WatchResponse};
use quorate_core::member::Urgency;
use quorate_core::watch::{CloseReason, StreamId, WatchInput};
use tonic::body::Body;
use tonic::codec::Codec as _;
use tonic::metadata::MetadataMap;
use tonic::{Status, Streaming};

use super::unary::success;
use super::{admit_stream, caller};
use crate::diagnostics::requests::{inherit, log_watch};
use crate::member::Member;
use crate::member::queues::stream::{StreamQueue, WatchBody};
use crate::member::threads::hub::HubTask;
use crate::metrics::calls::StreamKind;
use crate::responses::{Client, FailureMode, Pinned, supervise};

/// The path of the service's only method.
pub(crate) const PATH: &str = "/etcdserverpb.Watch/Watch";

/// Opens a watch stream. `limit` is the maximum size of one request.
pub(crate) async fn serve(
    member: &Arc<Member>,
    request: Request<RequestBody>,
    limit: usize,
    client: Client,
) -> Response<Body> {
    let (parts, body) = request.into_parts();
    let metadata = MetadataMap::from_headers(parts.headers);
    let subject = match admit_stream(caller(member, &metadata, &parts.extensions), member).await {
        Ok(subject) => subject,
        Err(status) => return status.into_http(),
    };
    let mut codec = Codec::<WatchResponse, WatchRequest>::default();
    let requests = Streaming::new_request(codec.decoder(), body, None, Some(limit));
    let watchers = &member.watchers;
    let queue = Arc::new(StreamQueue::new(Arc::clone(&watchers.pending)));
    let stream = watchers.next_stream_id();
    let needs_leader = asks_for_leader(&metadata);
    let open = HubTask::Open(stream, Arc::clone(&queue), needs_leader, subject.clone());
    watchers.inbox.push(open);
    let listening =
        forward_requests(requests, (stream, subject), Arc::clone(member), Arc::clone(&queue));
    let listener = tokio::spawn(inherit(listening)).abort_handle();
    let (ticket, pinned) = (member.responses.open_watch(client), Pinned::Queue(Arc::clone(&queue)));
    let body = WatchBody::new(Arc::clone(member), stream, queue);
    let body = body.for_client(listener, Arc::clone(&ticket)).into_body();
    success(supervise(body, ticket, pinned, FailureMode::Retryable))
}

/// Forwards a client's requests to the hub, in order. They are read immediately, because unread
/// ones count against the whole connection and its other streams
/// (`node/common/src/net/serve.rs`).
async fn forward_requests(
    mut requests: Streaming<WatchRequest>,
    (stream, client): (StreamId, Subject),
    member: Arc<Member>,
    queue: Arc<StreamQueue>,
) {
    let watchers = &member.watchers;
    loop {
        match requests.message().await {
            Ok(Some(request)) => {
                if let Some(RequestUnion::CreateRequest(create)) = &request.request_union {
                    member.prepare_watch(&client, create).await;
                    Box::pin(log_watch(&client, create)).await;
                }
                let Some(input) = WatchInput::of_request(stream, request) else { continue };
                if watchers.inbox.offer(HubTask::Input(input), Urgency::Immediate).is_err() {
                    watchers.inbox.push(HubTask::Input(WatchInput::Close(stream)));
                    return queue.end(Status::unavailable(CloseReason::TooManyRequests.reason()));
                }
            }
            Ok(None) => return,
            Err(status) => {
                member.metrics.calls.count_bad_stream(StreamKind::Watch, &status);
                watchers.inbox.push(HubTask::Input(WatchInput::Close(stream)));
                return queue.end(status);
            }
        }
    }
}
