//! Range, and transactions that only read: the answer is encoded a piece at a time, as the client reads it.
//!
//! ```text
//!   records, shared with the store --piece--> HTTP/2 --piece--> client
//! ```
//! An answer may be as large as the key space. Encoded as a whole it would take that memory once more,
//! for as long as its client does not read. Evicted values are loaded one piece at a time, too.
//!
//! Not here: what is found, and its encoded form (core's `InParts`); ranges that are read page by page
//! (`range_stream.rs`).

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::{StreamExt, stream};
use http::Response;
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost::encoding::encode_varint;
use quorate_common::grpc::framing::PREFIX;
use quorate_common::grpc::protocol::status;
use quorate_core::api::etcdserverpb::ResponseHeader;
use quorate_core::api::{Failure, field_len};
use quorate_core::router::Response as RouterResponse;
use quorate_core::store::{Found, InParts, Pin, Values};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;

use super::unary::{self, pieces};
use super::unexpected;
use crate::member::Member;
use crate::member::queues::stream::trailers;

/// The tag of an answer in a message of a stream: field 1, a message.
const ANSWER: u8 = 0x0a;
/// The most bytes of pairs in a piece. Small ones cost a client that reads fast more wakeups.
const PIECE: usize = 256 << 10;
/// Room for what is around the pairs: the header, and how many there are.
const FRAME: usize = 64;
/// To give up more pairs than these takes a millisecond.
const MANY: usize = 10_000;
/// How long a slow client can delay the removal of compacted values that it has not received.
const PIN_TIMEOUT: Duration = Duration::from_secs(60);

/// What such a message is made of.
pub trait Answer: InParts + Default + Send + Unpin + 'static {}

impl<F: InParts + Default + Send + Unpin + 'static> Answer for F {}

/// A message with pairs, which is encoded a piece at a time.
pub struct PairsMessage<F: Answer = Found> {
    found: F,
    /// None in the pages of a stream before the last one.
    header: Option<ResponseHeader>,
    /// Bytes of the encoded answer.
    answer: usize,
    /// Bytes of the whole message, which has more than the answer if it belongs to a stream.
    length: u32,
    next: Piece,
}

#[derive(Clone, Copy)]
enum Piece {
    First,
    Later,
    /// All were encoded.
    None,
}

/// The response to a range.
pub fn respond(member: &Arc<Member>, response: RouterResponse) -> Result<Response<Body>, Status> {
    match response {
        RouterResponse::Range(found) => {
            respond_with(member, Some(member.header().at(found.revision())), found)
        }
        other => unexpected("range", &other),
    }
}

/// The response with what was found.
pub fn respond_with(
    member: &Arc<Member>,
    header: Option<ResponseHeader>,
    mut found: impl Answer,
) -> Result<Response<Body>, Status> {
    let (reservation, pin) = (unary::reserve(member, found.memory())?, found.take_pin());
    let length = found.encoded_len(header);
    let mut message = PairsMessage::of_length(found, header, length, length)?;
    let response = match pin {
        None => pieces(move || message.piece()),
        Some(pin) => unary::success(loading_body(Arc::clone(member), message, pin)),
    };
    Ok(unary::hold(response, reservation))
}

/// Sends a message whose later values are still in the backend.
fn loading_body(member: Arc<Member>, message: PairsMessage<impl Answer>, pin: Pin) -> Body {
    // A separate task, because the body is not polled while the client does not read.
    let (sending, finished) = oneshot::channel::<()>();
    tokio::spawn(async move {
        let _ = timeout(PIN_TIMEOUT, finished).await;
        drop(pin);
    });
    let frames = stream::unfold(Some((member, message, sending)), |state| async {
        let (member, mut message, sending) = state?;
        let (frame, state) = match message.load_piece(&member).await {
            Ok(Some(piece)) => (Frame::data(piece), Some((member, message, sending))),
            Ok(None) => (Frame::trailers(trailers(&Status::ok(""))), None),
            Err(failure) => (Frame::trailers(trailers(&status(failure))), None),
        };
        Some((Ok::<_, Infallible>(frame), state))
    });
    Body::new(StreamBody::new(frames.fuse()))
}

impl<F: Answer> PairsMessage<F> {
    /// A page of a streamed range. Only the last one has a header.
    pub fn of_stream(found: F, header: Option<ResponseHeader>) -> Result<Self, Status> {
        let answer = found.encoded_len(header);
        Self::of_length(found, header, answer, field_len(answer))
    }

    fn of_length(
        found: F,
        header: Option<ResponseHeader>,
        answer: usize,
        length: usize,
    ) -> Result<Self, Status> {
        Ok(Self { found, header, answer, length: unary::length(length)?, next: Piece::First })
    }

    async fn load_piece(&mut self, member: &Member) -> Result<Option<Bytes>, Failure> {
        let mut values = Values::deferred();
        while self.found.needs_values() {
            if values.is_waiting() {
                member.load_and_cache(&mut values).await?;
            }
            self.found.fill(&member.store(), PIECE, &mut values)?;
        }
        Ok(self.piece())
    }

    /// Encodes the next piece; none after the last one.
    pub fn piece(&mut self) -> Option<Bytes> {
        let is_first = match self.next {
            Piece::First => true,
            Piece::Later => false,
            Piece::None => return None,
        };
        // A pair is never split.
        let most = if is_first && self.found.pairs() == 1 { usize::MAX } else { PIECE };
        let mut out = BytesMut::with_capacity(PREFIX + FRAME + most.min(self.length as usize));
        if is_first {
            out.put_u8(0);
            out.put_u32(self.length);
            if self.length as usize > self.answer {
                out.put_u8(ANSWER);
                encode_varint(self.answer as u64, &mut out);
            }
        }
        let is_last = self.found.take_part(self.header.take(), PIECE, &mut out);
        self.next = if is_last { Piece::None } else { Piece::Later };
        Some(out.freeze())
    }
}

impl<F: Answer> Drop for PairsMessage<F> {
    /// What a client has left unread must not hold up a thread that serves others.
    fn drop(&mut self) {
        if self.found.pairs() > MANY
            && let Ok(runtime) = Handle::try_current()
        {
            let found = std::mem::take(&mut self.found);
            runtime.spawn_blocking(move || drop(found));
        }
    }
}
