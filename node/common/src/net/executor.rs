//! Runs the requests of a connection in the connection's own task.
//!
//! ```text
//!   requests that were woken --> connection: their responses, new requests --> these requests --+
//!   again, if there is more  <-- connection: one write <-- connection: their responses <--------+
//! ```
//! The HTTP/2 library creates a future per request. As separate tasks, they would wake other
//! threads, contend for the connection's lock, and write their responses one by one. Here one
//! system call reads all pending requests, and one writes all ready responses. A *turn* is one poll
//! of the connection's task.
//!
//! A connection uses a second CPU only when needed. An expensive request moves to its own task
//! ([`leave_connection`]). Once a turn has lasted `SLICE`, new requests are offloaded to temporary
//! tasks. Long-lived ones such as streams move back, because a keep-alive costs twice the system
//! calls in a separate task.
//!
//! Invariant: no request is polled in a turn that has lasted `SLICE`, so that the connection's I/O
//! and other tasks make progress.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::ops::ControlFlow;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::task::AtomicWaker;
use tokio::task::unconstrained;

/// The time budget of a turn.
const SLICE: Duration = Duration::from_millis(1);
/// The maximum number of passes per turn through the loop in the module's diagram.
const MAX_PASSES: usize = 4;
/// How many times requests that wake each other are polled before the connection runs.
const MAX_ROUNDS: usize = 8;
/// How many times an offloaded request is polled before it moves back. Small calls finish sooner.
const MAX_OFFLOADED_POLLS: usize = 16;

/// Bits of [`Signals`]: the connection was woken, a request was woken, a turn is in progress.
const CONNECTION: u8 = 1;
const REQUESTS: u8 = 2;
const IN_TURN: u8 = 4;

thread_local! {
    static POLLED: Cell<Polled> = const { Cell::new(Polled::Other) };
    /// The deadline of the current turn.
    static TURN_ENDS: Cell<Option<Instant>> = const { Cell::new(None) };
    /// The requests spawned during the current poll.
    static SPAWNED: RefCell<Vec<Request>> = const { RefCell::new(Vec::new()) };
}

/// What a thread is polling.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Polled {
    /// A future that [`run`] does not manage.
    Other,
    Connection(Writes),
    /// A request in the task of its connection.
    Request,
    /// A request in a temporary task.
    Offloaded,
    /// A request that moves to its own task after this poll.
    Leaving,
}

/// Whether a connection may defer its writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Writes {
    /// Writes may be deferred, and none has been.
    MayWait,
    /// Writes were deferred, so the connection must be polled again.
    Waiting,
    /// Writes must be flushed now.
    Due,
}

/// The executor for hyper. It is for connections that are polled by [`run`].
#[derive(Clone, Copy, Debug)]
pub struct InConnection;

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for InConnection {
    fn execute(&self, request: F) {
        spawn(request);
    }
}

/// Runs a connection and the requests that it spawns. Pending requests are dropped when it closes.
pub fn run<T>(connection: impl Future<Output = T>) -> impl Future<Output = T> {
    run_in_slices(connection, SLICE)
}

async fn run_in_slices<T>(connection: impl Future<Output = T>, slice: Duration) -> T {
    let mut connection = pin!(connection);
    let mut task = Task::new(slice);
    poll_fn(|context| task.turn(connection.as_mut(), context)).await
}

/// Runs a future in the current connection's task, or in a new task outside a connection.
pub fn spawn(future: impl Future<Output = ()> + Send + 'static) {
    match POLLED.get() {
        Polled::Other => drop(tokio::spawn(future)),
        Polled::Connection(_) | Polled::Request | Polled::Offloaded | Polled::Leaving => {
            let request = Request { future: Some(Box::pin(future)), has_begun: false };
            SPAWNED.with_borrow_mut(|spawned| spawned.push(request));
        }
    }
}

/// Yields, and moves the current request to its own task.
pub async fn leave_connection() {
    leave_at_next_wait();
    tokio::task::yield_now().await;
}

