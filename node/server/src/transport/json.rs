//! Routes requests of the JSON gateway to the gRPC services.

use std::sync::Arc;

use http::header::{AUTHORIZATION, CONTENT_LENGTH, HeaderMap, HeaderName, ORIGIN};
use http::{Method as HttpMethod, Request, Response, Uri};
use hyper::body::Incoming;
use quorate_common::grpc::deadline::{self, TIMEOUT, timeout};
use quorate_common::grpc::request_body::Source;
use quorate_common::grpc::schema::Method;
use quorate_common::http::websocket;
use quorate_common::net::remote::Remote;
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::body::Body;

use super::ClientPort;
use crate::http::gateway::requests::{self, JsonRequests};
use crate::http::gateway::{paths, responses};

/// Prefix of the HTTP headers that are forwarded as gRPC metadata.
const METADATA_PREFIX: &str = "grpc-metadata-";

/// Serves a gateway request, over HTTP or a websocket.
pub async fn serve(
    port: ClientPort,
    request: Request<Incoming>,
    mut remote: Arc<Remote>,
) -> Response<Body> {
    let (path, headers) = (request.uri().path(), request.headers());
    let Some(method) = paths::method(path) else {
        let text = format!("Not Found: unknown method {path}");
        return responses::failure(&Status::not_found(text), false);
    };
    let mut metadata = metadata(headers);
    if headers.contains_key(ORIGIN) {
        remote = remote.without_certificate();
    }
    if websocket::is_upgrade(headers) {
        // Browsers do not apply CORS to websockets, so the server must check the origin.
        if headers.get(ORIGIN).is_some_and(|origin| !port.allows_origin(origin)) {
            let text = "--cors does not allow this origin to use the gateway";
            return responses::failure(&Status::permission_denied(text), false);
        }
        websocket::read_token(headers, &mut metadata);
        let limit = requests::max_json_bytes(port.limit());
        return websocket::open(request, (port.share(), limit), move |body| async move {
            call(&port, method, metadata, (body, None), &remote).await
        });
    }
    if request.method() != HttpMethod::POST {
        let text = format!("Method Not Allowed: {path} takes POST, not {}", request.method());
        return responses::failure(&Status::unimplemented(text), false);
    }
    let length = headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    let body = Body::new(request.into_body());
    call(&port, method, metadata, (body, length), &remote).await
}

/// Calls `method` with a JSON body. `length` is the content length, if known.
async fn call(
    port: &ClientPort,
    method: &'static Method,
    metadata: HeaderMap,
    (body, length): (Body, Option<usize>),
    remote: &Arc<Remote>,
) -> Response<Body> {
    let deadline = match parse_deadline(&metadata) {
        Ok(deadline) => deadline,
        Err(status) => return responses::failure(&status, false),
    };
    let requests = JsonRequests::new(body, method, port.limit(), length);
    let mut call = Request::new(Source::Json(Box::new(requests)));
    *call.uri_mut() = Uri::from_static(method.path);
    *call.headers_mut() = metadata;
    let response = async {
        // The error type is `Infallible`.
        let Ok(response) = port.call(call, remote).await;
        responses::transcode(response, method, deadline).await
    };
    match deadline {
        Some(deadline) => timeout_at(deadline, response)
            .await
            .unwrap_or_else(|_| responses::failure(&deadline::exceeded(), method.is_stream)),
        None => response.await,
    }
}

/// Returns the deadline set by `grpc-timeout`, if any.
fn parse_deadline(metadata: &HeaderMap) -> Result<Option<Instant>, Status> {
    let Some(text) = metadata.get(&TIMEOUT).filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    let Some(timeout) = timeout(metadata) else {
        let text = String::from_utf8_lossy(text.as_bytes());
        let text = format!(
            "invalid grpc-timeout: {text}; it must be a number and one of H, M, S, m, u, n"
        );
        return Err(Status::invalid_argument(text));
    };
    // Treat a deadline that overflows as no deadline.
    Ok(Instant::now().checked_add(timeout))
}

/// Extracts the gRPC metadata: the token, the timeout and all `grpc-metadata-` headers.
fn metadata(headers: &HeaderMap) -> HeaderMap {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        let name = match name.as_str().strip_prefix(METADATA_PREFIX) {
            Some(rest) => HeaderName::try_from(rest).ok(),
            None => [&AUTHORIZATION, &TIMEOUT].into_iter().find(|own| *own == name).cloned(),
        };
        if let Some(name) = name {
            metadata.insert(name, value.clone());
        }
    }
    metadata
}
