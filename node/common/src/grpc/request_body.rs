//! The body of a client's request: a large message is read when there is room for it.
//!
//! ```text
//!   flag, length | message | flag, length | mess..      gRPC frames, in pieces of any size
//!                          |   the length decides whether the body goes on
//! ```
//! The message of a call counts until it is answered, one of a stream until the next one is wanted. The text
//! of the JSON gateway takes room by itself, and becomes such frames (`node/server/src/http/gateway/requests.rs`).
//!
//! Not here: how much room there is, and for how long to wait (core's `Receiving`).

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use futures_util::stream::{BoxStream, StreamExt};
use http::{HeaderMap, HeaderName};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use quorate_core::api::Unavailable;
use quorate_core::limits::{RECEIVING_BYTES, RECEIVING_TIME, Receiving, Room, Ticket};
use quorate_core::types::Ticks;
use tokio::time::{Sleep, sleep};
use tonic::Status;

use super::framing::{Messages, PREFIX};
use super::gzip;
use super::protocol::status;
use crate::clock::TICK;
use crate::metrics::values::Counter;

static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// The large requests of all clients.
#[derive(Clone)]
pub struct AllReceived(Arc<Mutex<Receiving>>);

/// What a request takes of their room. It is free again when the last copy is dropped.
#[derive(Clone)]
pub struct Share(Arc<Taken>);

struct Taken {
    ticket: Mutex<Option<Ticket>>,
    all: AllReceived,
}

/// Where the messages of a request come from.
pub enum Source {
    /// A client that speaks gRPC.
    Grpc(Incoming),
    /// One that compresses its messages with gzip.
    Gzip(BoxStream<'static, Result<Bytes, Status>>),
    /// One that speaks JSON.
    Json(Box<dyn Transcoded>),
}

/// A request body in another format that is converted to gRPC messages as it arrives.
pub trait Transcoded: Send {
    /// Charges the buffered input to `share`.
    fn count_in(&mut self, share: Share);

    /// Polls for the next message, including its gRPC prefix.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>>;
}

/// The body of one request.
pub struct Received {
    body: Source,
    messages: Messages,
    /// Whether there may be more than one.
    takes_stream: bool,
    /// Where they are counted, if they are.
    counter: Option<Arc<Counter>>,
    share: Share,
    /// The largest message that is decoded. Larger ones take no room.
    limit: usize,
    /// A piece that was looked at, and is still to be handed out.
    seen: Option<Bytes>,
    /// A piece whose message waits for room.
    held: Option<(Bytes, Waiting)>,
    /// When the present message must be whole, if it is large; and the request, unless it is a stream.
    due: Option<Pin<Box<Sleep>>>,
}

struct Waiting {
    pause: Pin<Box<Sleep>>,
    /// How long it will have waited after that.
    time: Ticks,
}

impl Default for AllReceived {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Receiving::new(RECEIVING_BYTES))))
    }
}

impl AllReceived {
    /// Has a body wait for room. The share is to be kept until the request is answered. Messages of
    /// more than `limit` bytes will be refused by the decoder. All are counted, if there is a
    /// `counter`. If `headers` announce gzip, the body is decompressed and that header is removed.
    pub fn receive(
        &self,
        headers: &mut HeaderMap,
        body: Source,
        limit: usize,
        takes_stream: bool,
        counter: Option<Arc<Counter>>,
    ) -> (Received, Share) {
        let share = self.share();
        let body = match body {
            Source::Grpc(body) if headers.get(&ENCODING).is_some_and(|name| name == "gzip") => {
                headers.remove(&ENCODING);
                Source::Gzip(gzip::messages(body, limit, takes_stream, share.clone()))
            }
            Source::Json(mut requests) => {
                requests.count_in(share.clone());
                Source::Json(requests)
            }
            Source::Grpc(_) | Source::Gzip(_) => body,
        };
        let received = Received {
            body,
            messages: Messages::default(),
            takes_stream,
            counter,
            share: share.clone(),
            limit,
            seen: None,
            held: None,
            due: None,
        };
        (received, share)
    }

    /// The share of a request that is read in another way. It takes no room yet.
    pub fn share(&self) -> Share {
        Share(Arc::new(Taken { ticket: Mutex::default(), all: self.clone() }))
    }

    fn lock(&self) -> MutexGuard<'_, Receiving> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Share {
    /// Gives its room back.
    pub fn leave(&self) {
        self.0.leave();
    }

    /// Waits for room for a message, in the place of the one before.
    pub async fn enter(&self, bytes: usize) -> Result<(), Status> {
        let mut waited = Ticks(0);
        loop {
            match self.0.enter(bytes, waited) {
                Room::Enter => return Ok(()),
                Room::Wait(time) => {
                    after(time).await;
                    waited = Ticks(waited.0 + time.0);
                }
                Room::Refuse(why) => return Err(status(why)),
            }
        }
    }
}

impl Taken {
    /// Asks for room for a message: at first in the place of the one before, and again when it has `waited`.
    fn enter(&self, bytes: usize, waited: Ticks) -> Room {
        if waited == Ticks(0) {
            self.leave();
        }
        if !Receiving::counts(bytes) {
            return Room::Enter;
        }
        let (mut held, mut all) = (self.ticket(), self.all.lock());
        let ticket = match held.take().map_or_else(|| all.arrive(bytes), Ok) {
            Ok(ticket) => ticket,
            Err(why) => return Room::Refuse(why),
        };
        let room = all.room(&ticket, waited);
        match room {
            Room::Enter | Room::Wait(_) => *held = Some(ticket),
            Room::Refuse(_) => all.leave(ticket),
        }
        room
    }

