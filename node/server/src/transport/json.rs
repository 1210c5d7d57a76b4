//! Routes requests of the JSON gateway to the gRPC services.
//!
//! Difference from etcd: etcd rejects client certificates that name a user, because its gateway
//! would lose the name. Here they authenticate as with gRPC, unless the request has an `Origin`
//! header: a browser may attach its user's certificate to any site's request.

use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::header::ORIGIN;
use http::{Request, Response};
use quorate_common::grpc::request_body::{Share, Source, Transcoded};
use quorate_common::http::websocket;
use quorate_common::net::remote::Remote;
use quorate_gateway::{Budget, Call, DrainedBody, JsonRequests, max_json_bytes, rejection};
use tonic::Status;
use tonic::body::Body;

use super::ClientPort;

/// Serves a gateway request, over HTTP or a websocket.
pub(crate) async fn serve(
    port: ClientPort,
    request: Request<DrainedBody>,
    mut remote: Arc<Remote>,
) -> Response<Body> {
    let mut call = match Call::new(&request) {
        Ok(call) => call,
        Err(status) => return rejection(&status),
    };
    let headers = request.headers();
    if headers.contains_key(ORIGIN) {
        remote = remote.without_certificate();
    }
    if websocket::is_upgrade(headers) {
        websocket::read_token(headers, &mut call.metadata);
        let limit = max_json_bytes(port.limit());
        return websocket::open(request, (port.share(), limit), move |json| async move {
            forward(&port, call, json, &remote).await
        });
    }
    match call.with_body_of(&request) {
        Ok(call) => forward(&port, call, Body::new(request.into_body()), &remote).await,
        Err(status) => rejection(&status),
    }
}

async fn forward(
    port: &ClientPort,
    call: Call,
    json: Body,
    remote: &Arc<Remote>,
) -> Response<Body> {
    let service = |request: Request<JsonRequests>| async move {
        let request = request.map(|requests| Source::Json(Box::new(Messages(requests))));
        // The error type is `Infallible`.
        let Ok(response) = port.call(request, remote).await;
        response
    };
    call.serve(json, port.limit(), service).await
}

/// The messages of a gateway request, for the server's admission control.
struct Messages(JsonRequests);

impl Transcoded for Messages {
    fn count_in(&mut self, share: Share) {
        self.0.charge_to(Box::new(Reservation(share)));
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        self.0.poll(context)
    }
}

struct Reservation(Share);

impl Budget for Reservation {
    fn reserve(&self, bytes: usize) -> BoxFuture<'_, Result<(), Status>> {
        self.0.enter(bytes).boxed()
    }

    fn release(&self) {
        self.0.leave();
    }

    fn stalled(&self) -> BoxFuture<'static, ()> {
        self.0.stalled()
    }
}
