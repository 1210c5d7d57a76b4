//! The queue of unsent responses on a watch stream.
//!
//! ```text
//!   hub thread --put--> [ chunk | chunk | ... | end ] --poll_frame--> HTTP/2 --> client
//!        ^                                                |
//!        +--------- bytes taken, if there were many ------+
//! ```
//! The hub and the client's task never wait for each other. For flow control, the hub must know how
//! much the client has read. It normally learns that when it queues the next chunk. It gets a
//! separate notification only once `NOTIFY_BYTES` bytes are queued, because below that it withholds
//! no events.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryFutureExt};
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame};
use quorate_core::store::{self, LazyMessage, PIECE_BYTES};
use quorate_core::watch::{Message, StreamId, WatchInput};
use tokio::task::AbortHandle;
use tonic::Status;
use tonic::body::Body;

use super::frames::{self, Chunk, Content};
use crate::member::Member;
use crate::member::threads::hub::{HubTask, MIN_QUEUE_BYTES};
use crate::responses::{FailureMode, Pieces, Ticket, framed};

/// The queue size from which the hub is notified as the client reads.
const NOTIFY_BYTES: usize = MIN_QUEUE_BYTES / 2;

/// The queue of one stream.
pub(crate) struct StreamQueue {
    state: Mutex<State>,
    /// The number of events in all queues, for metrics.
    pending: Arc<AtomicU64>,
}

#[derive(Default)]
struct State {
    chunks: VecDeque<Chunk>,
    /// The total weight of the chunks.
    waiting: usize,
    /// The weight that was read but not reported to the hub yet.
    taken: usize,
    /// The status that closes the stream after the chunks.
    end: Option<Status>,
    /// Whether the trailers were sent.
    ended: bool,
    waker: Option<Waker>,
    /// The pins of the messages that are being sent.
    pins: Vec<store::Pin>,
}

impl StreamQueue {
    /// Creates an empty queue that counts its events in `pending`.
    pub(crate) fn new(pending: Arc<AtomicU64>) -> Self {
        Self { state: Mutex::default(), pending }
    }

    /// Queues messages and wakes the client's task. Returns the weight read since the last report.
    pub(crate) fn put<'a>(&self, messages: impl Iterator<Item = &'a Message> + Clone) -> usize {
        // Encode before locking, to avoid blocking the client's task.
        let chunks = frames::chunks(messages);
        self.pending.fetch_add(events(&chunks), Ordering::Relaxed);
        let mut state = self.lock();
        for chunk in chunks {
            state.waiting += chunk.weight;
            state.chunks.push_back(chunk);
        }
        let taken = std::mem::take(&mut state.taken);
        wake(state);
        taken
    }

    /// Closes the stream after the queued chunks. The first status wins.
    pub(crate) fn end(&self, status: Status) {
        let mut state = self.lock();
        state.end.get_or_insert(status);
        wake(state);
    }

    /// Lets compaction remove the values that are still to be loaded. Returns whether any were pinned.
    pub(crate) fn unpin(&self) -> bool {
        let mut state = self.lock();
        let mut pins = std::mem::take(&mut state.pins);
        for chunk in &mut state.chunks {
            if let Content::Lazy(message) = &mut chunk.content {
                pins.extend(message.take_pin());
            }
        }
        !pins.is_empty()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for StreamQueue {
    fn drop(&mut self) {
        let rest = events(&self.lock().chunks);
        self.pending.fetch_sub(rest, Ordering::Relaxed);
    }
}

fn events<'a>(chunks: impl IntoIterator<Item = &'a Chunk>) -> u64 {
    chunks.into_iter().map(|chunk| chunk.events as u64).sum()
}

impl State {
    /// Takes the messages with values to load that follow `first`, so that they share a load.
    fn take_lazy(&mut self, first: Message, sum: &mut (usize, usize)) -> Vec<Message> {
        let mut messages = vec![first];
        while let Some(Chunk { content: Content::Lazy(message), weight, events }) =
            self.chunks.pop_front_if(|next| {
                matches!(next.content, Content::Lazy(_)) && sum.0 + next.weight <= PIECE_BYTES
            })
        {
            messages.push(*message);
            *sum = (sum.0 + weight, sum.1 + events);
        }
        self.pins.extend(messages.iter_mut().filter_map(Message::take_pin));
        messages
    }

    /// Polls an empty queue for the end of the stream.
    fn poll_end(
        &mut self,
        context: &Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let Some(status) = self.end.take() else {
            self.waker = Some(context.waker().clone());
            return Poll::Pending;
        };
        self.ended = true;
        Poll::Ready(Some(Ok(Frame::trailers(trailers(&status)))))
    }
}

