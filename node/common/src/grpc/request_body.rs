//! A client's request body, with admission control: a large message is read only once memory is
//! reserved for it.
//!
//! ```text
//!   flag, length | message | flag, length | mess..      gRPC frames, in chunks of any size
//!                          |   the length decides whether reading continues
//! ```
//! A unary request holds its reservation until the response, and a streamed message until the next
//! one is polled. The JSON gateway makes its own reservations, and converts its input to gRPC
//! frames.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::{BoxStream, StreamExt};
use http::{HeaderMap, HeaderName};
use hyper::body::{Body, Frame, SizeHint};
use prometheus::IntCounter;
use quorate_core::api::Unavailable;
use quorate_core::limits::{
    LargeRequestAdmission, LargeRequests, RECEIVING_BYTES, Ticket, UploadTimer,
};
use quorate_core::types::Ticks;
use quorate_gateway::DrainedBody;
use tokio::time::{Sleep, sleep};
use tonic::Status;

use super::framing::{Messages, PREFIX};
use super::gzip;
use super::protocol::status;
use crate::clock::TICK;
use crate::net::traffic::Flow;

static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// The memory budget shared by the large requests of all clients.
#[derive(Clone)]
pub struct RequestBudget {
    requests: Arc<Mutex<LargeRequests>>,
    /// The connection that reservations are charged to.
    flow: Flow,
}

/// One request's reservation in the budget. Dropping the last clone releases it.
#[derive(Clone)]
pub struct Share(Arc<ShareInner>);

struct ShareInner {
    ticket: Mutex<Option<Ticket>>,
    budget: RequestBudget,
}

