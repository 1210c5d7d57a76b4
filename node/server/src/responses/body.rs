//! A response body that can be canceled while its client does not read.
//!
//! The transport does not poll a body until the client has accepted its earlier frames. So all that
//! the body holds is behind a lock, where another task can drop it. Frames cannot be taken back, so
//! they start small, and grow only while the client keeps up.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use http::Response;
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame};
use parking_lot::Mutex;
use quorate_common::grpc::protocol::status;
use quorate_core::api::Unavailable;
use quorate_core::store::{self, PIECE_BYTES};
use tonic::Status;
use tonic::body::Body;

use super::{Canceled, Ticket};
use crate::member::queues::stream::{StreamQueue, trailers};

const MIN_FRAME: usize = 32 << 10;
const MAX_FRAME: usize = 2 * PIECE_BYTES;
/// A client that takes longer for a frame gets small ones, so that its progress stays visible.
const SLOW_FRAME: Duration = Duration::from_millis(200);

/// What keeps compaction from removing the values of a response.
pub(crate) enum Pinned {
    Nothing,
    Pin(#[expect(dead_code, reason = "it is a guard")] store::Pin),
    /// The messages in the queue of a watch stream.
    Queue(Arc<StreamQueue>),
    /// The body itself, which fails without its history.
    Body,
}

/// The error that a client gets for an incomplete response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FailureMode {
    /// `Unavailable`, with the cause.
    Retryable,
    /// A timeout, because a retry would apply the write twice.
    Applied,
}

/// In the extensions of a response that a generated service encodes: supervise its body.
#[derive(Clone)]
pub(crate) struct Supervision {
    pub ticket: Arc<Ticket>,
    pub pins_history: bool,
}

/// The part of a body that other tasks can reach.
pub(crate) struct Sending {
    unsent: Mutex<Option<Unsent>>,
    was_polled: AtomicBool,
    /// Whether the body waits for values or events, rather than for its client.
    is_idle: AtomicBool,
}

struct Unsent {
    body: Body,
    /// The rest of a frame that was too large.
    rest: Bytes,
    pinned: Pinned,
    /// Set while the body waits for its client, because the transport does not poll it then.
    waker: Option<Waker>,
}

struct Supervised {
    sending: Arc<Sending>,
    ticket: Arc<Ticket>,
    failing: FailureMode,
    has_ended: bool,
    max_frame: usize,
    /// When the last large frame was handed out.
    last_frame: Option<Instant>,
}

/// Makes a body cancelable.
pub(crate) fn supervise(
    body: Body,
    ticket: Arc<Ticket>,
    pinned: Pinned,
    failing: FailureMode,
) -> Body {
    let unsent = Mutex::new(Some(Unsent { body, rest: Bytes::new(), pinned, waker: None }));
    let sending = Arc::new(Sending { unsent, was_polled: true.into(), is_idle: false.into() });
    ticket.attach(Arc::clone(&sending));
    let (max_frame, last_frame) = (MIN_FRAME, None);
    Body::new(Supervised { sending, ticket, failing, has_ended: false, max_frame, last_frame })
}

/// Applies a [`Supervision`].
pub(crate) fn supervise_if_marked(mut response: Response<Body>) -> Response<Body> {
    let Some(Supervision { ticket, pins_history }) = response.extensions_mut().remove() else {
        return response;
    };
    let pinned = if pins_history { Pinned::Body } else { Pinned::Nothing };
    response.map(|body| supervise_and_hold(body, ticket, pinned, FailureMode::Retryable))
}

/// Makes a body cancelable, and keeps its memory reserved until its last frame is sent.
pub(crate) fn supervise_and_hold(
    body: Body,
    ticket: Arc<Ticket>,
    pinned: Pinned,
    failing: FailureMode,
) -> Body {
    hold(supervise(body, Arc::clone(&ticket), pinned, failing), ticket)
}

