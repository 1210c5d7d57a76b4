//! Passes results from the member's threads into the async runtime with a single wakeup.
//!
//! ```text
//!   threads --results--> queue --+
//!      \------a byte---> pipe ---+--> delivery task --> client tasks
//! ```
//!
//! Waking a tokio task from another thread is expensive. The task enters the global queue, and the
//! worker woken for it wakes a second one, which finds no work. Writing to a pipe wakes only the
//! worker that is waiting for I/O, and the client tasks then run on it. So do those of watch
//! streams, because the delivery task also runs the hub for a small change (`threads/hub.rs`).
//!
//! Under load, direct wakeups are better: busy workers poll I/O only occasionally, and a second
//! worker does find work. `waiters.rs` chooses between the two.

use std::io::{self, PipeReader, PipeWriter, Write};
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::unix::pipe::Receiver;
use tokio::sync::oneshot;

use super::waiters::Reply;
use crate::error::ErrorKind;
use crate::supervisor::fail_with;

/// A result and its recipient.
type Delivery = (oneshot::Sender<Reply>, Reply);

/// The results waiting for the delivery task.
pub(crate) struct ReplyQueue {
    /// `Some` from the write of a byte until the task has read it.
    deliveries: Mutex<Option<Vec<Delivery>>>,
    wakeup: PipeWriter,
}

/// The delivery task's end of the pipe.
pub(crate) struct Wakeup(PipeReader);

impl ReplyQueue {
    pub(crate) fn new() -> io::Result<(Self, Wakeup)> {
        let (reader, wakeup) = io::pipe()?;
        Ok((Self { deliveries: Mutex::default(), wakeup }, Wakeup(reader)))
    }

    /// Queues any results, and wakes the task. Writes a byte only for the first call, because the
    /// task takes them all at once.
    pub(crate) fn put(&self, replies: Vec<Delivery>) {
        let mut deliveries = self.lock();
        let was_empty = deliveries.is_none();
        deliveries.get_or_insert_default().extend(replies);
        drop(deliveries);
        // No further byte is written until the task empties the queue, so the pipe never fills.
        if was_empty && let Err(error) = (&self.wakeup).write_all(&[0]) {
            fail_with(ErrorKind::System.wrap("cannot wake the tasks waiting for responses", error));
        }
    }

    /// Delivers results until the runtime shuts down, and calls `on_wakeup` after each batch.
    pub(crate) async fn deliver(&self, wakeup: Wakeup, on_wakeup: impl Fn()) {
        let mut wakeup = Receiver::from_owned_fd(wakeup.0.into()).unwrap_or_else(|error| {
            fail_with(ErrorKind::System.wrap("cannot wait for responses", error));
        });
        loop {
            wait_for_byte(&mut wakeup).await;
            let deliveries = self.lock().take();
            for (waiter, reply) in deliveries.into_iter().flatten() {
                // This fails only if the caller has given up.
                let _ = waiter.send(reply);
            }
            on_wakeup();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Vec<Delivery>>> {
        self.deliveries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Waits for a wakeup. The buffer is oversized, so that the short read shows tokio that the pipe is
/// empty without another system call.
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

    use quorate_core::request::RequestOutcome;

    use super::*;

    fn enqueue(replies: &ReplyQueue, number: usize) -> Vec<oneshot::Receiver<Reply>> {
        let (deliveries, waiting) = (0..number)
            .map(|_| {
                let (waiter, waiting) = oneshot::channel();
                ((waiter, (RequestOutcome::Readable, None)), waiting)
            })
            .unzip();
        replies.put(deliveries);
        waiting
    }

    #[tokio::test]
    async fn delivers_all_replies_without_filling_pipe() {
        let (replies, wakeup) = ReplyQueue::new().unwrap();
        let mut waiting = enqueue(&replies, 0);
        // One byte per reply would overflow the pipe.
        (0..100_000).for_each(|_| waiting.extend(enqueue(&replies, 1)));
        let replies = Arc::new(replies);
        let other = Arc::clone(&replies);
        tokio::spawn(async move { other.deliver(wakeup, || ()).await });
        let late =
            thread::spawn(move || (0..1000).flat_map(|n| enqueue(&replies, n % 3)).collect());
        for answer in waiting {
            assert_eq!(answer.await.map(|reply| reply.0), Ok(RequestOutcome::Readable));
        }
        let late: Vec<_> = late.join().unwrap();
        for answer in late {
            assert_eq!(answer.await.map(|reply| reply.0), Ok(RequestOutcome::Readable));
        }
    }
}
