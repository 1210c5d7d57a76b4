//! Admission control for the connection under a WebSocket: a large message must reserve memory, and
//! arrive before a deadline.
//!
//! ```text
//!   bytes since the last complete message:  few --> read
//!                                           many --> reserve memory --> read until the deadline
//! ```
//! The WebSocket library does not reveal a message's length until it is complete, so every large
//! message reserves the maximum size. The connection fails if the reservation is rejected or the
//! deadline passes.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use quorate_core::limits::{LargeRequests, RECEIVING_TIME};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;
use tonic::Status;

use crate::grpc::request_body::{Share, after};

/// A connection that meters incoming bytes. The caller reports where messages end.
pub struct Metered<S> {
    stream: S,
    share: Share,
    /// The maximum message size in bytes.
    limit: usize,
    /// The bytes read so far of the current message.
    read: usize,
    /// The pending reservation for a large message.
    reserving: Option<BoxFuture<'static, Result<(), Status>>>,
    deadline: Option<Pin<Box<Sleep>>>,
}

impl<S> Metered<S> {
    /// Wraps a connection that carries messages of up to `limit` bytes.
    pub fn new(stream: S, share: Share, limit: usize) -> Self {
        Self { stream, share, limit, read: 0, reserving: None, deadline: None }
    }

    /// Returns whether the current message is large enough to have reserved memory.
    pub fn has_reservation(&self) -> bool {
        self.deadline.is_some()
    }

    /// Marks the end of a message, and releases its reservation.
    pub fn end_message(&mut self) {
        (self.read, self.reserving, self.deadline) = (0, None, None);
        self.share.leave();
    }

    /// Discounts bytes that do not belong to a message, such as pings.
    pub fn discount(&mut self, bytes: usize) {
        self.read = self.read.saturating_sub(bytes);
    }

    /// Fails after the deadline. Writes check it too, so that a client cannot hold its reservation
    /// by not reading.
    fn check_deadline(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let is_late = self
            .deadline
            .as_mut()
            .is_some_and(|deadline| deadline.as_mut().poll(context).is_ready());
        if is_late { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) }
    }

    fn poll_reserve(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.deadline.is_none() && LargeRequests::is_large(self.read) {
            let (share, limit) = (self.share.clone(), self.limit);
            self.reserving = Some(Box::pin(async move { share.enter(limit).await }));
            self.deadline = Some(after(RECEIVING_TIME));
        }
        self.check_deadline(context)?;
        let Some(reserving) = &mut self.reserving else { return Poll::Ready(Ok(())) };
        let result = ready!(reserving.as_mut().poll(context));
        self.reserving = None;
        Poll::Ready(result.map_err(io::Error::other))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_reserve(context))?;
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
        self.check_deadline(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_deadline(context)?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
