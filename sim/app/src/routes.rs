//! The HTTP paths of a simulated member: gRPC, the JSON gateway, `/version` and `/health`.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{TryStreamExt, stream};
use http::header::{CONTENT_TYPE, UPGRADE};
use http::{Request, Response, StatusCode};
use http_body::Frame;
use http_body_util::{Full, StreamBody};
use quorate_gateway::{Call, JsonRequests, is_gateway_path, json_response, rejection, version};
use tonic::Status;
use tonic::body::Body;

use crate::connection::Connection;
use crate::services::MAX_MESSAGE_BYTES;

pub(crate) async fn serve(connection: Arc<Connection>, request: Request<Body>) -> Response<Body> {
    let (cluster, member) = (&connection.sim.0.cluster, connection.member);
    let content_type = request.headers().get(CONTENT_TYPE);
    let is_grpc = content_type.is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"));
    let result = match request.uri().path() {
        path if is_gateway_path(path) => gateway(&connection, request).await,
        _ if is_grpc => return connection.call(request).await,
        "/version" => {
            let version = cluster.with(|session| session.cluster_version(member)).flatten();
            Ok(json(StatusCode::OK, version::json(version)))
        }
        "/health" if cluster.with(|session| session.has_leader(member)) == Some(true) => {
            Ok(json(StatusCode::OK, r#"{"health":"true","reason":""}"#))
        }
        "/health" => {
            let body = r#"{"health":"false","reason":"RAFT NO LEADER"}"#;
            Ok(json(StatusCode::SERVICE_UNAVAILABLE, body))
        }
        path => Err(Status::unimplemented(format!(
            "{path} is not simulated; only gRPC, the JSON gateway, /version and /health are"
        ))),
    };
    result.unwrap_or_else(|status| {
        connection.observe(|it| it.on_unsupported(status.message()));
        rejection(&status)
    })
}

async fn gateway(
    connection: &Arc<Connection>,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    if request
        .headers()
        .get(UPGRADE)
        .is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"websocket"))
    {
        return Err(Status::unimplemented("WebSockets are not simulated"));
    }
    let call = Call::new(&request)?.with_body_of(&request)?;
    let service = |request: Request<JsonRequests>| Arc::clone(connection).call(request.map(frames));
    Ok(call.serve(request.into_body(), MAX_MESSAGE_BYTES, service).await)
}

fn frames(mut requests: JsonRequests) -> Body {
    let messages = stream::poll_fn(move |context| requests.poll(context));
    Body::new(StreamBody::new(messages.map_ok(Frame::data)))
}

fn json(status: StatusCode, body: impl Into<Bytes>) -> Response<Body> {
    json_response(status, Body::new(Full::new(body.into())))
}
