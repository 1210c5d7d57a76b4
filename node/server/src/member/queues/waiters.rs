//! A thread-safe wrapper of the core's table of pending requests.
//!
//! Each request is completed once, by the thread that removes its ID from the table. A caller that
//! gives up removes its own ID, but the request may still take effect.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_core::api::Unavailable;
use quorate_core::member::{Input, SpaceState};
use quorate_core::request::RequestOutcome;
use quorate_core::router::{self, WaitLimits};
use quorate_core::store::OmittedPairs;
use quorate_core::types::{NodeId, RequestId};
use tokio::sync::{oneshot, watch};

use super::responses::{ReplyQueue, Wakeup};

/// With at most this many pending requests, results go through the queue in `responses.rs`.
const MAX_VIA_PIPE: usize = 4;

/// The context in which a request is completed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RunContext {
    /// A client's task, which can wake other tasks without a system call.
    Client,
    /// Any other thread.
    Thread,
}

/// A result, and the key-values that it omits.
pub(crate) type Reply = (RequestOutcome, Option<Box<OmittedPairs>>);

type Table = router::Waiters<oneshot::Sender<Reply>>;

/// The pending requests of one member process.
pub(crate) struct Waiters {
    table: Mutex<Table>,
    /// The member ID and boot number in this process's request IDs.
    process: (NodeId, u64),
    /// A lock-free copy of the table's readiness.
    ready: AtomicBool,
    replies: ReplyQueue,
    /// Signals shutdown to streams that have no pending request.
    stopping: watch::Sender<bool>,
}

/// A pending request. Dropping it removes it from the table.
pub(crate) struct PendingRequest<'a> {
    id: RequestId,
    is_complete: bool,
    receiver: oneshot::Receiver<Reply>,
    /// The key-values that the result omits, once it has arrived.
    pub omitted: Option<Box<OmittedPairs>>,
    waiters: &'a Waiters,
}

impl Waiters {
    /// Creates an empty table. `boot` identifies this start of the member.
    pub(crate) fn new(member: NodeId, boot: u64, replies: ReplyQueue) -> Self {
        let table = Mutex::new(Table::new(member, boot, WaitLimits::DEFAULT));
        Self {
            table,
            process: (member, boot),
            ready: AtomicBool::new(false),
            replies,
            stopping: watch::Sender::new(false),
        }
    }

    /// Returns the first input for consensus, which determines how far this member must apply to be
    /// ready.
    pub(crate) fn catch_up(&self) -> Option<Input> {
        self.lock().catch_up()
    }

    /// Whether this process received the request.
    pub(crate) fn is_own(&self, id: RequestId) -> bool {
        (id.member, id.boot) == self.process
    }

