//! A fast path for decoding unary requests and encoding their responses.
//!
//! ```text
//!   flag, length, message, end     decoded in place          the usual case
//!   anything else                  reassembled by tonic
//! ```
//!
//! tonic copies each message into its own buffer and boxes each step of a call. For a small
//! request, that costs more than all of the core's work.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, Response, header};
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame};
use prost::Message;
use quorate_common::grpc::codec::{Codec, decode};
use quorate_common::grpc::framing::PREFIX;
use quorate_common::grpc::protocol::GRPC_STATUS;
use quorate_common::grpc::request_body::RequestBody;
use tonic::body::Body;
use tonic::codec::Codec as _;
use tonic::{Status, Streaming};

/// Reads the only message of a request, of at most `limit` bytes.
pub(crate) async fn receive<Q: Message + Default + 'static>(
    mut body: RequestBody,
    limit: usize,
) -> Result<Q, Status> {
    match body.only_message().await? {
        Some(message) => decode(message),
        None => Box::pin(reassemble(body, limit)).await,
    }
}

async fn reassemble<Q: Message + Default + 'static>(
    body: RequestBody,
    limit: usize,
) -> Result<Q, Status> {
    let mut codec = Codec::<(), Q>::default();
    let mut messages = Streaming::new_request(codec.decoder(), body, None, Some(limit));
    let message = messages.message().await?;
    let message = message.ok_or_else(|| Status::internal("Missing request message."))?;
    messages.trailers().await?;
    Ok(message)
}

/// Encodes a small message with its gRPC prefix.
pub(crate) fn encode(message: &impl Message) -> Bytes {
    encode_with(message.encoded_len(), |out| message.encode_raw(out))
}

/// Encodes the gRPC prefix and a message of `len` bytes, which `write` appends.
pub(crate) fn encode_with(len: usize, write: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::with_capacity(PREFIX + len);
    out.put_u8(0);
    out.put_u32(u32::try_from(len).expect("a large message is sent in pieces"));
    write(&mut out);
    out.freeze()
}

/// Builds a successful gRPC response.
pub(crate) fn success(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    let grpc = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert(header::CONTENT_TYPE, grpc);
    response
}

/// Builds the body of a successful response with one encoded message.
pub(crate) fn body(message: Bytes) -> Body {
    Body::new(OneMessage { message: Some(message), ended: false }.map_err(|never| match never {}))
}

struct OneMessage {
    message: Option<Bytes>,
    ended: bool,
}

impl HttpBody for OneMessage {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let piece = self.message.take();
        self.ended = piece.is_none();
        let end = || {
            let mut trailers = HeaderMap::with_capacity(1);
            trailers.insert(GRPC_STATUS, HeaderValue::from_static("0"));
            Frame::trailers(trailers)
        };
        Poll::Ready(Some(Ok(piece.map_or_else(end, Frame::data))))
    }

    fn is_end_stream(&self) -> bool {
        self.ended
    }
}
