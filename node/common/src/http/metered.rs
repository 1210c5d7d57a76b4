//! Admission control for the connection under a WebSocket: a large message must reserve memory, and
//! keep arriving.
//!
//! ```text
//!   bytes since the last complete message:  few --> read
//!                                           many --> reserve memory --> read unless it stalls
//! ```
//! The WebSocket library does not reveal a message's length until it is complete, so every large
//! message reserves the maximum size. The connection fails if the reservation is rejected or the
//! message stalls.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::{BoxFuture, MaybeDone, maybe_done};
use quorate_core::limits::LargeRequests;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::Status;

use crate::grpc::request_body::Share;

/// A connection that meters incoming bytes. The caller reports where messages end.
pub(crate) struct Metered<S> {
    stream: S,
    share: Share,
    /// The maximum message size in bytes.
    limit: usize,
    /// The bytes read so far of the current message.
    read: usize,
    /// The pending reservation for a large message.
    reserving: Option<BoxFuture<'static, Result<(), Status>>>,
    deadline: Option<MaybeDone<BoxFuture<'static, ()>>>,
}

impl<S> Metered<S> {
    /// Wraps a connection that carries messages of up to `limit` bytes.
    pub(crate) fn new(stream: S, share: Share, limit: usize) -> Self {
        Self { stream, share, limit, read: 0, reserving: None, deadline: None }
    }

    /// Returns whether the current message is large enough to have reserved memory.
    pub(crate) fn has_reservation(&self) -> bool {
        self.deadline.is_some()
    }

    /// Marks the end of a message, and releases its reservation.
    pub(crate) fn end_message(&mut self) {
        (self.read, self.reserving, self.deadline) = (0, None, None);
        self.share.leave();
    }

    /// Discounts bytes that do not belong to a message, such as pings.
    pub(crate) fn discount(&mut self, bytes: usize) {
        self.read = self.read.saturating_sub(bytes);
    }

    /// Fails if the reservation is rejected, or the message stalls after admission. Writes check
    /// this too, so that a client cannot hold its reservation by not reading.
    fn check_deadline(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        if let Some(reserving) = &mut self.reserving {
            let Poll::Ready(result) = reserving.as_mut().poll(context) else { return Ok(()) };
            self.reserving = None;
            result.map_err(io::Error::other)?;
            context.waker().wake_by_ref(); // A read may be waiting for this.
        }
        let is_late = self
            .deadline
            .as_mut()
            .is_some_and(|deadline| Pin::new(deadline).poll(context).is_ready());
        if is_late { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) }
    }

    fn poll_reserve(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.deadline.is_none() && LargeRequests::is_large(self.read) {
            let (share, limit) = (self.share.clone(), self.limit);
            self.reserving = Some(Box::pin(async move { share.enter(limit).await }));
            self.deadline = Some(maybe_done(self.share.stalled()));
        }
        self.check_deadline(context)?;
        if self.reserving.is_some() { Poll::Pending } else { Poll::Ready(Ok(())) }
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
