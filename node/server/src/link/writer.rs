//! Writes to a peer connection without blocking the sender.
//!
//! ```text
//!   send() --backlog empty--> socket
//!      |                        ^
//!      +--> backlog --drain()---+      if the socket is full or the message is large
//!             |
//!             full: dropped
//! ```
//!
//! The consensus thread writes small messages directly to a plaintext socket, because waking
//! another thread would cost as much as the write. TLS traffic always goes through the backlog, so
//! that the connection's task encrypts it.
//!
//! Invariants:
//! - Messages are written in order, and never interleaved.
//! - At most `MAX_BACKLOG` bytes are queued.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_common::stream::Stream;
use quorate_core::link::bulk::SEGMENT_BYTES;
use tokio::io::{AsyncWriteExt, WriteHalf};
use tokio::net::tcp::OwnedWriteHalf;
use tokio::sync::Notify;
use tokio::task::yield_now;

/// The queue limit. Reaching it means that the peer reads too slowly or not at all.
const MAX_BACKLOG: usize = 64 << 20;
/// Larger messages are left to the connection's task, because copying them is slow.
const MAX_DIRECT_WRITE: usize = 64 << 10;
/// Bytes that the task writes before it yields to other tasks.
const STRIDE: usize = 256 << 10;

/// The sending side of a connection.
#[derive(Debug)]
pub(crate) struct Writer {
    /// The socket for direct writes, or `None` if the task writes everything.
    stream: Option<OwnedWriteHalf>,
    backlog: Mutex<Backlog>,
    has_backlog: Notify,
}

/// Where the task writes.
pub(crate) enum Sink {
    /// The writer's own socket.
    Socket,
    /// A stream that only the task writes to.
    Stream(WriteHalf<Stream>),
}

/// The messages that wait to be written.
#[derive(Debug, Default)]
struct Backlog {
    pieces: VecDeque<Piece>,
    /// The bytes that are queued or being written.
    bytes: usize,
}

/// A message, or several small ones.
#[derive(Debug)]
struct Piece {
    bytes: Vec<u8>,
    /// How many of the bytes are written already.
    written: usize,
}

/// The message was dropped, because the backlog is full or the connection has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Dropped;

impl Writer {
    /// Creates a writer that sends small messages directly to `stream`.
    pub(crate) fn direct(stream: OwnedWriteHalf) -> Self {
        Self { stream: Some(stream), backlog: Mutex::default(), has_backlog: Notify::new() }
    }

    /// Creates a writer that leaves all writes to the task.
    pub(crate) fn queued() -> Self {
        Self { stream: None, backlog: Mutex::default(), has_backlog: Notify::new() }
    }

    /// Writes `bytes`, and queues whatever cannot be written immediately.
    pub(crate) fn send(&self, bytes: Vec<u8>) -> Result<(), Dropped> {
        let mut backlog = self.lock();
        let mut written = 0;
        if let Some(stream) = &self.stream
            && backlog.bytes == 0
            && bytes.len() <= MAX_DIRECT_WRITE
        {
            written = match stream.try_write(&bytes) {
                Ok(written) => written,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
                // The reading task also sees the error, and closes the connection.
                Err(_) => return Err(Dropped),
            };
            if written == bytes.len() {
                return Ok(());
            }
        }
        backlog.add(Piece { bytes, written })?;
        drop(backlog);
        self.has_backlog.notify_one();
        Ok(())
    }

    /// Returns how many more bytes are worth queueing now. More would delay later messages.
    pub(crate) fn capacity(&self) -> usize {
        MAX_DIRECT_WRITE.saturating_sub(self.lock().bytes)
    }

    /// Writes the backlog until the connection fails. Calls `refill` whenever it is empty.
    pub(crate) async fn drain(&self, sink: &mut Sink, refill: impl Fn()) -> io::Result<Infallible> {
        loop {
            self.has_backlog.notified().await;
            while let Some(piece) = self.next() {
                let rest = &piece.bytes[piece.written..];
                match sink {
                    Sink::Socket => self.write(rest).await?,
                    Sink::Stream(stream) => stream.write_all(rest).await?,
                }
                self.lock().bytes -= rest.len();
            }
            if let Sink::Stream(stream) = sink {
                stream.flush().await?;
            }
            refill();
        }
    }

    /// Takes the next piece. Its bytes stay counted until written, so that `send` cannot interleave
    /// with it.
    fn next(&self) -> Option<Piece> {
        self.lock().pieces.pop_front()
    }

