//! Congestion control and retransmission for snapshot chunks.
//!
//! ```text
//!   high latency    [1]---->[2]---->[3]---->    more chunks in flight raise throughput
//!   low bandwidth   [3][2][   1   ]-------->    more chunks only delay heartbeats
//! ```
//!
//! As in TCP Vegas, round-trip times tell the two apart. A chunk sent alone gives the base time. The
//! window doubles while pipelined chunks take about as long, and otherwise shrinks to what the link
//! carries in one round trip. If the transport paces the chunks and sends heartbeats ahead of them,
//! the window only grows, so that the link is never idle.
//!
//! The receiver drops chunks after a gap, so a timeout restarts from the oldest unacknowledged one.
//! The first chunk always travels alone, so that no other chunk can overtake it.

use alloc::collections::VecDeque;
use core::mem;

use crate::{Chunk, Ticks};

const MAX_WINDOW_BYTES: usize = 8 << 20;
/// A round trip of this many ticks is too short to measure, and no longer than a pause.
const NEGLIGIBLE_RTT: u64 = 2;

/// The unacknowledged chunks of one transfer. Durations are in ticks.
#[derive(Clone, Debug)]
pub(super) struct ChunkWindow {
    chunks: VecDeque<Chunk>,
    /// One record for each chunk at the front of `chunks` that has been sent.
    in_flight: VecDeque<InFlight>,
    size: usize,
    max_size: usize,
    base_rtt: u64,
    /// The time spent waiting for the next acknowledgment.
    waited: u64,
    /// The time spent waiting for the previous one.
    last_wait: u64,
    /// The value of `waited` at the latest retransmission.
    retransmitted_at: Option<u64>,
    timeout: u64,
    pub is_paced: bool,
}

#[derive(Clone, Copy, Debug)]
struct InFlight {
    age: u64,
    /// The number of chunks in flight when this one was sent, including itself.
    depth: u64,
}

impl ChunkWindow {
    pub(crate) fn new(max_size: usize, timeout: Ticks) -> Self {
        Self {
            chunks: VecDeque::new(),
            in_flight: VecDeque::new(),
            size: 1,
            max_size,
            base_rtt: 0,
            waited: 0,
            last_wait: 0,
            retransmitted_at: None,
            timeout: timeout.0,
            is_paced: false,
        }
    }

    pub(crate) fn has_capacity(&self) -> bool {
        self.chunks.len() < self.size && self.bytes() < MAX_WINDOW_BYTES
    }

    pub(crate) fn bytes(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.bytes.len()).sum()
    }

    pub(crate) fn is_limited_by_link(&self) -> bool {
        self.is_paced && self.base_rtt > NEGLIGIBLE_RTT
    }

    pub(crate) fn is_retransmitting(&self) -> bool {
        self.retransmitted_at.is_some()
    }

    /// Whether more than this many timeouts have passed without an acknowledgment.
    pub(crate) fn has_waited(&self, timeouts: u64) -> bool {
        self.waited > timeouts.saturating_mul(self.timeout)
    }

    pub(crate) fn push(&mut self, chunk: Chunk) {
        assert!(self.chunks.len() < self.max_size, "the window is too full for {chunk}");
        let is_open = self.chunks.front().is_none_or(|oldest| oldest.offset > 0);
        assert!(is_open, "{chunk} was read before the first chunk was acknowledged");
        self.chunks.push_back(chunk);
    }

    /// Returns a chunk to send now.
    pub(crate) fn next_chunk(&mut self) -> Option<Chunk> {
        let ahead = self.in_flight.len();
        let chunk = self.chunks.get(ahead).filter(|_| ahead < self.size)?;
        // A retransmitted chunk keeps its age, since the response may be to the original.
        let age = if ahead == 0 { self.waited } else { 0 };
        self.in_flight.push_back(InFlight { age, depth: ahead as u64 + 1 });
        Some(chunk.clone())
    }

    /// Frees the chunks before `offset`. The last chunk remains until the transfer ends.
    pub(crate) fn acknowledge(&mut self, offset: u64) {
        if self.chunks.front().is_some_and(|chunk| chunk.last && chunk.offset == offset) {
            // The receiver is alive, and may need a long time to fsync the snapshot.
            self.waited = 0;
            self.retransmitted_at = None;
        }
        let newest = self.chunks.iter().position(|chunk| chunk.end() == offset && !chunk.last);
        let Some(newest) = newest else { return };
        if let Some(sample) = self.in_flight.get(newest) {
            self.resize(*sample);
        }
        self.chunks.drain(..=newest);
        self.in_flight.drain(..self.in_flight.len().min(newest + 1));
        self.last_wait = mem::take(&mut self.waited);
        self.retransmitted_at = None;
    }

    fn resize(&mut self, InFlight { age: rtt, depth }: InFlight) {
        if depth == 1 || rtt < self.base_rtt {
            self.base_rtt = rtt;
        }
        let size = if self.is_paced {
            // After a timeout the other chunks may have arrived, so they are resent gradually.
            let is_first = self.chunks.front().is_some_and(|chunk| chunk.offset == 0);
            if is_first { self.max_size as u64 } else { self.size as u64 + 1 }
        } else if self.base_rtt <= NEGLIGIBLE_RTT || self.base_rtt >= self.timeout {
            1
        } else if rtt <= self.base_rtt + self.base_rtt / 4 + 1 {
            (2 * depth).max(self.size as u64)
        } else {
            depth * self.base_rtt / rtt
        };
        self.size = (size as usize).clamp(1, self.max_size);
    }

    /// Advances time, but not toward a timeout.
    pub(crate) fn age_chunks(&mut self) {
        self.in_flight.iter_mut().for_each(|chunk| chunk.age += 1);
    }

    pub(crate) fn tick(&mut self) {
        if self.chunks.is_empty() {
            return; // The sender is waiting for its own driver, not for the receiver.
        }
        self.waited += 1;
        self.age_chunks();
        // With a fixed timeout, duplicates would make a slow link slower with every chunk.
        let timeout = (2 * self.last_wait).clamp(self.timeout, 4 * self.timeout);
        if self.waited >= self.retransmitted_at.unwrap_or(0) + timeout {
            self.in_flight.clear();
            self.size = 1;
            self.retransmitted_at = Some(self.waited);
        }
    }
}

#[cfg(test)]
mod tests;
