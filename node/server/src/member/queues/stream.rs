//! The queue of one watch stream: what the hub has put in and the client has not taken yet.
//!
//! ```text
//!   hub thread --put--> [ chunk | chunk | ... | end ] --poll_frame--> HTTP/2 --> client
//!        ^                                                |
//!        +--------- bytes taken, if there were many ------+
//! ```
//! The hub and the client's task never wait for each other. The hub must know how much is waiting,
//! because it holds events back when that is too much. It learns what was taken when it puts the
//! next chunk in. Only from `PRESSED` waiting bytes on it is told by a message of its own: below
//! that it holds nothing back.
//!
//! Not here: how much may wait, and what happens then (core's hub); the bytes (`frames.rs`).

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame};
use quorate_common::metrics::values::Gauge;
use quorate_core::watch::{Message, StreamId, WatchInput};
use tokio::task::AbortHandle;
use tonic::Status;
use tonic::body::Body;

use super::frames::{self, Chunk};
use crate::member::threads::hub::{HubTask, LEAST_QUEUE, Watchers};

/// From so many waiting bytes on, the hub is told at once what was taken.
const PRESSED: usize = LEAST_QUEUE / 2;

/// The queue of one stream.
pub struct StreamQueue {
    state: Mutex<State>,
    /// The events that wait in all queues, for the metrics.
    pending: Arc<Gauge>,
}

#[derive(Default)]
struct State {
    chunks: VecDeque<Chunk>,
    /// Weight of the chunks.
    waiting: usize,
    /// Weight that was taken and not told to the hub.
    taken: usize,
    /// Comes behind the chunks and ends the stream.
    end: Option<Status>,
    /// Whether that was sent.
    ended: bool,
    waker: Option<Waker>,
}

impl StreamQueue {
    /// An empty queue. Its events count in `pending` while they wait.
    pub fn new(pending: Arc<Gauge>) -> Self {
        Self { state: Mutex::default(), pending }
    }

    /// Puts messages in and wakes the client's task; returns the weight taken since the last time.
    pub fn put<'a>(&self, messages: impl Iterator<Item = &'a Message> + Clone) -> usize {
        // Made before the lock is taken: the client's task may be about to take something out.
        let chunks = frames::chunks(messages);
        self.pending.add(events(&chunks));
        let mut state = self.lock();
        for chunk in chunks {
            state.waiting += chunk.weight;
            state.chunks.push_back(chunk);
        }
        let taken = std::mem::take(&mut state.taken);
        wake(state);
        taken
    }

    /// Ends the stream behind the chunks that are in the queue. The first reason counts.
    pub fn end(&self, status: Status) {
        let mut state = self.lock();
        state.end.get_or_insert(status);
        wake(state);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for StreamQueue {
    fn drop(&mut self) {
        let rest = events(&self.lock().chunks);
        self.pending.sub(rest);
    }
}

fn events<'a>(chunks: impl IntoIterator<Item = &'a Chunk>) -> u64 {
    chunks.into_iter().map(|chunk| chunk.events as u64).sum()
}

impl State {
    /// There is no chunk: the end of the stream, or nothing yet.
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

/// Releases the lock, then wakes the client's task: it takes the same lock at once.
fn wake(mut state: MutexGuard<'_, State>) {
    let waker = state.waker.take();
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// The body of the answer to a watch call. Dropped, it closes the stream.
pub struct WatchBody {
    /// Which stream.
    pub stream: StreamId,
    /// Its queue.
    pub queue: Arc<StreamQueue>,
    /// The hub that is told what was taken, and of the end.
    pub watchers: Arc<Watchers>,
    /// The task that reads the client's requests, the other half of the stream; none, if the member
    /// itself watches.
    pub listener: Option<AbortHandle>,
}

impl WatchBody {
    /// In tonic's type.
    pub fn into_body(self) -> Body {
        Body::new(self.map_err(|never| match never {}))
    }
}

impl HttpBody for WatchBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let mut state = self.queue.lock();
        let Some(Chunk { bytes, weight, events }) = state.chunks.pop_front() else {
            return state.poll_end(context);
        };
        let pressed = state.waiting >= PRESSED;
        state.waiting -= weight;
        state.taken += weight;
        let eased = pressed && state.waiting < PRESSED;
        // Not for each chunk: the hub would run as often for a client that is far behind.
        let tell = pressed && (eased || state.taken >= PRESSED);
        let taken = if tell { std::mem::take(&mut state.taken) } else { 0 };
        drop(state);
        self.queue.pending.sub(events as u64);
        if taken > 0 {
            let drained = WatchInput::Drained { stream: self.stream, bytes: taken };
            self.watchers.inbox.push(HubTask::Input(drained));
        }
        Poll::Ready(Some(Ok(Frame::data(bytes))))
    }
}

impl Drop for WatchBody {
    fn drop(&mut self) {
        self.listener.iter().for_each(AbortHandle::abort);
        self.watchers.inbox.push(HubTask::Input(WatchInput::Close(self.stream)));
    }
}

/// The end of a stream, as gRPC sends it.
pub fn trailers(status: &Status) -> http::HeaderMap {
    let mut trailers = http::HeaderMap::new();
    // It fails only for a text that no header can hold: then the code must do.
    if let Err(status) = status.add_header(&mut trailers) {
        trailers.insert("grpc-status", http::HeaderValue::from(status.code() as i32));
    }
    trailers
}
