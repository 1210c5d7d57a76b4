//! Connections that a canceled request resets, so that its unsent bytes do not delay the retry.

use std::io;
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use http::{Extensions, Request};
use hyper_util::client::legacy::connect::{self, CaptureConnection, Connected, capture_connection};
use quorate_common::stream::Stream;
use socket2::Socket;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub(crate) struct Connection {
    pub stream: Stream,
    /// A second handle of the socket, because a task of the pool owns the stream.
    pub socket: Arc<Socket>,
}

/// Resets the connection of a request, unless it is disarmed.
pub(crate) struct ResetOnDrop(Option<CaptureConnection>);

impl ResetOnDrop {
    pub(crate) fn new<B>(request: &mut Request<B>) -> Self {
        Self(Some(capture_connection(request)))
    }

    pub(crate) fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for ResetOnDrop {
    fn drop(&mut self) {
        let mut extras = Extensions::new();
        if let Some(capture) = &self.0
            && let Some(connected) = &*capture.connection_metadata()
        {
            connected.get_extras(&mut extras);
        }
        if let Some(socket) = extras.get().and_then(Weak::<Socket>::upgrade) {
            // The shutdown fails the pool's task, whose close then discards the send buffer.
            socket.set_linger(Some(Duration::ZERO)).ok();
            socket.shutdown(Shutdown::Both).ok();
        }
    }
}

impl connect::Connection for Connection {
    fn connected(&self) -> Connected {
        Connected::new().extra(Arc::downgrade(&self.socket))
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
