//! The connection below a websocket: a large message takes room while it comes, and must come in time.
//!
//! ```text
//!   bytes since the last whole message:  few --> read on
//!                                        many --> wait for room --> read on, until the time is over
//! ```
//! The library hands a message out when it is whole, and does not tell before how long it will be. So each large one
//! takes the room of the largest. Without room, or without time, the connection fails.
//!
//! Not here: how much room there is (core's `Receiving`), and what a whole text takes (`node/server/src/http/gateway/requests.rs`).

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use quorate_core::limits::{RECEIVING_TIME, Receiving};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;
use tonic::Status;

use crate::grpc::request_body::{Share, after};

/// A connection whose reader is told where messages end.
pub struct Metered<S> {
    stream: S,
    share: Share,
    /// The bytes of the largest message.
    limit: usize,
    /// Those of the present one so far.
    read: usize,
    /// Its wait for room, and when it must be whole, if it is large.
    entering: Option<BoxFuture<'static, Result<(), Status>>>,
    due: Option<Pin<Box<Sleep>>>,
}

impl<S> Metered<S> {
    /// Messages of up to `limit` bytes will come.
    pub fn new(stream: S, share: Share, limit: usize) -> Self {
        Self { stream, share, limit, read: 0, entering: None, due: None }
    }

    /// Whether the present message has taken room.
    pub fn has_room(&self) -> bool {
        self.due.is_some()
    }

    /// A message is whole, and needs no room any more.
    pub fn end_message(&mut self) {
        (self.read, self.entering, self.due) = (0, None, None);
        self.share.leave();
    }

    /// So many bytes were no part of a message.
    pub fn pass_over(&mut self, bytes: usize) {
        self.read = self.read.saturating_sub(bytes);
    }

    /// Asked when writing, too: a client that does not read must not keep its room by that.
    fn check_time(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let is_late = self.due.as_mut().is_some_and(|due| due.as_mut().poll(context).is_ready());
        if is_late { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) }
    }

    fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.due.is_none() && Receiving::counts(self.read) {
            let (share, limit) = (self.share.clone(), self.limit);
            self.entering = Some(Box::pin(async move { share.enter(limit).await }));
            self.due = Some(after(RECEIVING_TIME));
        }
        self.check_time(context)?;
        let Some(entering) = &mut self.entering else { return Poll::Ready(Ok(())) };
        let entered = ready!(entering.as_mut().poll(context));
        self.entering = None;
        Poll::Ready(entered.map_err(io::Error::other))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_room(context))?;
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        self.read += buffer.filled().len() - before;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_time(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_time(context)?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