/// Keeps a ticket until the transport has sent or dropped all frames of a body.
pub(crate) fn hold(body: Body, ticket: Arc<Ticket>) -> Body {
    struct Held {
        data: Bytes,
        _ticket: Arc<Ticket>,
    }

    impl AsRef<[u8]> for Held {
        fn as_ref(&self) -> &[u8] {
            &self.data
        }
    }

    let attach = move |data| Bytes::from_owner(Held { data, _ticket: Arc::clone(&ticket) });
    Body::new(body.map_frame(move |frame| frame.map_data(&attach)))
}

impl FailureMode {
    pub(crate) fn status(self, cause: impl fmt::Display) -> Status {
        match self {
            Self::Retryable => Status::unavailable(cause.to_string()),
            Self::Applied => status(Unavailable::Timeout),
        }
    }
}

impl fmt::Display for Canceled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "the response was canceled because the client stopped reading: retry the request",
        )
    }
}

impl Sending {
    /// Whether the transport has taken none of the pending frames since the last call.
    pub(crate) fn is_stalled(&self) -> bool {
        !self.was_polled.swap(false, Relaxed) && !self.is_idle.load(Relaxed)
    }

    pub(crate) fn cancel(&self) {
        let unsent = self.unsent.lock().take();
        if let Some(Unsent { waker: Some(waker), .. }) = unsent {
            waker.wake();
        }
    }

    /// Lets compaction remove the values. Returns whether they were pinned.
    pub(crate) fn unpin(&self) -> bool {
        let mut unsent = self.unsent.lock();
        let Some(Unsent { pinned, .. }) = &mut *unsent else { return false };
        match pinned {
            Pinned::Nothing => return false,
            Pinned::Queue(queue) => return queue.unpin(),
            Pinned::Pin(_) => *pinned = Pinned::Nothing,
            Pinned::Body => {
                drop(unsent);
                self.cancel();
            }
        }
        true
    }
}

impl Supervised {
    /// Returns the size limit of the next large frame.
    fn next_max_frame(&mut self) -> usize {
        let last = self.last_frame.replace(Instant::now());
        let keeps_up = last.is_some_and(|last| last.elapsed() < SLOW_FRAME);
        self.max_frame = if keeps_up { MAX_FRAME.min(2 * self.max_frame) } else { MIN_FRAME };
        self.max_frame
    }
}

impl HttpBody for Supervised {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        let sending = Arc::clone(&self.sending);
        sending.was_polled.store(true, Relaxed);
        let mut guard = sending.unsent.lock();
        let Some(Unsent { body, rest, waker, .. }) = &mut *guard else {
            self.has_ended = true;
            return Poll::Ready(Some(Ok(Frame::trailers(trailers(
                &self.failing.status(Canceled),
            )))));
        };
        let is_whole = rest.is_empty();
        if is_whole {
            let polled = Pin::new(body).poll_frame(context);
            let awaits_client = polled.is_pending() && self.ticket.awaits_client();
            *waker = awaits_client.then(|| context.waker().clone());
            sending.is_idle.store(polled.is_pending() && !awaits_client, Relaxed);
            match polled {
                Poll::Ready(Some(Ok(frame))) if frame.is_data() => {
                    *rest = frame.into_data().unwrap_or_default();
                }
                Poll::Pending => return Poll::Pending,
                Poll::Ready(end) => {
                    drop(guard);
                    sending.cancel();
                    self.has_ended = true;
                    return Poll::Ready(end);
                }
            }
        }
        let fits = rest.len() <= MIN_FRAME || self.ticket.is_streaming();
        let max = if fits { rest.len() } else { self.next_max_frame() };
        let data = if is_whole && rest.len() <= max {
            std::mem::take(rest)
        } else {
            // A copy, because a slice would keep the whole allocation.
            let data = Bytes::copy_from_slice(&rest[..rest.len().min(max)]);
            rest.advance(data.len());
            data
        };
        Poll::Ready(Some(Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended
    }
}

impl Drop for Supervised {
    fn drop(&mut self) {
        self.sending.cancel();
    }
}