    fn leave(&self) {
        if let Some(ticket) = self.ticket().take() {
            self.all.lock().leave(ticket);
        }
    }

    fn ticket(&self) -> MutexGuard<'_, Option<Ticket>> {
        self.ticket.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        self.leave();
    }
}

impl Received {
    /// Waits for the only message of a request and for its end. None if it comes in several pieces, compressed
    /// or too large: then all of it can still be read.
    pub async fn only_message(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(piece) = self.frame().await else { return Ok(None) };
        let Ok(mut bytes) = piece?.into_data() else { return Ok(None) };
        let is_only = self.messages.count == 1 && self.messages.is_whole();
        let is_plain = bytes.first() == Some(&0);
        if !is_only || !is_plain || self.messages.length() > self.limit {
            self.seen = Some(bytes);
            return Ok(None);
        }
        while !self.is_end_stream() {
            let Some(more) = self.frame().await else { break };
            more?;
        }
        bytes.advance(PREFIX);
        Ok(Some(bytes))
    }

    async fn frame(&mut self) -> Option<Result<Frame<Bytes>, Status>> {
        poll_fn(|context| Pin::new(&mut *self).poll_frame(context)).await
    }

    /// Hands a piece out if there is room for the message that begins in it.
    fn admit(
        &mut self,
        bytes: Bytes,
        length: usize,
        waited: Ticks,
    ) -> Result<Option<Bytes>, Status> {
        let length = if length > self.limit { 0 } else { length };
        match self.share.0.enter(length, waited) {
            Room::Enter => {
                let is_large = Receiving::counts(length);
                self.due = is_large.then(|| after(RECEIVING_TIME));
                Ok(Some(bytes))
            }
            Room::Wait(time) => {
                let pause = after(time);
                let time = Ticks(waited.0 + time.0);
                self.held = Some((bytes, Waiting { pause, time }));
                Ok(None)
            }
            Room::Refuse(why) => Err(status(why)),
        }
    }
}

impl Received {
    /// More bytes have come. Returns the length of the last message that begins in them.
    fn note(&mut self, bytes: &[u8]) -> Result<Option<usize>, Status> {
        let before = self.messages.count;
        let begun = self.messages.add(bytes);
        if let Some(counter) = &self.counter {
            counter.add(self.messages.count - before);
        }
        // It would take the room of the first one, which is still in memory.
        if self.messages.count > 1 && !self.takes_stream {
            return Err(second_message());
        }
        Ok(begun.filter(|_| self.needs_room()))
    }

    /// The other sources admit their messages themselves.
    fn needs_room(&self) -> bool {
        matches!(self.body, Source::Grpc(_))
    }

    /// Whether it is a stream, all of whose messages were handed out whole.
    fn is_between_messages(&self) -> bool {
        self.takes_stream && self.messages.is_whole() && self.held.is_none()
    }

    /// Waits until the present message should have come whole; for ever, if it has, or is small.
    fn poll_due(&mut self, context: &mut Context<'_>) -> Poll<Status> {
        let has_come = self.is_between_messages();
        match &mut self.due {
            Some(due) if !has_come => {
                ready!(due.as_mut().poll(context));
                Poll::Ready(status(Unavailable::Timeout))
            }
            Some(_) | None => Poll::Pending,
        }
    }
}

impl Source {
    fn poll_frame(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        match self {
            Self::Grpc(body) => {
                Pin::new(body).poll_frame(context).map_err(|error| Status::from_error(error.into()))
            }
            Self::Gzip(messages) => messages.poll_next_unpin(context).map_ok(Frame::data),
            Self::Json(requests) => requests.poll(context).map(|it| Some(it?.map(Frame::data))),
        }
    }
}

pub(super) fn second_message() -> Status {
    Status::internal("this method accepts one message, but received a second")
}

/// Ends when so much time has passed.
pub fn after(time: Ticks) -> Pin<Box<Sleep>> {
    Box::pin(sleep(TICK * u32::try_from(time.0).unwrap_or(u32::MAX)))
}

impl Body for Received {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(bytes) = self.seen.take() {
            return Poll::Ready(Some(Ok(Frame::data(bytes))));
        }
        if self.needs_room() && self.is_between_messages() {
            self.share.leave();
        }
        loop {
            let admitted = if let Some((_, waiting)) = &mut self.held {
                ready!(waiting.pause.as_mut().poll(context));
                let Some((bytes, waiting)) = self.held.take() else { continue };
                let length = self.messages.length();
                self.admit(bytes, length, waiting.time)?
            } else {
                let frame = match self.body.poll_frame(context) {
                    Poll::Ready(Some(Ok(frame))) => frame,
                    Poll::Ready(Some(Err(status))) => return Poll::Ready(Some(Err(status))),
                    Poll::Ready(None) => return Poll::Ready(None),
                    Poll::Pending => return self.poll_due(context).map(|late| Some(Err(late))),
                };
                let bytes = match frame.into_data() {
                    Ok(bytes) => bytes,
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                };
                match self.note(&bytes)? {
                    Some(length) => self.admit(bytes, length, Ticks(0))?,
                    None => Some(bytes),
                }
            };
            if let Some(bytes) = admitted {
                return Poll::Ready(Some(Ok(Frame::data(bytes))));
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.seen.is_none()
            && self.held.is_none()
            && match &self.body {
                Source::Grpc(body) => body.is_end_stream(),
                Source::Gzip(_) | Source::Json(_) => false,
            }
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}
