//! Writes to one connection: at once, or as soon as the connection takes more.
//!
//! ```text
//!   send() --nothing waits--> socket
//!      |                        ^
//!      +--> backlog --drain()---+      if the socket is full, or there is much to send
//!             |
//!             full: dropped
//! ```
//! The consensus thread itself writes small messages to a plain socket: waking another thread would
//! cost as much as the write. It never waits for the socket. What is encrypted goes through the
//! backlog always, so that the task encrypts it.
//!
//! Invariants:
//! - Q1. Bytes leave in the order in which they were sent. A message is written to its end before
//!   the next one begins.
//! - Q2. At most `BACKLOG` bytes wait.
//!
//! Not here: what the bytes are (`frames.rs`), when there is a connection (core's `link/`).

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_common::stream::Stream;
use tokio::io::{AsyncWriteExt, WriteHalf};
use tokio::net::tcp::OwnedWriteHalf;
use tokio::sync::Notify;
use tokio::task::yield_now;

/// If so many bytes wait, the peer does not read, or not as fast as this member sends.
const BACKLOG: usize = 64 << 20;
/// Larger messages are written by the connection's own task, because copying them takes long. Small
/// ones that wait are joined, up to this size.
const AT_ONCE: usize = 64 << 10;
/// Bytes that the task writes before it yields to other tasks.
const STRIDE: usize = 256 << 10;

/// One open connection.
#[derive(Debug)]
pub struct Writer {
    /// Where small messages are written at once; none, if the task writes everything.
    stream: Option<OwnedWriteHalf>,
    backlog: Mutex<Backlog>,
    grown: Notify,
}

/// Where the task writes.
pub enum Sink {
    /// To the socket that the writer has.
    Socket,
    /// To this stream.
    Stream(WriteHalf<Stream>),
}

/// The messages that wait to be written.
#[derive(Debug, Default)]
struct Backlog {
    pieces: VecDeque<Piece>,
    /// Bytes that wait, and those that the task is writing.
    bytes: usize,
}

/// A message, or several small ones.
#[derive(Debug)]
struct Piece {
    bytes: Vec<u8>,
    /// How many of the bytes are written already.
    written: usize,
}

/// The message was dropped: too much waits, or the connection is broken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Dropped;

impl Writer {
    /// Writes small messages to `stream` at once.
    pub fn direct(stream: OwnedWriteHalf) -> Self {
        Self { stream: Some(stream), backlog: Mutex::default(), grown: Notify::new() }
    }

    /// Leaves all writing to the task.
    pub fn queued() -> Self {
        Self { stream: None, backlog: Mutex::default(), grown: Notify::new() }
    }

    /// Writes `bytes`, or keeps what the connection does not take at once.
    pub fn send(&self, bytes: Vec<u8>) -> Result<(), Dropped> {
        let mut backlog = self.lock();
        let mut written = 0;
        if let Some(stream) = &self.stream
            && backlog.bytes == 0
            && bytes.len() <= AT_ONCE
        {
            written = match stream.try_write(&bytes) {
                Ok(written) => written,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
                // The task that reads from the connection sees the error, too, and ends it.
                Err(_) => return Err(Dropped),
            };
            if written == bytes.len() {
                return Ok(());
            }
        }
        backlog.add(Piece { bytes, written })?;
        drop(backlog);
        self.grown.notify_one();
        Ok(())
    }

    /// Writes the backlog, for as long as the connection lives.
    pub async fn drain(&self, sink: &mut Sink) -> io::Result<Infallible> {
        loop {
            self.grown.notified().await;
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
        }
    }