/// Where the messages of a request come from.
pub enum Source {
    /// A client that speaks gRPC.
    Grpc(DrainedBody),
    /// A gRPC client that compresses its messages with gzip.
    Gzip(BoxStream<'static, Result<Bytes, Status>>),
    /// A client of the JSON gateway.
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
pub struct RequestBody {
    body: Source,
    messages: Messages,
    /// Whether the method accepts more than one message.
    takes_stream: bool,
    /// The metric for received messages.
    counter: Option<IntCounter>,
    share: Share,
    /// The maximum message size. Larger messages are not decoded, so they reserve no memory.
    limit: usize,
    /// A chunk that `only_message` read but did not consume.
    peeked: Option<Bytes>,
    /// A chunk whose message is waiting for admission.
    held: Option<(Bytes, BoxFuture<'static, Result<(), Status>>)>,
    /// The deadline for receiving the current large message. For a unary call it also covers the
    /// end of the request.
    deadline: Option<BoxFuture<'static, ()>>,
}

impl Default for RequestBudget {
    fn default() -> Self {
        let requests = Arc::new(Mutex::new(LargeRequests::new(RECEIVING_BYTES)));
        Self { requests, flow: Flow::default() }
    }
}

impl RequestBudget {
    /// Returns the same budget, for a request on this connection.
    pub fn for_flow(&self, flow: Flow) -> Self {
        Self { requests: Arc::clone(&self.requests), flow }
    }

    /// Wraps `body` in admission control. The caller must keep the returned share until it
    /// responds.
    ///
    /// The decoder rejects messages larger than `limit` bytes. `counter` counts every message. If
    /// `headers` announce gzip, the body is decompressed and that header is removed.
    pub fn receive(
        &self,
        headers: &mut HeaderMap,
        body: Source,
        limit: usize,
        takes_stream: bool,
        counter: Option<IntCounter>,
    ) -> (RequestBody, Share) {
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
        let received = RequestBody {
            body,
            messages: Messages::default(),
            takes_stream,
            counter,
            share: share.clone(),
            limit,
            peeked: None,
            held: None,
            deadline: None,
        };
        (received, share)
    }

    /// Returns an empty reservation, for a request that is read without `receive`.
    pub fn share(&self) -> Share {
        Share(Arc::new(ShareInner { ticket: Mutex::default(), budget: self.clone() }))
    }

    fn lock(&self) -> MutexGuard<'_, LargeRequests> {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Share {
    /// Releases the reserved memory.
    pub fn leave(&self) {
        self.0.release();
    }

    /// Releases the previous reservation, and waits until `bytes` are reserved for the next
    /// message.
    pub async fn enter(&self, bytes: usize) -> Result<(), Status> {
        self.leave();
        if !LargeRequests::is_large(bytes) {
            return Ok(());
        }
        loop {
            match self.0.try_reserve(bytes) {
                LargeRequestAdmission::Enter => return Ok(()),
                LargeRequestAdmission::Wait(time) => after(time).await,
                LargeRequestAdmission::Refuse(error) => return Err(status(error)),
            }
        }
    }

    /// Returns a future that completes once the connection has stalled. Poll it while a message is
    /// incomplete: it also reports the progress that keeps other requests waiting.
    pub fn stalled(&self) -> BoxFuture<'static, ()> {
        let budget = self.0.budget.clone();
        Box::pin(
            async move {
                let mut timer = UploadTimer::new(budget.flow.received());
                loop {
                    // The caller has one more interval to take the bytes that came before the end.
                    let is_truncated = budget.flow.has_input_ended();
                    after(UploadTimer::INTERVAL).await;
                    let received = budget.flow.received();
                    if is_truncated || budget.lock().is_stalled(&mut timer, received) {
                        return;
                    }
                }
            }
            .fuse(),
        )
    }
}

impl ShareInner {
    fn try_reserve(&self, bytes: usize) -> LargeRequestAdmission {
        let from = self.budget.flow.uploader();
        let (mut held, mut all) = (self.ticket(), self.budget.lock());
        let mut ticket = match held.take().map_or_else(|| all.arrive(from, bytes), Ok) {
            Ok(ticket) => ticket,
            Err(error) => return LargeRequestAdmission::Refuse(error),
        };
        let admission = all.poll(&mut ticket);
        match admission {
            LargeRequestAdmission::Enter | LargeRequestAdmission::Wait(_) => *held = Some(ticket),
            LargeRequestAdmission::Refuse(_) => all.leave(ticket),
        }
        admission
    }

    fn release(&self) {
        if let Some(ticket) = self.ticket().take() {
            self.budget.lock().leave(ticket);
        }
    }

    fn ticket(&self) -> MutexGuard<'_, Option<Ticket>> {
        self.ticket.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ShareInner {
    fn drop(&mut self) {
        self.release();
    }
}

impl RequestBody {
    /// Reads the single message of a request, and waits for the end of the body.
    ///
    /// Returns `None`, consuming nothing, if the message spans several chunks, is compressed or is
    /// too large.
    pub async fn only_message(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(chunk) = self.frame().await else { return Ok(None) };
        let Ok(mut bytes) = chunk?.into_data() else { return Ok(None) };
        let is_only = self.messages.count == 1 && self.messages.is_whole();
        let is_plain = bytes.first() == Some(&0);
        if !is_only || !is_plain || self.messages.length() > self.limit {
            self.peeked = Some(bytes);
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

    /// Returns the chunk if the message that starts in it needs no reservation, or holds it back.
    fn admit(&mut self, bytes: Bytes, length: usize) -> Option<Bytes> {
        if length > self.limit || !LargeRequests::is_large(length) {
            self.share.leave();
            self.deadline = None;
            return Some(bytes);
        }
        let share = self.share.clone();
        self.deadline = Some(share.stalled());
        self.held = Some((bytes, Box::pin(async move { share.enter(length).await })));
        None
    }

    /// Tracks the message boundaries in a new chunk. Returns the length of the last message that
    /// starts in it, if that needs admission.
    fn scan_chunk(&mut self, bytes: &[u8]) -> Result<Option<usize>, Status> {
        let before = self.messages.count;
        let begun = self.messages.add(bytes);
        if let Some(counter) = &self.counter {
            counter.inc_by(self.messages.count - before);
        }
        // A second message would replace the reservation of the first, which is still in memory.
        if self.messages.count > 1 && !self.takes_stream {
            return Err(second_message());
        }
        Ok(begun.filter(|_| self.needs_admission()))
    }

    /// The other sources admit their messages themselves.
    fn needs_admission(&self) -> bool {
        matches!(self.body, Source::Grpc(_))
    }

    /// Returns whether this is a stream with no partly delivered message.
    fn is_between_messages(&self) -> bool {
        self.takes_stream && self.messages.is_whole() && self.held.is_none()
    }

    /// Polls the current message's deadline. Stays pending if the message is complete or small.
    fn poll_deadline(&mut self, context: &mut Context<'_>) -> Poll<Status> {
        let is_complete = self.is_between_messages();
        match &mut self.deadline {
            Some(due) if !is_complete => {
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

/// Returns a timer that fires after `time`.
pub fn after(time: Ticks) -> Pin<Box<Sleep>> {
    Box::pin(sleep(TICK * u32::try_from(time.0).unwrap_or(u32::MAX)))
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(bytes) = self.peeked.take() {
            return Poll::Ready(Some(Ok(Frame::data(bytes))));
        }
        if self.needs_admission() && self.is_between_messages() {
            self.share.leave();
        }
        loop {
            let admitted = if let Some((_, waiting)) = &mut self.held {
                let entered = ready!(waiting.as_mut().poll(context));
                let held = self.held.take();
                entered?;
                held.map(|(bytes, _)| bytes)
            } else {
                let frame = match self.body.poll_frame(context) {
                    Poll::Ready(Some(Ok(frame))) => frame,
                    Poll::Ready(Some(Err(status))) => return Poll::Ready(Some(Err(status))),
                    Poll::Ready(None) => return Poll::Ready(None),
                    Poll::Pending => {
                        return self.poll_deadline(context).map(|late| Some(Err(late)));
                    }
                };
                let bytes = match frame.into_data() {
                    Ok(bytes) => bytes,
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                };
                match self.scan_chunk(&bytes)? {
                    Some(length) => self.admit(bytes, length),
                    None => Some(bytes),
                }
            };
            if let Some(bytes) = admitted {
                return Poll::Ready(Some(Ok(Frame::data(bytes))));
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.peeked.is_none()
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
