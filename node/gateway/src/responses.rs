//! Transcodes gRPC responses to HTTP with JSON.
//!
//! ```text
//!   unary, small   {"header":{..}}              with a Content-Length
//!   unary, large   {"header":{..},"kvs":[..     in chunks, as the client reads
//!   stream         {"result":{..}}              one line per message, sent immediately
//!                  {"error":{..}}               if it fails after the first message
//!   error          {"code":3,"message":".."}    with an HTTP status
//! ```
//!
//! A stream fails at the client's deadline, but a unary response is always sent in full. As in
//! etcd, a stream sends nothing, not even a status, before its first message.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, CONTENT_TYPE, WWW_AUTHENTICATE,
};
use http::{HeaderValue, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body as HttpBody, Frame};
use serde_json::{Value, json};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::body::Body;
use tonic::{Code, Status};

use crate::encode::Encoder;
use crate::frame_limit::FrameLimit;
use crate::schema::Method;

/// The approximate size of a JSON chunk.
const CHUNK_BYTES: usize = 64 << 10;
/// A 401 must name an authentication scheme (RFC 9110, section 15.5.2).
const CHALLENGE: HeaderValue = HeaderValue::from_static(r#"Bearer realm="etcd""#);
const CLIENT_CLOSED_REQUEST: u16 = 499;

/// A gRPC response body, transcoded to JSON.
struct JsonBody {
    body: Body,
    encoder: Encoder,
    is_stream: bool,
    /// The deadline of a stream.
    deadline: Option<Pin<Box<Sleep>>>,
    /// The first chunk, which was read before the response headers were sent.
    first: Option<Bytes>,
    /// Set once a response has shown to be large.
    frames: Option<FrameLimit>,
    has_begun: bool,
    has_ended: bool,
}

/// Waits for the start of a response, and transcodes it to JSON. A stream fails at `deadline`.
pub(crate) async fn transcode(
    response: Response<Body>,
    method: &'static Method,
    deadline: Option<Instant>,
) -> Response<Body> {
    let failure = |status: &Status| failure(status, method.is_stream);
    let (head, body) = response.into_parts();
    if let Some(status) = failure_in(&head.headers) {
        return failure(&status);
    }
    let encoder = Encoder::new(method);
    let is_stream = method.is_stream;
    let deadline = deadline.filter(|_| is_stream).map(|deadline| Box::pin(sleep_until(deadline)));
    let mut text = JsonBody {
        body,
        encoder,
        is_stream,
        deadline,
        first: None,
        frames: None,
        has_begun: false,
        has_ended: false,
    };
    match text.frame().await.transpose() {
        Ok(Some(frame)) => text.first = frame.into_data().ok(),
        Ok(None) => {}
        Err(status) => return failure(&status),
    }
    let is_whole = !is_stream && text.encoder.is_idle();
    json_response(
        StatusCode::OK,
        match text.first.take_if(|_| is_whole) {
            Some(whole) => Body::new(Full::new(whole)),
            None => Body::new(text),
        },
    )
}

/// Builds a JSON response, whose body may be streamed. It has etcd's CORS headers, except the
/// allowed origin, which the listener adds.
pub fn json_response(status: StatusCode, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in [
        (CONTENT_TYPE, "application/json"),
        (ACCESS_CONTROL_ALLOW_METHODS, "POST, GET, OPTIONS, PUT, DELETE"),
        (ACCESS_CONTROL_ALLOW_HEADERS, "accept, content-type, authorization"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Builds the error response to a request that does not reach a service.
pub fn rejection(status: &Status) -> Response<Body> {
    failure(status, false)
}

pub(crate) fn deadline_exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

/// Builds an error response.
pub(crate) fn failure(status: &Status, is_stream: bool) -> Response<Body> {
    let text = if is_stream { error_line(status) } else { describe(status).to_string() };
    let mut response = json_response(http_status(status.code()), Body::new(Full::from(text)));
    if response.status() == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(WWW_AUTHENTICATE, CHALLENGE);
    }
    response
}

/// Formats the last line of a stream.
fn error_line(status: &Status) -> String {
    format!("{}\n", json!({ "error": describe(status) }))
}

fn describe(status: &Status) -> Value {
    json!({ "code": status.code() as i32, "message": status.message() })
}

fn failure_in(headers: &http::HeaderMap) -> Option<Status> {
    Status::from_header_map(headers).filter(|status| status.code() != Code::Ok)
}

/// Maps a gRPC code to an HTTP status, as etcd's gateway does.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::Cancelled => StatusCode::from_u16(CLIENT_CLOSED_REQUEST).expect("it is below 1000"),
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

impl JsonBody {
    /// Returns the error line that closes a started stream, or else the error itself.
    fn fail(&mut self, status: Status) -> Result<Frame<Bytes>, Status> {
        self.has_ended = true;
        if !self.has_begun || !self.is_stream {
            return Err(status);
        }
        Ok(Frame::data(error_line(&status).into()))
    }
}

impl HttpBody for JsonBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Some(Ok(Frame::data(first))));
        }
        let permit = match &mut self.frames {
            Some(frames) => Some(ready!(frames.poll_permit(context))),
            None => None,
        };
        loop {
            let mut text = Vec::new();
            self.encoder.write(CHUNK_BYTES, &mut text);
            if !text.is_empty() {
                self.has_begun = true;
                if text.len() >= CHUNK_BYTES {
                    self.frames.get_or_insert_with(|| FrameLimit::new(1));
                }
                let data = match permit {
                    Some(permit) => permit.attach(text.into()),
                    None => text.into(),
                };
                return Poll::Ready(Some(Ok(Frame::data(data))));
            }
            if self.has_ended {
                return Poll::Ready(None);
            }
            if self.deadline.as_mut().is_some_and(|due| due.as_mut().poll(context).is_ready()) {
                return Poll::Ready(Some(self.fail(deadline_exceeded())));
            }
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(bytes) => self.encoder.push(bytes),
                    Err(frame) => {
                        let trailers = frame.into_trailers().unwrap_or_default();
                        self.has_ended = true;
                        if let Some(status) = failure_in(&trailers) {
                            return Poll::Ready(Some(self.fail(status)));
                        }
                    }
                },
                Some(Err(status)) => return Poll::Ready(Some(self.fail(status))),
                None => self.has_ended = true,
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended && self.first.is_none() && self.encoder.is_idle()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn errors_have_the_status_and_the_framing_of_etcds_gateway() {
        let canceled = failure(&Status::cancelled("stop"), true);
        assert_eq!(canceled.status(), 499);
        let line = canceled.into_body().collect().await.unwrap().to_bytes();
        assert_eq!(line, "{\"error\":{\"code\":1,\"message\":\"stop\"}}\n");
        for is_stream in [false, true] {
            let rejected = failure(&Status::unauthenticated("expired"), is_stream);
            assert_eq!(rejected.headers()[WWW_AUTHENTICATE], CHALLENGE);
        }
    }
}