/// Moves the current request to its own task, unless it completes in this poll.
pub fn leave_at_next_wait() {
    match POLLED.get() {
        Polled::Request | Polled::Offloaded => POLLED.set(Polled::Leaving),
        Polled::Other | Polled::Connection(_) | Polled::Leaving => {}
    }
}

/// Yields to the current connection's other ready requests.
pub async fn after_other_requests() {
    let mut has_yielded = POLLED.get() != Polled::Request;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Returns whether the current connection may delay flushing its buffer. If so, it is polled again
/// in this turn, and must flush then.
#[inline]
pub fn defer_write() -> bool {
    let may_defer = matches!(POLLED.get(), Polled::Connection(Writes::MayWait | Writes::Waiting));
    if may_defer {
        POLLED.set(Polled::Connection(Writes::Waiting));
    }
    may_defer
}

type Work = BoxFuture<'static, ()>;

struct Request {
    /// `None` once the request has completed or moved to its own task.
    future: Option<Work>,
    has_begun: bool,
}

impl Future for Request {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        match (is_turn_over(), std::mem::replace(&mut self.has_begun, true)) {
            (true, false) => self.future = self.future.take().map(offload),
            (true, true) => {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            (false, _) => {}
        }
        poll_request(Polled::Request, &mut self.future, context);
        if self.future.is_some() { Poll::Pending } else { Poll::Ready(()) }
    }
}

/// Polls a request, and sets it to `None` if it completes or moves to its own task.
fn poll_request(kind: Polled, request: &mut Option<Work>, context: &mut Context<'_>) {
    let Some(future) = request else { return };
    match polling(kind, || future.as_mut().poll(context)) {
        (Poll::Ready(()), _) => *request = None,
        (Poll::Pending, Polled::Leaving) => drop(request.take().map(tokio::spawn)),
        (
            Poll::Pending,
            Polled::Other | Polled::Connection(_) | Polled::Request | Polled::Offloaded,
        ) => {}
    }
}

/// Runs a request in a temporary task until it completes, leaves, spawns a future, or has been
/// polled `MAX_OFFLOADED_POLLS` times. Returns a placeholder that hands the remaining work back to
/// the connection.
fn offload(future: Work) -> Work {
    let (mut future, mut polls) = (Some(future), 0);
    let task = tokio::spawn(poll_fn(move |context| {
        poll_request(Polled::Offloaded, &mut future, context);
        polls += 1;
        let mut remaining = SPAWNED.take();
        if future.is_some() && remaining.is_empty() && polls < MAX_OFFLOADED_POLLS {
            return Poll::Pending;
        }
        remaining.extend(future.take().map(|it| Request { future: Some(it), has_begun: true }));
        Poll::Ready(remaining)
    }));
    Box::pin(async {
        // This fails only if the runtime is shutting down.
        let remaining = task.await.unwrap_or_default();
        SPAWNED.with_borrow_mut(|spawned| spawned.extend(remaining));
    })
}

fn is_turn_over() -> bool {
    TURN_ENDS.get().is_some_and(|end| end <= Instant::now())
}

/// Runs `poll` with `POLLED` set, and returns its result with the final value of `POLLED`.
fn polling<T>(kind: Polled, poll: impl FnOnce() -> T) -> (T, Polled) {
    let before = POLLED.replace(kind);
    let result = poll();
    (result, POLLED.replace(before))
}

/// Records wakeups. The task itself is woken only between turns, because during one, tokio would
/// wake another thread to run it.
struct Signals {
    bits: AtomicU8,
    task: AtomicWaker,
}

impl Signals {
    /// Clears a bit; returns whether it was set.
    fn take(&self, bit: u8) -> bool {
        self.bits.load(Ordering::Relaxed) & bit != 0
            && self.bits.fetch_and(!bit, Ordering::AcqRel) & bit != 0
    }

    /// Ends a turn, unless something was woken in it.
    fn end_turn(&self) -> bool {
        self.bits.compare_exchange(IN_TURN, 0, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }
}

/// The waker that sets a bit.
struct Signal(Arc<Signals>, u8);

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let Self(signals, bit) = &**self;
        if signals.bits.fetch_or(*bit, Ordering::AcqRel) == 0 {
            signals.task.wake();
        }
    }
}