    /// Whether the member has caught up since it started.
    pub(crate) fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Relaxed)
    }

    /// Returns how many more requests the table accepts.
    pub(crate) fn capacity(&self) -> usize {
        self.lock().remaining_capacity()
    }

    /// Registers a request with a command of `bytes` bytes. Fails if the table is full.
    pub(crate) fn begin(&self, bytes: usize) -> Result<PendingRequest<'_>, Unavailable> {
        let (sender, receiver) = oneshot::channel();
        let mut table = self.lock();
        let id = table.id();
        table.wait(id, bytes, sender)?;
        drop(table);
        Ok(PendingRequest { id, is_complete: false, receiver, omitted: None, waiters: self })
    }

    /// Waits until the member is ready. Fails if too many requests are waiting.
    pub(crate) async fn ready(&self) -> Result<(), Unavailable> {
        let Some(mut pending) = self.begin_until_ready()? else { return Ok(()) };
        match pending.wait().await {
            RequestOutcome::Ready => Ok(()),
            RequestOutcome::Failed(unavailable) => Err(unavailable),
            other @ (RequestOutcome::Readable
            | RequestOutcome::Applied(_)
            | RequestOutcome::Lease(_)
            | RequestOutcome::Moved) => {
                unreachable!("{} waited for the member to be ready and got {other:?}", pending.id())
            }
        }
    }

    /// Rejects the requests that wait for readiness, if `state` prevents it.
    pub(crate) fn set_space_state(&self, state: SpaceState) {
        let rejections = self.lock().set_space_state(state);
        self.complete(rejections);
    }

    /// Registers a waiter for readiness, or returns `None` if the member is ready.
    fn begin_until_ready(&self) -> Result<Option<PendingRequest<'_>>, Unavailable> {
        let (sender, receiver) = oneshot::channel();
        let mut table = self.lock();
        if table.is_ready() {
            return Ok(None);
        }
        let id = table.wait_until_ready(sender)?;
        Ok(Some(PendingRequest { id, is_complete: false, receiver, omitted: None, waiters: self }))
    }

    /// Completes pending requests. Unknown IDs were abandoned or belong to another member.
    pub(crate) fn complete(&self, results: Vec<(RequestId, RequestOutcome)>) {
        self.complete_from(RunContext::Thread, results);
    }

    /// Completes pending requests from the given context.
    pub(crate) fn complete_from(
        &self,
        context: RunContext,
        results: Vec<(RequestId, RequestOutcome)>,
    ) {
        self.complete_omitting(context, results, Vec::new());
    }

    /// Completes pending requests whose results may omit key-values.
    pub(crate) fn complete_omitting(
        &self,
        context: RunContext,
        results: Vec<(RequestId, RequestOutcome)>,
        mut omitted: Vec<(RequestId, OmittedPairs)>,
    ) {
        if results.is_empty() {
            return;
        }
        let mut found = Vec::with_capacity(results.len());
        let mut table = self.lock();
        table.settle(results, |id, waiter, result| {
            let position = omitted.iter().position(|(other, _)| *other == id);
            found.push((waiter, (result, position.map(|at| Box::new(omitted.swap_remove(at).1)))));
        });
        self.ready.store(table.is_ready(), Ordering::Relaxed);
        let waiting = table.len() + found.len();
        drop(table);
        if waiting <= MAX_VIA_PIPE && context == RunContext::Thread && !found.is_empty() {
            return self.replies.put(found);
        }
        for (waiter, result) in found {
            // This fails only if the caller has given up.
            let _ = waiter.send(result);
        }
    }

    /// Delivers queued results until the runtime shuts down, and calls `on_wakeup` after each batch.
    pub(crate) async fn deliver(&self, wakeup: Wakeup, on_wakeup: impl Fn()) {
        self.replies.deliver(wakeup, on_wakeup).await;
    }

    /// Wakes the delivery task, even without results.
    pub(crate) fn wake_delivery(&self) {
        self.replies.put(Vec::new());
    }

    /// Returns the number of pending requests.
    pub(crate) fn count(&self) -> usize {
        self.lock().len()
    }

    /// Rejects new requests and fails the pending ones, at shutdown.
    pub(crate) fn stop(&self) {
        let waiting = self.lock().stop();
        // `PendingRequest::wait` reports a dropped sender as `Stopped`.
        waiting.for_each(drop);
        self.stopping.send_replace(true);
    }

    /// Waits until the member stops. Streams need this, because they may be idle for a long time.
    pub(crate) async fn stopped(&self) {
        // This fails only if the member was dropped.
        let _ = self.stopping.subscribe().wait_for(|stopping| *stopping).await;
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PendingRequest<'_> {
    pub(crate) fn id(&self) -> RequestId {
        self.id
    }

    /// Waits for the result, which arrives once. This is cancel-safe.
    pub(crate) async fn wait(&mut self) -> RequestOutcome {
        let result = (&mut self.receiver).await;
        self.is_complete = true;
        let (result, omitted) =
            result.unwrap_or((RequestOutcome::Failed(Unavailable::Stopped), None));
        self.omitted = omitted;
        result
    }
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        if !self.is_complete {
            drop(self.waiters.lock().take(self.id));
        }
    }
}