    /// Takes the next piece out of the backlog. Its bytes still count until they are written, so
    /// that `send` does not write in the middle of it (Q1).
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
    /// Joins small pieces, to save system calls.
    fn add(&mut self, piece: Piece) -> Result<(), Dropped> {
        let more = piece.bytes.len() - piece.written;
        if self.bytes + more > BACKLOG {
            return Err(Dropped);
        }
        self.bytes += more;
        match self.pieces.back_mut() {
            Some(last) if last.bytes.len() + more <= AT_ONCE => {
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

    async fn both_ends() -> (Arc<Writer>, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (other, _) = listener.accept().await.unwrap();
        (Arc::new(Writer::direct(stream.into_split().1)), other)
    }

    /// A piece of that many bytes; each piece has its own ones.
    fn piece(n: usize, length: usize) -> Vec<u8> {
        (0..length).map(|at| (at % 251 + n) as u8).collect()
    }

    async fn drain(writer: Arc<Writer>) -> io::Error {
        match writer.drain(&mut Sink::Socket).await {
            Err(error) => error,
            Ok(never) => match never {},
        }
    }

    #[tokio::test]
    async fn bytes_leave_in_order_whether_they_waited_or_not() {
        let (writer, mut other) = both_ends().await;
        writer.stream.as_ref().unwrap().writable().await.unwrap();
        let (mut sent, mut lengths) = (Vec::new(), [9, AT_ONCE, 1].iter().cycle());
        let mut send = |n, length| {
            let piece = piece(n, length);
            sent.extend_from_slice(&piece);
            assert_eq!(writer.send(piece), Ok(()));
            writer.lock().pieces.front().is_some_and(|piece| piece.written > 0)
        };
        // Nobody reads, so that the socket fills up in the middle of a piece.
        let full = (0..1000).find(|n| send(*n, *lengths.next().unwrap()));
        assert!(full.is_some_and(|n| n > 2), "it never wrote at once, or never was full: {full:?}");
        for length in [AT_ONCE + 1, 30, 30, 3 * STRIDE + 7, 1, 4 << 20, 100] {
            send(length, length);
        }
        assert_eq!(writer.lock().pieces.len(), 7, "two small ones become one");
        let drainer = tokio::spawn(drain(Arc::clone(&writer)));
        let mut heard = vec![0; sent.len()];
        other.read_exact(&mut heard).await.unwrap();
        assert!(heard == sent, "bytes were changed, lost or came out of order");
        while writer.lock().bytes > 0 {
            yield_now().await;
        }
        drainer.abort();
        assert_eq!(writer.send(vec![5]), Ok(()));
        assert_eq!(other.read_u8().await.unwrap(), 5, "it writes at once again");
    }

    #[tokio::test]
    async fn another_thread_sends_while_the_task_drains() {
        let (writer, mut other) = both_ends().await;
        let drainer = tokio::spawn(drain(Arc::clone(&writer)));
        let lengths = [20, 300, 7, 70_000, 1, AT_ONCE, 5000, 900_000];
        let length = |n: usize| (lengths[n % lengths.len()] / (1 + n % 5)).max(1);
        let pieces: Vec<_> = (0..1200).map(|n| piece(n, length(n))).collect();
        let sent = pieces.concat();
        let sender = std::thread::spawn({
            let writer = Arc::clone(&writer);
            move || {
                let (mut tried, mut queued) = (0, 0);
                for piece in pieces {
                    // It waits for the end of what waits now and then, and before it is too much.
                    let most = if piece.len() % 3 == 0 { 0 } else { BACKLOG / 2 };
                    while writer.lock().bytes > most {
                        std::thread::yield_now();
                    }
                    let tries = writer.lock().bytes == 0 && piece.len() <= AT_ONCE;
                    *if tries { &mut tried } else { &mut queued } += 1;
                    assert_eq!(writer.send(piece), Ok(()));
                }
                (tried, queued)
            }
        });
        let mut heard = vec![0; sent.len()];
        for slow in heard.chunks_mut(1 << 20) {
            other.read_exact(slow).await.unwrap();
        }
        assert!(heard == sent, "bytes were changed, lost or came out of order");
        let (tried, queued) = sender.join().unwrap();
        assert!(tried > 100 && queued > 100, "one way was hardly taken: {tried}, {queued}");
        drainer.abort();
    }

    #[tokio::test]
    async fn what_has_no_room_is_dropped_whole() {
        let (writer, _other) = both_ends().await;
        let large = BACKLOG / 4;
        let sent = (0..9).filter(|_| writer.send(vec![0; large]).is_ok()).count();
        assert_eq!(sent, 4, "Q2: nothing was drained");
        assert_eq!(writer.send(vec![0]), Err(Dropped));
        assert_eq!(writer.lock().bytes, BACKLOG);
    }

    #[tokio::test]
    async fn a_broken_connection_drops_and_ends_the_drainer() {
        let (writer, other) = both_ends().await;
        assert_eq!(writer.send(vec![0; BACKLOG]), Ok(()), "more than a socket takes");
        other.set_zero_linger().unwrap();
        drop(other);
        drain(Arc::clone(&writer)).await;
        *writer.lock() = Backlog::default();
        assert_eq!(writer.send(vec![1]), Err(Dropped));
    }
}
