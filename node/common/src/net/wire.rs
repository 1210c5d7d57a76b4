//! The socket of an accepted connection, which sends several responses with one system call.
//!
//! ```text
//!   HTTP/2 --write, flush, write, flush ..--> buffer --end of the turn, or full--> socket
//! ```
//! The HTTP/2 library flushes after every frame over 256 bytes, and a system call costs more than a
//! small request. HTTP/1 is not buffered: it has one response at a time, and may upgrade the
//! connection.
//!
//! Go's gRPC client sends a ping after almost every response, to size its windows. Acknowledging
//! each immediately would double the number of writes. So while pings are frequent, an
//! acknowledgment waits for the next response, like TCP's delayed ACK.
//!
//! Invariants:
//! - The library's next call, whichever it is, either sends the buffer or schedules another poll.
//! - The buffer holds less than `FLUSH_THRESHOLD` bytes plus one write. An idle connection has no
//!   buffer.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use quorate_authority_filter::AuthorityFilter;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use super::connections::Slot;
use super::executor::defer_write;
use super::half_close::{HalfClose, Responses};
use super::header_timeout::HeaderTimeout;
use super::traffic::Traffic;
use crate::metrics::clients::Clients;
use crate::stream::Stream;

/// A buffer of this size is sent before it accepts more.
const FLUSH_THRESHOLD: usize = 48 << 10;
const INITIAL_CAPACITY: usize = 4 << 10;

/// The header of a ping acknowledgment. Eight bytes follow.
const PING_ACK: &[u8] = &[0, 0, 8, 6, 1, 0, 0, 0, 0];
/// The maximum delay of a ping acknowledgment. It is delayed only if the previous one was this
/// recent.
const ACK_DELAY: Duration = Duration::from_millis(40);

/// The socket of a client or another member.
pub struct Wire {
    stream: Stream,
    filter: AuthorityFilter,
    metrics: Option<Arc<Clients>>,
    write_buffer: BytesMut,
    delayed_ack: DelayedAck,
    half_close: HalfClose,
    header_timeout: HeaderTimeout,
    pub(super) traffic: Traffic,
    /// Released when the socket closes, or when a peer completes its handshake.
    _slot: Slot,
}

impl Wire {
    /// Wraps a socket. Its bytes are counted in `metrics`, if there are any.
    pub fn new((stream, slot): (Stream, Slot), metrics: Option<Arc<Clients>>) -> Self {
        let (filter, write_buffer) = (AuthorityFilter::default(), BytesMut::new());
        let (delayed_ack, half_close) = (DelayedAck::default(), HalfClose::default());
        let traffic = Traffic::new();
        Self {
            stream,
            filter,
            metrics,
            write_buffer,
            delayed_ack,
            half_close,
            header_timeout: HeaderTimeout::new(),
            traffic,
            _slot: slot,
        }
    }

    /// Returns the registry of responses that are sent even if the client half-closes the socket.
    pub(super) fn responses(&self) -> Responses {
        self.half_close.responses.clone()
    }

    /// Returns the socket, and any bytes that were read but not consumed.
    pub fn into_stream(self) -> (Stream, Vec<u8>) {
        (self.stream, self.filter.into_rest())
    }

    /// Sends the whole write buffer.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.write_buffer.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.write_buffer))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => self.write_buffer.advance(self.count_sent(sent)),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn count_sent(&self, bytes: usize) -> usize {
        self.metrics.iter().for_each(|metrics| metrics.sent.inc_by(bytes as u64));
        bytes
    }
}

fn is_ping_ack(bytes: &[u8]) -> bool {
    bytes.len() == PING_ACK.len() + 8 && bytes.starts_with(PING_ACK)
}

/// Decides whether the acknowledgement of a ping waits.
#[derive(Default)]
struct DelayedAck {
    /// When an acknowledgment was last sent without a response.
    last: Option<Instant>,
    /// Shared by all acknowledgments until it fires. A timer for each would cancel out the savings.
    timer: Option<Pin<Box<Sleep>>>,
}

impl DelayedAck {
    /// Returns whether to delay the acknowledgment. If so, the connection is polled again within
    /// `ACK_DELAY`.
    fn should_delay(&mut self, context: &mut Context<'_>) -> bool {
        if self.timer.is_none() && self.last.is_some_and(|last| last.elapsed() < ACK_DELAY) {
            self.timer = Some(Box::pin(sleep(ACK_DELAY)));
        }
        self.timer.take_if(|timer| timer.as_mut().poll(context).is_ready());
        if self.timer.is_none() {
            self.last = Some(Instant::now());
        }
        self.timer.is_some()
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.write_buffer.is_empty() {
            // A full send buffer must not block reading.
            let _: Poll<()> = self.as_mut().poll_flush(context)?;
        }
        let before = buffer.filled().len();
        let Self { stream, filter, .. } = &mut *self;
        let result = filter.poll_read(Pin::new(stream), context, buffer);
        self.traffic.on_read(&buffer.filled()[before..], self.filter.is_http2());
        let read = buffer.filled().len() - before;
        if let Some(metrics) = self.metrics.as_ref().filter(|_| read > 0) {
            metrics.received.inc_by(read as u64);
        }
        if read == 0 && buffer.remaining() > 0 && matches!(result, Poll::Ready(Ok(()))) {
            self.traffic.on_end_of_input();
            ready!(self.half_close.poll_end(context));
        }
        if result.is_pending() {
            let request = self.traffic.unfinished_request(self.filter.is_holding());
            return self.header_timeout.poll(context, request).map(Err);
        }
        result
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        let is_buffered = self.filter.is_http2() && bytes < FLUSH_THRESHOLD;
        if !is_buffered || self.write_buffer.len() >= FLUSH_THRESHOLD {
            ready!(self.poll_send(context))?;
        }
        if !is_buffered {
            let sent = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, slices))?;
            self.traffic.on_write(slices, sent, self.filter.is_http2());
            return Poll::Ready(Ok(self.count_sent(sent)));
        }
        let capacity =
            if self.write_buffer.is_empty() { bytes.max(INITIAL_CAPACITY) } else { bytes };
        self.write_buffer.reserve(capacity);
        slices.iter().for_each(|slice| self.write_buffer.extend_from_slice(slice));
        self.traffic.on_write(slices, bytes, self.filter.is_http2());
        Poll::Ready(Ok(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.write_buffer.is_empty() {
            if defer_write() {
                return Poll::Ready(Ok(()));
            }
            if is_ping_ack(&self.write_buffer) && self.delayed_ack.should_delay(context) {
                return Pin::new(&mut self.stream).poll_flush(context);
            }
            ready!(self.poll_send(context))?;
        }
        self.write_buffer = BytesMut::new();
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests;