/// The state of a connection's task, apart from the connection itself.
struct Task {
    requests: FuturesUnordered<Request>,
    signals: Arc<Signals>,
    connection_waker: Waker,
    requests_waker: Waker,
    slice: Duration,
}

impl Task {
    fn new(slice: Duration) -> Self {
        let bits = AtomicU8::new(CONNECTION);
        let signals = Arc::new(Signals { bits, task: AtomicWaker::new() });
        let waker = |bit| Waker::from(Arc::new(Signal(Arc::clone(&signals), bit)));
        let (connection_waker, requests_waker) = (waker(CONNECTION), waker(REQUESTS));
        Self { requests: FuturesUnordered::new(), signals, connection_waker, requests_waker, slice }
    }

    fn turn<F: Future>(
        &mut self,
        mut connection: Pin<&mut F>,
        context: &Context<'_>,
    ) -> Poll<F::Output> {
        self.signals.task.register(context.waker());
        self.signals.bits.fetch_or(IN_TURN, Ordering::AcqRel);
        TURN_ENDS.set(Some(Instant::now() + self.slice));
        for _ in 0..MAX_PASSES {
            if let ControlFlow::Break(output) = self.pass(connection.as_mut()) {
                // A client may send a request and disconnect immediately.
                self.poll_requests();
                return Poll::Ready(output);
            }
            if self.signals.end_turn() {
                return Poll::Pending;
            }
            if is_turn_over() {
                break;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Makes one pass through the loop in the module's diagram. Breaks when the connection closes.
    fn pass<F: Future>(&mut self, mut connection: Pin<&mut F>) -> ControlFlow<F::Output> {
        let mut writes = Writes::MayWait;
        for _ in 0..2 {
            self.poll_requests();
            if self.signals.take(CONNECTION) {
                writes = self.poll_connection(connection.as_mut(), writes)?;
            }
        }
        if writes == Writes::Waiting {
            self.poll_connection(connection, Writes::Due)?;
        }
        ControlFlow::Continue(())
    }

    fn poll_connection<F: Future>(
        &mut self,
        connection: Pin<&mut F>,
        writes: Writes,
    ) -> ControlFlow<F::Output, Writes> {
        let mut context = Context::from_waker(&self.connection_waker);
        let (polled, after) = polling(Polled::Connection(writes), || connection.poll(&mut context));
        self.adopt_spawned();
        match (polled, after) {
            (Poll::Ready(output), _) => ControlFlow::Break(output),
            (Poll::Pending, Polled::Connection(writes)) => ControlFlow::Continue(writes),
            (
                Poll::Pending,
                Polled::Other | Polled::Request | Polled::Offloaded | Polled::Leaving,
            ) => {
                unreachable!("a connection was polled, but the state is {after:?}")
            }
        }
    }

    /// Polls the woken requests, outside tokio's cooperative budget: if they shared it, the later
    /// ones could not progress. Each poll is bounded by what the request's stream has received or
    /// may send.
    fn poll_requests(&mut self) {
        for _ in 0..MAX_ROUNDS {
            if !self.signals.take(REQUESTS) {
                return;
            }
            let all = poll_fn(|context| {
                while ready!(self.requests.poll_next_unpin(context)).is_some() {}
                Poll::Ready(())
            });
            let _ = pin!(unconstrained(all)).poll(&mut Context::from_waker(&self.requests_waker));
            self.adopt_spawned();
        }
    }

    fn adopt_spawned(&mut self) {
        SPAWNED.with_borrow_mut(|spawned| {
            if !spawned.is_empty() {
                self.requests.extend(spawned.drain(..));
                self.requests_waker.wake_by_ref();
            }
        });
    }
}

#[cfg(test)]
mod tests;