/// Unlocks before waking the client's task, which needs the same lock immediately.
fn wake(mut state: MutexGuard<'_, State>) {
    let waker = state.waker.take();
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// The response body of a watch stream. Dropping it closes the stream.
pub(crate) struct WatchBody {
    member: Arc<Member>,
    stream: StreamId,
    queue: Arc<StreamQueue>,
    /// The task that reads the client's requests, and the client's reservation. `None` if the
    /// member itself watches.
    client: Option<(AbortHandle, Arc<Ticket>)>,
    /// The pieces of the messages whose values are being loaded.
    loading: Option<BoxStream<'static, Result<Bytes, Status>>>,
}

impl WatchBody {
    pub(crate) fn new(member: Arc<Member>, stream: StreamId, queue: Arc<StreamQueue>) -> Self {
        Self { member, stream, queue, client: None, loading: None }
    }

    pub(crate) fn for_client(mut self, listener: AbortHandle, ticket: Arc<Ticket>) -> Self {
        self.client = Some((listener, ticket));
        self
    }

    pub(crate) fn into_body(self) -> Body {
        Body::new(self.map_err(|never| match never {}))
    }

    fn ticket(&self) -> Option<Arc<Ticket>> {
        self.client.as_ref().map(|(_, ticket)| Arc::clone(ticket))
    }

    fn load(&self, messages: Vec<Message>) -> BoxStream<'static, Result<Bytes, Status>> {
        let (member, ticket) = (Arc::clone(&self.member), self.ticket());
        let pieces = async move {
            if let Some(ticket) = &ticket {
                let acquired =
                    ticket.acquire(messages.iter().map(Message::lazy_memory).sum()).await;
                acquired.map_err(|canceled| FailureMode::Retryable.status(canceled))?;
            }
            let mut all = LazyMessage::default();
            for message in messages {
                all.append(framed(message.to_lazy()).expect("the hub limits its length"));
            }
            if let Some(ticket) = &ticket {
                ticket.start_stream(all.held_memory());
            }
            Ok::<_, Status>(Pieces::new(member, all, ticket, FailureMode::Retryable).into_stream())
        };
        pieces.try_flatten_stream().boxed()
    }

    /// Takes the next chunk. It is pending without a waker if that has started a load.
    fn poll_queue(
        &mut self,
        context: &Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let mut state = self.queue.lock();
        let Some(Chunk { content, weight, events }) = state.chunks.pop_front() else {
            return state.poll_end(context);
        };
        let mut sum = (weight, events);
        let polled = match content {
            Content::Bytes(bytes) => Poll::Ready(Some(Ok(Frame::data(bytes)))),
            Content::Lazy(message) => {
                self.loading = Some(self.load(state.take_lazy(*message, &mut sum)));
                Poll::Pending
            }
        };
        let (weight, events) = sum;
        let was_congested = state.waiting >= NOTIFY_BYTES;
        state.waiting -= weight;
        state.taken += weight;
        let has_cleared = was_congested && state.waiting < NOTIFY_BYTES;
        // Batch the notifications, or a lagging client would wake the hub for every chunk.
        let should_notify = was_congested && (has_cleared || state.taken >= NOTIFY_BYTES);
        let taken = if should_notify { std::mem::take(&mut state.taken) } else { 0 };
        drop(state);
        self.queue.pending.fetch_sub(events as u64, Ordering::Relaxed);
        if taken > 0 {
            let drained = WatchInput::Drained { stream: self.stream, bytes: taken };
            self.member.watchers.inbox.push(HubTask::Input(drained));
        }
        polled
    }
}

impl HttpBody for WatchBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        loop {
            if let Some(loading) = &mut self.loading {
                match ready!(loading.poll_next_unpin(context)) {
                    Some(Ok(piece)) => return Poll::Ready(Some(Ok(Frame::data(piece)))),
                    // Later events must not follow the gap.
                    Some(Err(status)) => {
                        self.loading = Some(stream::empty().boxed());
                        self.queue.lock().ended = true;
                        return Poll::Ready(Some(Ok(Frame::trailers(trailers(&status)))));
                    }
                    None if self.queue.lock().ended => return Poll::Ready(None),
                    None => self.loading = None,
                }
                self.queue.lock().pins.clear();
                self.ticket().inspect(|ticket| ticket.shrink(0));
            }
            let polled = self.poll_queue(context);
            if self.loading.is_none() {
                return polled;
            }
        }
    }
}

impl Drop for WatchBody {
    fn drop(&mut self) {
        self.client.iter().for_each(|(listener, _)| listener.abort());
        self.queue.unpin();
        self.member.watchers.inbox.push(HubTask::Input(WatchInput::Close(self.stream)));
    }
}

/// Encodes a status as gRPC trailers.
pub(crate) fn trailers(status: &Status) -> http::HeaderMap {
    let mut trailers = http::HeaderMap::new();
    // If the message is not a valid header value, send only a code.
    if let Err(status) = status.add_header(&mut trailers) {
        trailers.insert("grpc-status", http::HeaderValue::from(status.code() as i32));
    }
    trailers
}
