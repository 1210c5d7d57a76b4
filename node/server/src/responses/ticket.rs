//! One response's handle on the response memory.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;

use quorate_core::limits::LoadKind;
use quorate_core::router::{ResponseId, ResponseLimits, ResponseMemory};
use quorate_core::store::Values;
use quorate_gateway::{FrameLimit, FramePermit};

use super::body::Sending;
use super::{Canceled, Client, Responses, Turn};

/// The pieces of a stream that the transport may hold.
const PIECES_IN_TRANSPORT: usize = 2;

/// A registered response. Dropping it releases its memory.
pub(crate) struct Ticket {
    responses: Arc<Responses>,
    id: ResponseId,
    frames: FrameLimit,
    /// Whether the body is sending pieces, which the core has sized for its client.
    is_streaming: AtomicBool,
    /// Whether the next piece waits for the transport to send an earlier one.
    awaits_client: AtomicBool,
}

/// The permission to encode a piece.
pub(super) struct NextPiece {
    pub max_bytes: usize,
    /// The value in which the previous piece ended, if the stream still has it.
    pub values: Values,
    pub permit: FramePermit,
}

/// The memory of one response. A tiny response, or one for the member itself, is never registered.
#[derive(Default)]
pub(crate) struct Reservation {
    client: Option<Client>,
    ticket: Option<Arc<Ticket>>,
    is_waiting: bool,
}

impl Ticket {
    pub(super) fn new(responses: Arc<Responses>, id: ResponseId) -> Self {
        let frames = FrameLimit::new(PIECES_IN_TRANSPORT);
        Self { responses, id, frames, is_streaming: false.into(), awaits_client: false.into() }
    }

    /// Waits until the response holds at least `bytes`.
    pub(crate) async fn acquire(&self, bytes: usize) -> Result<(), Canceled> {
        if self.reserve(bytes) { Ok(()) } else { self.wait().await }
    }

    /// See [`ResponseMemory::shrink`].
    pub(crate) fn shrink(&self, bytes: usize) {
        self.is_streaming.store(false, Relaxed);
        self.responses.update(|state| state.memory.shrink(self.id, bytes));
    }

    /// See [`ResponseMemory::start_stream`].
    pub(crate) fn start_stream(&self, held: usize) {
        self.is_streaming.store(true, Relaxed);
        self.responses.update(|state| state.memory.start_stream(self.id, held));
    }

    pub(super) fn is_streaming(&self) -> bool {
        self.is_streaming.load(Relaxed)
    }

    pub(super) fn awaits_client(&self) -> bool {
        self.awaits_client.load(Relaxed)
    }

    /// Waits until the client is ready for another piece.
    pub(super) async fn next_piece(&self) -> NextPiece {
        let mut frames = self.frames.clone();
        let permit = poll_fn(|context| {
            let polled = frames.poll_permit(context);
            self.awaits_client.store(polled.is_pending(), Relaxed);
            polled
        });
        let (permit, now) = (permit.await, self.responses.now());
        self.responses.update(|state| NextPiece {
            max_bytes: state.memory.next_piece(self.id, now),
            values: state.entry(self.id).values.take().unwrap_or_else(Values::deferred),
            permit,
        })
    }

    /// Waits for the memory to load `bytes` for that piece.
    pub(super) async fn borrow_values(&self, bytes: usize) -> Result<LoadKind, Canceled> {
        let now = self.responses.now();
        if !self.request(|memory| memory.borrow_values(self.id, bytes, now)) {
            self.wait().await?;
        }
        Ok(self.responses.state.lock().memory.load_kind(self.id))
    }

    /// Leaves the rest of a partly sent value where another response can take its memory.
    pub(super) fn finish_piece(&self, values: Values) {
        let (has_value, now) = (values.memory() > 0, self.responses.now());
        let _released = self.responses.update(|state| {
            if state.memory.finish_piece(self.id, has_value, now) {
                state.entry(self.id).values.replace(values)
            } else {
                Some(values)
            }
        });
    }

    fn reserve(&self, bytes: usize) -> bool {
        self.request(|memory| memory.reserve(self.id, bytes))
    }

    /// Makes the response wait unless `is_granted` returns true.
    fn request(&self, is_granted: impl FnOnce(&mut ResponseMemory) -> bool) -> bool {
        self.responses.update(|state| {
            let is_granted = is_granted(&mut state.memory);
            let turn = &mut state.entry(self.id).turn;
            if !is_granted && matches!(turn, Turn::Running) {
                *turn = Turn::Waiting(None);
            }
            is_granted
        })
    }

    async fn wait(&self) -> Result<(), Canceled> {
        poll_fn(|context| match &mut self.responses.state.lock().entry(self.id).turn {
            Turn::Running => Poll::Ready(Ok(())),
            Turn::Canceled => Poll::Ready(Err(Canceled)),
            Turn::Waiting(waker) => {
                *waker = Some(context.waker().clone());
                Poll::Pending
            }
        })
        .await
    }

    pub(super) fn attach(&self, body: Arc<Sending>) {
        self.responses.state.lock().entry(self.id).body = Some(body);
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let _entry = self.responses.update(|state| {
            state.memory.close(self.id);
            state.entries.remove(&self.id)
        });
    }
}

impl Reservation {
    pub(crate) fn new(client: Option<Client>) -> Self {
        Self { client, ..Self::default() }
    }

    /// Grows to at least `bytes`. If this returns false, drop the response and [`Self::wait`].
    pub(crate) fn reserve(&mut self, responses: &Arc<Responses>, bytes: usize) -> bool {
        if bytes > ResponseLimits::EXEMPT {
            self.is_waiting = self.register(responses).is_some_and(|ticket| !ticket.reserve(bytes));
        }
        !self.is_waiting
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Waits for the memory that [`Self::reserve`] did not get.
    pub(crate) async fn wait(&mut self) -> Result<(), Canceled> {
        self.is_waiting = false;
        match &self.ticket {
            Some(ticket) => ticket.wait().await,
            None => Ok(()),
        }
    }

    /// Returns the ticket, if the response is registered.
    pub(crate) fn ticket(&self) -> Option<&Arc<Ticket>> {
        self.ticket.as_ref()
    }

    /// Returns the ticket for a streamed body. Panics if the response has no client.
    pub(crate) fn into_ticket(mut self, responses: &Arc<Responses>) -> Arc<Ticket> {
        Arc::clone(self.register(responses).expect("the response is for a client"))
    }

    /// Returns the ticket of a response for a client, however small it is.
    fn register(&mut self, responses: &Arc<Responses>) -> Option<&Arc<Ticket>> {
        let client = self.client.as_ref()?;
        Some(self.ticket.get_or_insert_with(|| responses.open(client.clone())))
    }
}
