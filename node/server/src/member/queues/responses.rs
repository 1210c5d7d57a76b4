//! How a few answers get from the member's threads into the runtime: with one wakeup.
//!
//! ```text
//!   threads --answers--> queue --+
//!      \------a byte---> pipe ---+--> a task of the runtime --> clients' tasks
//! ```
//! Waking a task of tokio from another thread is dear: the task goes into the queue that all
//! workers share, and the worker that is woken for it wakes a second one to look for more work,
//! which finds none. A byte in a pipe avoids that: it wakes the one worker that waits for events of
//! the system, and the tasks that get the answers run on that same worker.
//!
//! With many answers it is the other way round: the workers are busy and look for events only now
//! and then, and a second worker finds work. `waiters.rs` chooses.
//!
//! Not here: who waits for what (`waiters.rs`).

use std::io::{self, PipeReader, PipeWriter, Write};
use std::mem;
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::unix::pipe::Receiver;
use tokio::sync::oneshot;

use super::waiters::Reply;
use crate::error::ErrorKind;
use crate::supervisor::fail_with;

/// An answer, and who gets it.
type Delivery = (oneshot::Sender<Reply>, Reply);

/// Answers that a task of the runtime is to deliver.
pub struct AnswerQueue {
    deliveries: Mutex<Vec<Delivery>>,
    wakeup: PipeWriter,
}

/// The end of the pipe at which that task waits.
pub struct Wakeup(PipeReader);

impl AnswerQueue {
    /// An empty queue.
    pub fn new() -> io::Result<(Self, Wakeup)> {
        let (reader, wakeup) = io::pipe()?;
        Ok((Self { deliveries: Mutex::default(), wakeup }, Wakeup(reader)))
    }

    /// Adds answers. Only who finds the queue empty writes a byte: the task takes all answers at
    /// once, so the byte that woke it for the first one stands for all of them.
    pub fn put(&self, answers: Vec<Delivery>) {
        let mut deliveries = self.lock();
        let was_empty = deliveries.is_empty() && !answers.is_empty();
        deliveries.extend(answers);
        drop(deliveries);
        // The next byte comes only after the task has emptied the queue, so the pipe has room.
        if was_empty && let Err(error) = (&self.wakeup).write_all(&[0]) {
            fail_with(ErrorKind::System.wrap("cannot wake the tasks waiting for responses", error));
        }
    }

    /// Delivers the answers, for as long as the runtime runs.
    pub async fn deliver(&self, wakeup: Wakeup) {
        let mut wakeup = Receiver::from_owned_fd(wakeup.0.into()).unwrap_or_else(|error| {
            fail_with(ErrorKind::System.wrap("cannot wait for responses", error));
        });
        loop {
            wait_for_byte(&mut wakeup).await;
            for (waiter, answer) in mem::take(&mut *self.lock()) {
                // An error: the caller has gone in the meantime.
                let _ = waiter.send(answer);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Delivery>> {
        self.deliveries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads into more room than there are bytes: tokio learns from a short read that the pipe is
/// empty, without another system call.
async fn wait_for_byte(wakeup: &mut Receiver) {
    let mut bytes = [0; 16];
    let mut bytes = ReadBuf::new(&mut bytes);
    let read =
        std::future::poll_fn(|context| Pin::new(&mut *wakeup).poll_read(context, &mut bytes));
    if let Err(error) = read.await {
        fail_with(ErrorKind::System.wrap("cannot wait for responses", error));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::thread;

    use quorate_core::request::Answer;

    use super::*;

    fn asked(answers: &AnswerQueue, number: usize) -> Vec<oneshot::Receiver<Reply>> {
        let (deliveries, waiting) = (0..number)
            .map(|_| {
                let (waiter, waiting) = oneshot::channel();
                ((waiter, (Answer::Readable, None)), waiting)
            })
            .unzip();
        answers.put(deliveries);
        waiting
    }

    #[tokio::test]
    async fn everybody_gets_an_answer_and_the_pipe_never_fills_up() {
        let (answers, wakeup) = AnswerQueue::new().unwrap();
        let mut waiting = asked(&answers, 0);
        // A byte for each of them would be more than the pipe has room for.
        (0..100_000).for_each(|_| waiting.extend(asked(&answers, 1)));
        let answers = Arc::new(answers);
        let other = Arc::clone(&answers);
        tokio::spawn(async move { other.deliver(wakeup).await });
        let late = thread::spawn(move || (0..1000).flat_map(|n| asked(&answers, n % 3)).collect());
        for answer in waiting {
            assert_eq!(answer.await.map(|reply| reply.0), Ok(Answer::Readable));
        }
        let late: Vec<_> = late.join().unwrap();
        for answer in late {
            assert_eq!(answer.await.map(|reply| reply.0), Ok(Answer::Readable));
        }
    }
}
