//! The requests that wait for an answer: core's table of them, shared between threads.
//!
//! Each request is answered once, by whoever takes its id out of the table. A caller that goes away
//! takes out its own id; its request may still take effect.
//!
//! Not here: how many may wait, and for how long (core's `Waiters`).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_core::api::Unavailable;
use quorate_core::member::{Input, SpaceState};
use quorate_core::request::Answer;
use quorate_core::router::{self, WaitLimits};
use quorate_core::store::OmittedPairs;
use quorate_core::types::{NodeId, RequestId};
use tokio::sync::{oneshot, watch};

use super::responses::{AnswerQueue, Wakeup};

/// With so few waiting requests, answers take the way through the queue (`responses.rs`).
const FEW: usize = 4;

/// Who answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum By {
    /// A client's task: it wakes others of its kind without a system call.
    Client,
    /// Any other thread.
    Thread,
}

/// A result, and the key-values that it omits.
pub type Reply = (Answer, Option<Box<OmittedPairs>>);

type Table = router::Waiters<oneshot::Sender<Reply>>;

/// The table.
pub struct Waiters {
    table: Mutex<Table>,
    /// The member and its start, as the table has them.
    process: (NodeId, u64),
    /// A copy of what the table says, which can be read without the lock.
    ready: AtomicBool,
    answers: AnswerQueue,
    /// Whether the member stops, for streams that have no request in the table.
    stopping: watch::Sender<bool>,
}

/// A request in the table. Dropped without an answer, it leaves the table.
pub struct PendingRequest<'a> {
    id: RequestId,
    answered: bool,
    answer: oneshot::Receiver<Reply>,
    /// The key-values that the result omits, once it has arrived.
    pub omitted: Option<Box<OmittedPairs>>,
    all: &'a Waiters,
}

impl Waiters {
    /// An empty table for one start of a member; `boot` is its number.
    pub fn new(member: NodeId, boot: u64, answers: AnswerQueue) -> Self {
        let table = Mutex::new(Table::new(member, boot, WaitLimits::REAL));
        Self {
            table,
            process: (member, boot),
            ready: AtomicBool::new(false),
            answers,
            stopping: watch::Sender::new(false),
        }
    }

    /// The first request for consensus: how far this member must apply to be ready.
    pub fn catch_up(&self) -> Option<Input> {
        self.lock().catch_up()
    }

    /// Whether a request came to this process.
    pub fn is_own(&self, id: RequestId) -> bool {
        (id.member, id.boot) == self.process
    }

    /// Whether the member has caught up since it started.
    pub fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Relaxed)
    }

    /// How many more requests may wait.
    pub fn room(&self) -> usize {
        self.lock().room()
    }

    /// Puts a request with a command of so many bytes into the table, if there is room.
    pub fn begin(&self, bytes: usize) -> Result<PendingRequest<'_>, Unavailable> {
        let (sender, answer) = oneshot::channel();
        let mut table = self.lock();
        let id = table.id();
        table.wait(id, bytes, sender)?;
        drop(table);
        Ok(PendingRequest { id, answered: false, answer, omitted: None, all: self })
    }

    /// Waits until the member is ready, if there is room to wait.
    pub async fn ready(&self) -> Result<(), Unavailable> {
        let Some(mut pending) = self.begin_until_ready()? else { return Ok(()) };
        match pending.answer().await {
            Answer::Ready => Ok(()),
            Answer::Failed(unavailable) => Err(unavailable),
            other @ (Answer::Readable | Answer::Applied(_) | Answer::Lease(_) | Answer::Moved) => {
                unreachable!("{} waited for the member to be ready and got {other:?}", pending.id())
            }
        }
    }

    /// Rejects the requests that wait for readiness, if `state` prevents it.
    pub fn set_space_state(&self, state: SpaceState) {
        let rejections = self.lock().set_space_state(state);
        self.answer(rejections);
    }

    /// Puts somebody who waits until the member is ready into the table; none if it is ready.
    fn begin_until_ready(&self) -> Result<Option<PendingRequest<'_>>, Unavailable> {
        let (sender, answer) = oneshot::channel();
        let mut table = self.lock();
        if table.is_ready() {
            return Ok(None);
        }
        let id = table.wait_until_ready(sender)?;
        Ok(Some(PendingRequest { id, answered: false, answer, omitted: None, all: self }))
    }

    /// Answers the requests that are in the table. Others were given up, or another member's.
    pub fn answer(&self, answers: Vec<(RequestId, Answer)>) {
        self.answer_by(By::Thread, answers);
    }

    /// The same, where it matters who does it.
    pub fn answer_by(&self, by: By, answers: Vec<(RequestId, Answer)>) {
        self.answer_omitting(by, answers, Vec::new());
    }

    /// The same for results that omit key-values.
    pub fn answer_omitting(
        &self,
        by: By,
        answers: Vec<(RequestId, Answer)>,
        mut omitted: Vec<(RequestId, OmittedPairs)>,
    ) {
        if answers.is_empty() {
            return;
        }
        let mut found = Vec::with_capacity(answers.len());
        let mut table = self.lock();
        table.settle(answers, |id, waiter, answer| {
            let position = omitted.iter().position(|(other, _)| *other == id);
            found.push((waiter, (answer, position.map(|at| Box::new(omitted.swap_remove(at).1)))));
        });
        self.ready.store(table.is_ready(), Ordering::Relaxed);
        let waiting = table.len() + found.len();
        drop(table);
        if waiting <= FEW && by == By::Thread {
            return self.answers.put(found);
        }
        for (waiter, answer) in found {
            // An error: the caller has gone in the meantime.
            let _ = waiter.send(answer);
        }
    }

    /// Delivers the answers that take the way through the queue, for as long as the runtime runs.
    pub async fn deliver(&self, wakeup: Wakeup) {
        self.answers.deliver(wakeup).await;
    }

    /// How many requests wait.
    pub fn count(&self) -> usize {
        self.lock().len()
    }

    /// Takes no more requests, and answers those that wait: the member stops.
    pub fn stop(&self) {
        let waiting = self.lock().stop();
        // `PendingRequest::answer` takes a dropped sender for this answer.
        waiting.for_each(drop);
        self.stopping.send_replace(true);
    }

    /// Waits until the member stops. For streams, whose clients may ask nothing for a long time.
    pub async fn stopped(&self) {
        // An error: there is no member any more.
        let _ = self.stopping.subscribe().wait_for(|stopping| *stopping).await;
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PendingRequest<'_> {
    /// The id of the request.
    pub fn id(&self) -> RequestId {
        self.id
    }

    /// Waits for the answer, which comes once. The future may be dropped and made anew.
    pub async fn answer(&mut self) -> Answer {
        let answer = (&mut self.answer).await;
        self.answered = true;
        let (answer, omitted) = answer.unwrap_or((Answer::Failed(Unavailable::Stopped), None));
        self.omitted = omitted;
        answer
    }
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        if !self.answered {
            drop(self.all.lock().take(self.id));
        }
    }
}
