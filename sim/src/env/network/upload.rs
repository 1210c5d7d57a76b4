//! Another program's endless TCP upload, which shares a link and fills its router's queue.
//!
//! Its window grows by 3% per round trip, and shrinks by 30% when the queue overflows, roughly like
//! CUBIC's. The members' TCP is assumed to get its fair share, so their frames enter the queue at
//! half of the link's rate, and wait in the sender's kernel before that.

use std::collections::VecDeque;

use crate::base::time::{Micros, SECOND};

/// The window counts in these fractions of a packet.
const UNITS_PER_PACKET: usize = 32;
const MIN_WINDOW: usize = 2 * UNITS_PER_PACKET;

/// The link that an upload shares.
#[derive(Clone, Copy)]
pub(crate) struct Bottleneck {
    pub bytes_per_second: u64,
    pub packet_bytes: u64,
    pub round_trip: Micros,
    /// The router drops a packet that would wait longer.
    pub queue: Micros,
}

pub(crate) struct Upload {
    link: Bottleneck,
    /// When the router finishes sending its queue.
    busy_until: Micros,
    /// When the members' next frame may enter that queue.
    next_frame: Micros,
    /// When each packet in flight is acknowledged.
    acks: VecDeque<Micros>,
    window: usize,
    /// Until when further losses belong to the last one. `None` during slow start.
    recovers_at: Option<Micros>,
}

impl Upload {
    pub(crate) fn new(link: Bottleneck, start: Micros) -> Self {
        let acks = VecDeque::from([start]);
        Self { link, busy_until: 0, next_frame: 0, acks, window: MIN_WINDOW, recovers_at: None }
    }

    /// Returns when the last byte of a member's frame leaves the router.
    pub(crate) fn departure(&mut self, now: Micros, bytes: usize) -> Micros {
        let entry = now.max(self.next_frame);
        self.next_frame = entry + 2 * self.time_for(bytes as u64);
        while let Some(at) = self.acks.pop_front_if(|at| *at <= entry) {
            self.on_ack(at);
        }
        let retransmission = if self.is_full(entry) { self.loaded_round_trip() } else { 0 };
        self.enqueue(entry, bytes as u64) + retransmission
    }

    fn on_ack(&mut self, now: Micros) {
        self.window += if self.recovers_at.is_none() { UNITS_PER_PACKET } else { 1 };
        while self.acks.len() < self.window / UNITS_PER_PACKET {
            if self.is_full(now) {
                return self.on_loss(now);
            }
            let departure = self.enqueue(now, self.link.packet_bytes);
            self.acks.push_back(departure + self.link.round_trip);
        }
    }

    fn on_loss(&mut self, now: Micros) {
        if self.recovers_at.is_none_or(|at| now >= at) {
            self.window = (self.window * 7 / 10).max(MIN_WINDOW);
            self.recovers_at = Some(now + self.loaded_round_trip());
        }
        if self.acks.is_empty() {
            self.acks.push_back(now + self.loaded_round_trip());
        }
    }

    fn enqueue(&mut self, now: Micros, bytes: u64) -> Micros {
        self.busy_until = self.busy_until.max(now) + self.time_for(bytes);
        self.busy_until
    }

    fn is_full(&self, now: Micros) -> bool {
        self.busy_until > now + self.link.queue
    }

    fn loaded_round_trip(&self) -> Micros {
        self.link.round_trip + self.link.queue
    }

    fn time_for(&self, bytes: u64) -> Micros {
        (bytes * SECOND / self.link.bytes_per_second).max(1)
    }
}
