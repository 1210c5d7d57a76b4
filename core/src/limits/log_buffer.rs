//! The lines that wait for one log output, so that a blocked output blocks no thread.
//!
//! Invariants:
//! - Lines are written in order, and every line is either written or counted as dropped.
//! - Only ordinary lines are dropped for lack of space. They take at most the capacity plus one line.
//! - Request lines have their own capacity. While it is exceeded, no logged request starts.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem;

/// How a line is treated while its output is blocked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LineKind {
    /// It is dropped if the buffer is full.
    Ordinary,
    /// A line of `--log-requests`, which is always buffered.
    Request,
    /// The reason for an exit. It is always buffered, and nothing is written after it.
    Fatal,
}

/// The buffer of one output. Accepted lines are numbered from 1.
#[derive(Debug, Default)]
pub struct LogBuffer {
    capacity: usize,
    lines: VecDeque<(Vec<u8>, LineKind)>,
    /// The buffered bytes of each [`LineKind`].
    bytes: [usize; 3],
    accepted: u64,
    finished: u64,
    fatal: Option<u64>,
    dropped: u64,
    reported: u64,
}

impl LogBuffer {
    /// Creates a buffer for `capacity` bytes of ordinary lines, and as many of request lines.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self { capacity, ..Self::default() }
    }

    /// Buffers a line, or drops and counts it.
    pub fn push(&mut self, line: &[u8], kind: LineKind) {
        if kind == LineKind::Ordinary && self.bytes[kind as usize] >= self.capacity {
            self.dropped += 1;
            return;
        }
        self.accepted += 1;
        self.bytes[kind as usize] += line.len();
        self.lines.push_back((line.to_vec(), kind));
        if kind == LineKind::Fatal {
            self.fatal.get_or_insert(self.accepted);
        }
    }

    /// Takes the next line to write. Call [`Self::finish`] before taking another.
    pub fn pop(&mut self) -> Option<(Vec<u8>, LineKind)> {
        if self.fatal == Some(self.finished) {
            return None;
        }
        self.lines.pop_front().inspect(|(line, kind)| self.bytes[*kind as usize] -= line.len())
    }

    /// Records the result of a write. Once the output has recovered, returns the number of dropped
    /// lines to warn about.
    pub fn finish(&mut self, is_written: bool) -> Option<u64> {
        self.finished += 1;
        self.dropped += u64::from(!is_written);
        let unfinished = self.accepted - self.finished;
        assert_eq!(unfinished, self.lines.len() as u64, "each accepted line is written once");
        let has_space = self.bytes[LineKind::Ordinary as usize] <= self.capacity / 2;
        (is_written && has_space && self.reported < self.dropped)
            .then(|| self.dropped - mem::replace(&mut self.reported, self.dropped))
    }

    /// Whether a logged request may start.
    #[must_use]
    pub fn admits_requests(&self) -> bool {
        self.bytes[LineKind::Request as usize] < self.capacity
    }

    /// Returns the number of the last accepted line.
    #[must_use]
    pub fn last(&self) -> u64 {
        self.accepted
    }

    /// Returns the number of the last line that an exit waits for.
    #[must_use]
    pub fn last_before_exit(&self) -> u64 {
        self.fatal.unwrap_or(self.accepted)
    }

    /// Whether the write of line `number` has finished.
    #[must_use]
    pub fn is_finished(&self, number: u64) -> bool {
        number <= self.finished
    }

    /// Returns the number of lines that did not fit, or whose write failed.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.dropped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fatal_line_fits_a_full_buffer_and_is_the_last() {
        let mut buffer = LogBuffer::new(0);
        buffer.push(b"fatal", LineKind::Fatal);
        buffer.push(b"later", LineKind::Request);
        assert_eq!(buffer.pop().unwrap().0, b"fatal");
        assert_eq!((buffer.finish(false), buffer.dropped(), buffer.pop()), (None, 1, None));
        assert!(
            buffer.is_finished(buffer.last_before_exit()) && !buffer.is_finished(buffer.last())
        );
    }
}