    async fn write(&self, mut rest: &[u8]) -> io::Result<()> {
        let Some(socket) = &self.stream else { return Err(io::ErrorKind::NotConnected.into()) };
        while !rest.is_empty() {
            socket.writable().await?;
            match socket.try_write(&rest[..rest.len().min(STRIDE)]) {
                Ok(written) => rest = &rest[written..],
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
            if !rest.is_empty() {
                yield_now().await;
            }
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Backlog {
    /// Joins small pieces, to save system calls. A fragment ends its piece, and thus its TLS record:
    /// on a thin link, the wait for the rest of a record would look like congestion.
    fn add(&mut self, piece: Piece) -> Result<(), Dropped> {
        let more = piece.bytes.len() - piece.written;
        if self.bytes + more > MAX_BACKLOG {
            return Err(Dropped);
        }
        self.bytes += more;
        match self.pieces.back_mut() {
            Some(last) if last.bytes.len() < SEGMENT_BYTES && more <= MAX_DIRECT_WRITE => {
                last.bytes.extend_from_slice(&piece.bytes[piece.written..]);
            }
            Some(_) | None => self.pieces.push_back(piece),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    async fn connected_pair() -> (Arc<Writer>, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (other, _) = listener.accept().await.unwrap();
        (Arc::new(Writer::direct(stream.into_split().1)), other)
    }

    /// Generates `length` bytes that depend on `n`.
    fn piece(n: usize, length: usize) -> Vec<u8> {
        (0..length).map(|at| (at % 251 + n) as u8).collect()
    }

    async fn drain(writer: Arc<Writer>) -> io::Error {
        match writer.drain(&mut Sink::Socket, || ()).await {
            Err(error) => error,
            Ok(never) => match never {},
        }
    }

    #[tokio::test]
    async fn direct_and_queued_writes_stay_in_order() {
        let (writer, mut other) = connected_pair().await;
        writer.stream.as_ref().unwrap().writable().await.unwrap();
        let (mut sent, mut lengths) = (Vec::new(), [9, MAX_DIRECT_WRITE, 1].iter().cycle());
        let mut send = |n, length| {
            let piece = piece(n, length);
            sent.extend_from_slice(&piece);
            assert_eq!(writer.send(piece), Ok(()));
            writer.lock().pieces.front().is_some_and(|piece| piece.written > 0)
        };
        // With no reader, the socket fills up in the middle of a piece.
        let full = (0..1000).find(|n| send(*n, *lengths.next().unwrap()));
        assert!(full.is_some_and(|n| n > 2), "it never wrote at once, or never was full: {full:?}");
        for length in [MAX_DIRECT_WRITE + 1, 30, 30, 3 * STRIDE + 7, 1, 4 << 20, 100] {
            send(length, length);
        }
        assert_eq!(writer.lock().pieces.len(), 7, "two small ones become one");
        let drainer = tokio::spawn(drain(Arc::clone(&writer)));
        let mut received = vec![0; sent.len()];
        other.read_exact(&mut received).await.unwrap();
        assert!(received == sent, "bytes were changed, lost or came out of order");
        while writer.lock().bytes > 0 {
            yield_now().await;
        }
        drainer.abort();
        assert_eq!(writer.send(vec![5]), Ok(()));
        assert_eq!(other.read_u8().await.unwrap(), 5, "it writes at once again");
    }

    #[tokio::test]
    async fn another_thread_sends_while_the_task_drains() {
        let (writer, mut other) = connected_pair().await;
        let drainer = tokio::spawn(drain(Arc::clone(&writer)));
        let lengths = [20, 300, 7, 70_000, 1, MAX_DIRECT_WRITE, 5000, 900_000];
        let length = |n: usize| (lengths[n % lengths.len()] / (1 + n % 5)).max(1);
        let pieces: Vec<_> = (0..1200).map(|n| piece(n, length(n))).collect();
        let sent = pieces.concat();
        let sender = std::thread::spawn({
            let writer = Arc::clone(&writer);
            move || {
                let (mut tried, mut queued) = (0, 0);
                for piece in pieces {
                    // Sometimes let the backlog empty, and never let it overflow.
                    let max_queued = if piece.len() % 3 == 0 { 0 } else { MAX_BACKLOG / 2 };
                    while writer.lock().bytes > max_queued {
                        std::thread::yield_now();
                    }
                    let tries = writer.lock().bytes == 0 && piece.len() <= MAX_DIRECT_WRITE;
                    *if tries { &mut tried } else { &mut queued } += 1;
                    assert_eq!(writer.send(piece), Ok(()));
                }
                (tried, queued)
            }
        });
        let mut received = vec![0; sent.len()];
        for slow in received.chunks_mut(1 << 20) {
            other.read_exact(slow).await.unwrap();
        }
        assert!(received == sent, "bytes were changed, lost or came out of order");
        let (tried, queued) = sender.join().unwrap();
        assert!(tried > 100 && queued > 100, "one way was hardly taken: {tried}, {queued}");
        drainer.abort();
    }

    #[test]
    fn fragments_do_not_share_a_tls_record() {
        let writer = Writer::queued();
        for length in [30, SEGMENT_BYTES, SEGMENT_BYTES] {
            assert_eq!(writer.send(vec![0; length]), Ok(()));
        }
        assert_eq!(writer.lock().pieces.len(), 2);
    }

    #[tokio::test]
    async fn full_backlog_drops_whole_messages() {
        let (writer, _other) = connected_pair().await;
        let large = MAX_BACKLOG / 4;
        let sent = (0..9).filter(|_| writer.send(vec![0; large]).is_ok()).count();
        assert_eq!(sent, 4, "the backlog is bounded");
        assert_eq!(writer.send(vec![0]), Err(Dropped));
        assert_eq!(writer.lock().bytes, MAX_BACKLOG);
    }

    #[tokio::test]
    async fn broken_connection_fails_drain_and_send() {
        let (writer, other) = connected_pair().await;
        assert_eq!(writer.send(vec![0; MAX_BACKLOG]), Ok(()), "more than a socket takes");
        other.set_zero_linger().unwrap();
        drop(other);
        drain(Arc::clone(&writer)).await;
        *writer.lock() = Backlog::default();
        assert_eq!(writer.send(vec![1]), Err(Dropped));
    }
}
