//! Enforces `grpc-timeout` on streams.
//!
//! Lock and election waits enforce it themselves. Other unary calls are bounded by the server's
//! request timeout, and do not pay for a second timer.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, Response};
use hyper::body::{Body as HttpBody, Frame};
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::BoxFuture;

use super::protocol::status_code;

/// The header that carries the client's timeout.
pub static TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// Returns the call's timeout, or `None` if the header is missing or malformed.
pub fn timeout(headers: &HeaderMap) -> Option<Duration> {
    quorate_core::api::read_timeout(headers.get(&TIMEOUT)?.as_bytes()).map(Duration::from_millis)
}

/// Returns the status for a call whose deadline has passed.
pub fn exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

/// Cancels a call after `timeout`, whether or not its response has begun.
pub fn enforce(
    timeout: Option<Duration>,
    response: BoxFuture<Response<Body>, Infallible>,
) -> BoxFuture<Response<Body>, Infallible> {
    let Some(deadline) = timeout.and_then(|timeout| Instant::now().checked_add(timeout)) else {
        return response;
    };
    Box::pin(async move {
        let Ok(Ok(response)) = timeout_at(deadline, response).await else {
            return Ok(exceeded().into_http());
        };
        if status_code(response.headers()).is_some() {
            return Ok(response);
        }
        let deadline = Box::pin(sleep_until(deadline));
        Ok(response.map(|body| Body::new(Expiring { body, deadline })))
    })
}

/// A body that ends with `DeadlineExceeded` unless it has ended by the deadline.
struct Expiring {
    body: Body,
    deadline: Pin<Box<Sleep>>,
}

impl HttpBody for Expiring {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.body.is_end_stream() || self.deadline.as_mut().poll(context).is_pending() {
            return Pin::new(&mut self.body).poll_frame(context);
        }
        self.body = Body::empty();
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(exceeded().add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
