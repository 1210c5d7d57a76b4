//! Calls with one message each way, as nearly all calls are: both are handled in one piece.
//!
//! ```text
//!   flag, length, message, end     decoded where it lies          the usual request
//!   anything else                  put together by the library
//! ```
//! The library would copy each message into a buffer of its own, and put each step of each call into a box.
//! For a small request that takes longer than all that core does for it.
//!
//! Not here: streams, and what a request does.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, Request, Response, header};
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame};
use prost::Message;
use quorate_common::grpc::codec::{Codec, decode};
use quorate_common::grpc::framing::PREFIX;
use quorate_common::grpc::protocol::{GRPC_STATUS, status};
use quorate_common::grpc::request_body::Received;
use quorate_core::router::{
    Call, Request as RouterRequest, Reservation, Response as RouterResponse,
};
use tonic::body::Body;
use tonic::codec::Codec as _;
use tonic::codegen::BoxFuture;
use tonic::metadata::MetadataMap;
use tonic::{Status, Streaming};

use super::{caller, carry_out};
use crate::member::Member;

/// Carries out a call. `translate` makes its request one for the router, and `encode` makes the response of the
/// router's.
pub fn answer<Q: Message + Default + 'static>(
    member: Arc<Member>,
    request: Request<Received>,
    limit: usize,
    translate: fn(Q) -> RouterRequest,
    encode: fn(&Arc<Member>, RouterResponse) -> Result<Response<Body>, Status>,
) -> BoxFuture<Response<Body>, Infallible> {
    // The head stays out of the future, which is moved as a whole.
    let (head, body) = request.into_parts();
    let caller = caller(&member, &MetadataMap::from_headers(head.headers), &head.extensions);
    Box::pin(async move {
        let response = match receive(body, limit).await.map(translate) {
            Ok(request) => carry_out(&member, Call { caller, request }).await,
            Err(status) => Err(status),
        };
        Ok(response.and_then(|it| encode(&member, it)).unwrap_or_else(Status::into_http))
    })
}

/// Reads the only message of a request, of at most `limit` bytes.
pub async fn receive<Q: Message + Default + 'static>(
    mut body: Received,
    limit: usize,
) -> Result<Q, Status> {
    match body.only_message().await? {
        Some(message) => decode(message),
        None => Box::pin(put_together(body, limit)).await,
    }
}

async fn put_together<Q: Message + Default + 'static>(
    body: Received,
    limit: usize,
) -> Result<Q, Status> {
    let mut codec = Codec::<(), Q>::default();
    let mut messages = Streaming::new_request(codec.decoder(), body, None, Some(limit));
    let message = messages.message().await?;
    let message = message.ok_or_else(|| Status::internal("Missing request message."))?;
    messages.trailers().await?;
    Ok(message)
}

/// A successful response with this message.
pub fn respond(message: &impl Message) -> Result<Response<Body>, Status> {
    let size = message.encoded_len();
    let length = length(size)?;
    let mut out = BytesMut::with_capacity(PREFIX + size);
    out.put_u8(0);
    out.put_u32(length);
    message.encode_raw(&mut out);
    let mut encoded = Some(out.freeze());
    Ok(pieces(move || encoded.take()))
}

/// Like [`respond`], for a message that may be large.
pub fn respond_within_budget(
    member: &Member,
    message: &impl Message,
) -> Result<Response<Body>, Status> {
    let reservation = reserve(member, message.encoded_len())?;
    Ok(hold(respond(message)?, reservation))
}

/// Reserves memory for a response. A small one needs no reservation.
pub fn reserve(member: &Member, bytes: usize) -> Result<Option<Arc<Reservation>>, Status> {
    let reservation = member.responses.reserve(bytes).map_err(status)?;
    Ok((reservation.bytes() > 0).then(|| Arc::new(reservation)))
}

/// Holds a reservation until the connection has sent or dropped all of the response.
pub fn hold(response: Response<Body>, reservation: Option<Arc<Reservation>>) -> Response<Body> {
    struct Reserved {
        data: Bytes,
        _reservation: Arc<Reservation>,
    }

    impl AsRef<[u8]> for Reserved {
        fn as_ref(&self) -> &[u8] {
            &self.data
        }
    }

    let Some(reservation) = reservation else { return response };
    let attach =
        move |data| Bytes::from_owner(Reserved { data, _reservation: Arc::clone(&reservation) });
    response.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&attach))))
}

/// The length of a message, as gRPC puts it before the message.
pub fn length(size: usize) -> Result<u32, Status> {
    u32::try_from(size).map_err(|_| Status::resource_exhausted("the response is larger than 4 GiB"))
}

/// A successful response of gRPC.
pub fn success(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    let grpc = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert(header::CONTENT_TYPE, grpc);
    response
}

/// A successful response with one message, whose encoded pieces `next` makes when there is room for them.
pub fn pieces(next: impl FnMut() -> Option<Bytes> + Send + Unpin + 'static) -> Response<Body> {
    success(Body::new(Pieces { next, ended: false }.map_err(|never| match never {})))
}

struct Pieces<F> {
    next: F,
    ended: bool,
}

impl<F: FnMut() -> Option<Bytes> + Unpin> HttpBody for Pieces<F> {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let piece = (self.next)();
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
