//! One log output: the core's [`LogBuffer`], and the only thread that the output can block.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use quorate_core::limits::{LineKind, LogBuffer};
use tokio::sync::{Notify, oneshot};
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use super::{REQUESTS, without_credentials};
use crate::clock::TICK;

const BUFFER_BYTES: usize = 4 << 20;

/// A buffered output. Clones share the buffer.
#[derive(Clone)]
pub(crate) struct Sink(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    pushed: Condvar,
    /// Notified when logged requests may start again.
    has_space: Notify,
}

struct State {
    buffer: LogBuffer,
    writing_since: Option<Instant>,
    /// The tasks that wait for a line, ordered by its number, and since when.
    waiting: VecDeque<(u64, Instant, oneshot::Sender<()>)>,
}

/// Adds lines of one kind to a sink. Each write must be a complete line.
pub(crate) struct LineWriter<'a>(&'a Sink, LineKind);

impl Sink {
    /// Starts the thread, which calls `write` like [`Write::write`].
    pub(crate) fn start(
        name: String,
        write: impl FnMut(&[u8]) -> io::Result<usize> + Send + 'static,
    ) -> io::Result<Self> {
        let state = State {
            buffer: LogBuffer::new(BUFFER_BYTES),
            writing_since: None,
            waiting: VecDeque::new(),
        };
        let (state, pushed, has_space) = (Mutex::new(state), Condvar::new(), Notify::new());
        let sink = Self(Arc::new(Shared { state, pushed, has_space }));
        let writer = sink.clone();
        thread::Builder::new().name("log".to_owned()).spawn(move || writer.run(&name, write))?;
        Ok(sink)
    }

    /// Redacts and buffers a line, which includes its newline.
    pub(crate) fn push(&self, line: &str, kind: LineKind) {
        let line = without_credentials(line);
        self.lock().buffer.push(line.as_bytes(), kind);
        self.0.pushed.notify_one();
    }

    pub(crate) fn dropped(&self) -> u64 {
        self.lock().buffer.dropped()
    }

    pub(crate) fn write_wait(&self) -> Option<Duration> {
        let state = self.lock();
        let longest = state.waiting.front().map(|(_, since, _)| *since);
        longest.into_iter().chain(state.writing_since).min().map(|since| since.elapsed())
    }

    pub(crate) fn admits_requests(&self) -> bool {
        self.lock().buffer.admits_requests()
    }

    /// Waits until a logged request may start.
    pub(crate) async fn admit_request(&self) {
        let has_space = self.0.has_space.notified();
        if !self.admits_requests() {
            has_space.await;
        }
    }

    /// Waits until the lines that are buffered now have been written.
    pub(crate) async fn written(&self) {
        let (sender, receiver) = oneshot::channel();
        {
            let State { buffer, waiting, .. } = &mut *self.lock();
            if buffer.is_finished(buffer.last()) {
                return;
            }
            waiting.push_back((buffer.last(), Instant::now(), sender));
        }
        let _ = receiver.await; // Dropping the sender is the signal.
    }

    /// Like `written`, but blocks, and gives up at the deadline.
    pub(crate) fn flush(&self, deadline: Instant) {
        let last = self.lock().buffer.last_before_exit();
        while !self.lock().buffer.is_finished(last) && Instant::now() < deadline {
            thread::sleep(TICK / 50);
        }
    }

    fn run(&self, output: &str, mut write: impl FnMut(&[u8]) -> io::Result<usize>) {
        loop {
            let (line, kind) = self.next_line();
            if let Some(lines) = self.finish(write_line(&mut write, &line, kind)) {
                tracing::warn!(
                    output,
                    lines,
                    "dropped log lines: the output was blocked or failed"
                );
            }
        }
    }

    fn next_line(&self) -> (Vec<u8>, LineKind) {
        let mut state = self.lock();
        loop {
            let was_full = !state.buffer.admits_requests();
            if let Some(line) = state.buffer.pop() {
                state.writing_since = Some(Instant::now());
                if was_full && state.buffer.admits_requests() {
                    drop(state);
                    self.0.has_space.notify_waiters();
                }
                return line;
            }
            state = self.0.pushed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    fn finish(&self, is_written: bool) -> Option<u64> {
        let State { buffer, waiting, writing_since } = &mut *self.lock();
        *writing_since = None;
        let dropped = buffer.finish(is_written);
        waiting.drain(..waiting.partition_point(|(line, ..)| buffer.is_finished(*line)));
        dropped
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns whether the whole line was written. A full output blocks the caller even if it is
/// nonblocking, and so does a full disk for a request line.
fn write_line(
    mut write: impl FnMut(&[u8]) -> io::Result<usize>,
    mut line: &[u8],
    kind: LineKind,
) -> bool {
    while !line.is_empty() {
        match write(line).map_err(|error| error.kind()) {
            Ok(written @ 1..) => line = &line[written..],
            Err(ErrorKind::Interrupted | ErrorKind::WouldBlock) => thread::sleep(TICK),
            Err(ErrorKind::StorageFull | ErrorKind::QuotaExceeded) if kind == LineKind::Request => {
                thread::sleep(TICK);
            }
            Ok(_) | Err(_) => return false,
        }
    }
    true
}

impl<'a> MakeWriter<'a> for Sink {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> Self::Writer {
        LineWriter(self, LineKind::Ordinary)
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Self::Writer {
        let is_request = event.target() == REQUESTS && *event.level() == Level::INFO;
        LineWriter(self, if is_request { LineKind::Request } else { LineKind::Ordinary })
    }
}

impl Write for LineWriter<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.push(&String::from_utf8_lossy(line), self.1);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_output_counts_as_blocked_while_a_request_waits_for_its_backlog() {
        let (permit, permits) = std::sync::mpsc::sync_channel(0);
        let write =
            move |line: &[u8]| permits.recv().map(|()| line.len()).map_err(io::Error::other);
        let sink = Sink::start("slow".to_owned(), write).unwrap();
        (0..3).for_each(|_| sink.push("line\n", LineKind::Request));
        assert_eq!(futures_util::FutureExt::now_or_never(sink.written()), None);
        let waiting_since = Instant::now();
        thread::sleep(TICK);
        (0..2).for_each(|_| permit.send(()).unwrap());
        let waited = waiting_since.elapsed();
        assert!(sink.write_wait() >= Some(waited));
    }

    #[test]
    fn a_partly_written_line_continues_after_a_temporary_error() {
        for (error, kind, is_written) in [
            (ErrorKind::WouldBlock, LineKind::Ordinary, true),
            (ErrorKind::StorageFull, LineKind::Ordinary, false),
            (ErrorKind::StorageFull, LineKind::Request, true),
            (ErrorKind::BrokenPipe, LineKind::Request, false),
        ] {
            let mut results = [Ok(1), Err(error.into()), Ok(2)].into_iter();
            assert_eq!(write_line(|_| results.next().unwrap(), b"ab\n", kind), is_written);
        }
    }
}
