//! The chunks of a snapshot that its receiver has not acknowledged: how many there may be, and when they are sent again.
//!
//! ```text
//!   a long link   [1]---->[2]---->[3]---->     each takes as long as one alone: there is room for more
//!   a slow link   [3][2][   1   ]-------->     each waits for those before it, and so do heartbeats
//! ```
//! Round trips tell the two apart, as in TCP Vegas. A chunk that leaves alone measures the link. If one that leaves
//! behind others takes hardly longer, twice as many may be under way. Else the window shrinks to what the link
//! carries in a round trip.
//!
//! The receiver keeps no chunk behind a gap. So when nothing is acknowledged in time, all are sent again,
//! beginning with the oldest one alone. That time is twice what the last acknowledgement took, between one and four
//! timeouts: on a slow link, copies would make each chunk later than the last.
//!
//! Invariants:
//! - H2. No chunk is requested while the window is full, or holds [`WINDOW_BYTES`].
//! - H3. Until the first chunk is acknowledged, no other one leaves. So "nothing is kept" is never the
//!   answer to a chunk that has overtaken it.
//!
//! Not here: the pauses between chunks, and the end of a snapshot (`outgoing.rs`).

use alloc::collections::VecDeque;

use super::progress::WINDOW_BYTES;
use crate::planted;
use crate::planted::Bug;
use crate::snap::Chunk;
use crate::types::Ticks;

/// Chunks under way to one peer, at most, in a real member.
pub const MAX_CHUNKS: usize = 32;

/// A round trip of so many ticks is no longer than a pause between chunks, and too short to be measured.
const SHORT: u64 = 2;

/// The chunks that are in memory for one peer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChunkWindow {
    /// In their order. Those that are under way come first.
    chunks: VecDeque<Chunk>,
    flights: VecDeque<Flight>,
    /// How many may be under way now, and how many ever.
    size: usize,
    most: usize,
    /// The round trip of a chunk that waits behind no other one.
    alone: Ticks,
    /// Since the last acknowledgement, and how long that one took. Time without chunks does not count.
    silent: Ticks,
    took: Ticks,
    /// The silence at which the oldest chunk was last sent again, if it was.
    repeated: Option<Ticks>,
    timeout: Ticks,
    planted: Option<Bug>,
}

/// A chunk on its way.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Flight {
    age: Ticks,
    /// How many were under way when it left, itself among them.
    among: u64,
}

impl ChunkWindow {
    /// A window of one chunk, which may grow to `most` while round trips are shorter than `timeout`.
    pub fn new(most: usize, timeout: Ticks, planted: Option<Bug>) -> Self {
        Self {
            chunks: VecDeque::new(),
            flights: VecDeque::new(),
            size: 1,
            most: if planted!(planted, Bug::OnePartPerRoundTrip) { 1 } else { most },
            alone: Ticks(0),
            silent: Ticks(0),
            took: Ticks(0),
            repeated: None,
            timeout,
            planted,
        }
    }

    /// Whether another chunk may be requested (H2).
    pub fn has_room(&self) -> bool {
        self.chunks.len() < self.size && self.bytes() < WINDOW_BYTES
    }

    /// Bytes of its chunks.
    pub fn bytes(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.bytes.len()).sum()
    }

    /// Whether the oldest chunk was sent again for lack of an answer.
    pub fn has_repeated(&self) -> bool {
        self.repeated.is_some()
    }

    /// Whether nothing was acknowledged for more than so many timeouts.
    pub fn is_silent_for(&self, timeouts: u64) -> bool {
        self.silent.0 > timeouts * self.timeout.0
    }

    /// Takes the next chunk.
    pub fn push(&mut self, chunk: Chunk) {
        assert!(self.chunks.len() < self.most, "H2: no room for {chunk}");
        assert!(self.chunks.front().is_none_or(|it| it.offset > 0), "H3: {chunk} is too early");
        self.chunks.push_back(chunk);
    }

    /// A chunk that should leave now.
    pub fn take(&mut self) -> Option<Chunk> {
        let ahead = self.flights.len();
        let chunk = self.chunks.get(ahead).filter(|_| ahead < self.size)?;
        // The answer to a copy may be that to the original, so the oldest chunk keeps its age.
        let age = if ahead == 0 { self.silent } else { Ticks(0) };
        self.flights.push_back(Flight { age, among: ahead as u64 + 1 });
        Some(chunk.clone())
    }

    /// The receiver has kept all bytes up to `end`. The last chunk stays until its snapshot is over, and
    /// an answer to it shows that the receiver is still at work (install J5).
    pub fn acknowledge(&mut self, end: u64) {
        if self.chunks.front().is_some_and(|chunk| chunk.last && chunk.offset == end) {
            (self.silent, self.repeated) = (Ticks(0), None);
        }
        let newest = self.chunks.iter().position(|chunk| chunk.end() == end && !chunk.last);
        let Some(newest) = newest else { return };
        if let Some(flight) = self.flights.get(newest) {
            self.resize(*flight);
        }
        self.chunks.drain(..=newest);
        self.flights.drain(..self.flights.len().min(newest + 1));
        self.took = core::mem::take(&mut self.silent);
        self.repeated = None;
        if planted!(self.planted, Bug::LatePartsCopied) {
            self.took = Ticks(0);
        }
    }

    fn resize(&mut self, Flight { age, among }: Flight) {
        if among == 1 || age < self.alone {
            self.alone = age;
        }
        let (age, alone) = (age.0, self.alone.0);
        let size = if alone <= SHORT || alone >= self.timeout.0 {
            1
        } else if age <= alone + alone / 4 + 1 {
            (2 * among).max(self.size as u64)
        } else {
            among * alone / age
        };
        self.size = (size as usize).clamp(1, self.most);
    }

    /// A tick is over.
    pub fn tick(&mut self) {
        if self.chunks.is_empty() {
            return; // The sender waits for its own driver, not for the peer.
        }
        self.silent.0 += 1;
        self.flights.iter_mut().for_each(|flight| flight.age.0 += 1);
        let patience = (2 * self.took.0).clamp(self.timeout.0, 4 * self.timeout.0);
        if self.silent.0 >= self.repeated.unwrap_or_default().0 + patience {
            self.flights.clear();
            (self.size, self.repeated) = (1, Some(self.silent));
        }
    }
}

#[cfg(test)]
mod tests;
