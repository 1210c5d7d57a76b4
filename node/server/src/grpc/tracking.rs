//! Tracks a gRPC call to completion, so that metrics record its final status code.
//!
//! ```text
//!   response ----> status in the headers, or a complete body   the call is finished
//!             \--> streamed messages .. trailers               count them; finish at the trailers
//! ```
//!
//! A body that is dropped before its trailers records the call as abandoned.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use quorate_common::grpc::framing::Messages;
use quorate_common::grpc::protocol::status_code;
use tonic::Status;
use tonic::body::Body;

use crate::metrics::calls::Call;
use crate::responses::LoadTime;

/// A response body that counts its messages.
struct StreamBody {
    body: Body,
    messages: Messages,
    /// `None` once the call has finished.
    call: Option<Call>,
    /// For a unary call: the time until its response began, and that of loading it since.
    times: Option<(Duration, LoadTime)>,
}

/// Finishes a call, or wraps a streamed body that will. `status` is the code in the headers, if
/// any.
pub(crate) fn track_response(
    call: Call,
    status: Option<usize>,
    mut response: Response<Body>,
) -> Response<Body> {
    let times = response.extensions_mut().remove().map(|time| (call.elapsed(), time));
    if status.is_none() && (call.is_stream() || times.is_some()) {
        let (messages, call) = (Messages::default(), Some(call));
        return response.map(|body| Body::new(StreamBody { body, messages, call, times }));
    }
    call.end(status.unwrap_or_default());
    response
}

impl StreamBody {
    /// Takes the call to end it. A slow client does not add to the latency of a unary call.
    fn take_call(&mut self) -> Option<Call> {
        let mut call = self.call.take()?;
        self.times.iter().for_each(|(start, load)| call.set_elapsed(*start + load.get()));
        Some(call)
    }
}

impl Drop for StreamBody {
    fn drop(&mut self) {
        drop(self.take_call());
    }
}

impl HttpBody for StreamBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        if let Poll::Ready(Some(Ok(frame))) = &polled {
            if let Some(bytes) = frame.data_ref() {
                let before = self.messages.count;
                self.messages.add(bytes);
                let messages = self.messages.count - before;
                self.call.iter().filter(|it| it.is_stream()).for_each(|it| it.sent(messages));
            } else if let Some(trailers) = frame.trailers_ref()
                && let Some(call) = self.take_call()
            {
                call.end(status_code(trailers).unwrap_or_default());
            }
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
