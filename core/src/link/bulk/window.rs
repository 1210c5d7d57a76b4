//! Limits the bulk bytes on a connection to one round trip plus a small queue.
//!
//! TCP fills every buffer on the path, and a heartbeat would wait behind all of them. This window
//! uses delay instead, like LEDBAT. An acknowledgment with little ahead of it gives the base delay,
//! and the queue may add an eighth of an election timeout. Delays are one-way, so that a queue in
//! the other direction does not count. Only their differences matter, so clocks need not agree.
//!
//! ```text
//!   queue     nearly empty        below its limit    above it       (window unused)
//!   window    doubles per trip    grows to fill it   shrinks to it  halves per trip
//! ```
//! An unused window shrinks because TCP's does, so a burst would wait in the kernel. The base is
//! measured again whenever the connection is idle, or the window is at its minimum.
//!
//! A burst into an empty link queues as a whole, so on a long link its later part is paced.
//!
//! Data in the other direction delays acknowledgments, which then arrive together and release a
//! burst. Its first part meets no queue, so the window does not grow if the previous burst
//! exceeded the limit.
//!
//! Not every delay is our queue. A short rise, from jitter or a retransmission, does not shrink the
//! window. Delay that [remains without our data](OtherTraffic) is added to the limit, so that TCP
//! sets the rate on a busy link.
//!
//! The receiver acknowledges only on request, so that many small messages share one system call.

use alloc::collections::VecDeque;
use core::time::Duration;

use super::other_traffic::{OtherTraffic, Sample, Uplink};
use super::{Ack, Position};

/// Sizes in segments. An idle window stays just below TCP's initial one.
const MIN_WINDOW: usize = 2;
const INITIAL_WINDOW: usize = 6;
const IDLE_WINDOW: usize = 12;
const MAX_WINDOW: usize = 32 << 10;
const MAX_FRAGMENT: usize = 64;
/// The longest queue on a short link, however long the election timeout is.
const MAX_QUEUE: Duration = Duration::from_millis(125);
const MAX_REQUESTS: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Window {
    election_timeout: Duration,
    segment: usize,
    size: usize,
    base_rtt: Duration,
    /// The latest measurement, until it is reported.
    pub round_trip: Option<Duration>,
    base_delay: Delay,
    /// Whether the base was measured on this connection.
    has_base: bool,
    others: OtherTraffic,
    /// The queue that is tolerated because of them.
    allowance: Duration,
    /// Since when every acknowledgment has shown a queue above its limit.
    excess_since: Option<Duration>,
    /// Until when the last queue above its limit is recent, which is for one period.
    excess_recent_until: Duration,
    in_flight: usize,
    /// When data was last sent into an empty link.
    burst_start: Duration,
    /// The bytes sent since the last request, and when a request is due regardless of them.
    unrequested: usize,
    request_at: Duration,
    requests: VecDeque<Request>,
    last_request: u64,
    is_within_message: bool,
    /// The end of the current period of a round trip and a queue, and the bytes acknowledged in it.
    period_end: Duration,
    delivered: usize,
}

/// An outstanding request for an acknowledgment.
#[derive(Clone, Copy, Debug)]
struct Request {
    id: u64,
    position: Position,
    sent_at: Duration,
    /// The bytes since the previous request, and all that were in flight.
    bytes: usize,
    in_flight: usize,
    measures_base: bool,
    /// Whether no data of this member was ahead of it.
    measures_others: bool,
}

/// A one-way delay in microseconds, plus the difference between the two clocks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Delay(i128);

impl Delay {
    pub(crate) fn above(self, base: Self) -> Duration {
        Duration::from_micros(u64::try_from(self.0 - base.0).unwrap_or(0))
    }

    pub(crate) fn midpoint(self, other: Self) -> Self {
        Self(self.0.midpoint(other.0))
    }
}

/// The bytes that were in flight ahead of a request, and its round trip.
#[derive(Clone, Copy, Debug)]
struct Flight {
    bytes: usize,
    rtt: Duration,
}

impl Flight {
    /// Returns the bytes that the link carries in `time`, at the same rate.
    fn carried_in(self, time: Duration) -> usize {
        (self.bytes as u128 * time.as_nanos() / self.rtt.as_nanos()) as usize
    }
}

impl Window {
    pub(crate) fn new(election_timeout: Duration, segment: usize) -> Self {
        let (size, others) = (INITIAL_WINDOW * segment, OtherTraffic::new(election_timeout));
        Self { election_timeout, segment, size, others, ..Self::default() }
    }

    /// Starts over on another connection.
    pub(crate) fn restart(&mut self, now: Duration) {
        self.size = self.size.min(IDLE_WINDOW * self.segment);
        (self.in_flight, self.unrequested, self.delivered, self.period_end) = (0, 0, 0, now);
        self.requests.clear();
        self.has_base = false;
        // The peer may have restarted with another clock.
        self.others = OtherTraffic::new(self.election_timeout);
        (self.allowance, self.excess_since) = (Duration::ZERO, None);
        self.request_at = now + self.max_queue();
    }

    /// Whether much data is in flight, and takes far longer than it should.
    pub(crate) fn is_blocked(&self, now: Duration) -> bool {
        let is_overdue =
            |it: &Request| now > it.sent_at + self.base_rtt + self.election_timeout / 4;
        self.in_flight > INITIAL_WINDOW * self.segment
            && self.requests.front().is_some_and(is_overdue)
    }

    /// Returns the size of the next fragment, unless the window is full.
    pub(crate) fn fragment_bytes(&self, now: Duration) -> Option<usize> {
        let bytes = (self.size / 8).clamp(self.segment, MAX_FRAGMENT * self.segment);
        (self.in_flight < self.paced_size(now) && !self.others.pauses_data()).then_some(bytes)
    }

    /// Returns the part of the window that a burst may have reached. It starts with what the link
    /// carries in a quarter of an election timeout.
    fn paced_size(&self, now: Duration) -> usize {
        let window = Flight { bytes: self.size, rtt: self.base_rtt + self.max_queue() };
        let time = now.saturating_sub(self.burst_start) + self.election_timeout / 4;
        if time >= window.rtt {
            return self.size;
        }
        window.carried_in(time).max(IDLE_WINDOW * self.segment).min(self.size)
    }

    pub(crate) fn on_sent(&mut self, bytes: usize, is_last: bool, now: Duration) {
        if self.unrequested == 0 {
            self.request_at = now + self.max_queue();
        }
        if self.in_flight < self.segment {
            self.burst_start = now;
        }
        self.in_flight += bytes;
        self.unrequested += bytes;
        self.is_within_message = !is_last;
    }

    /// Returns the ID of a request for everything before `position`, if one is due.
    pub(crate) fn request_ack(&mut self, position: Position, now: Duration) -> Option<u64> {
        let share = if self.is_within_message { 8 } else { 4 };
        let is_due = self.unrequested >= self.size / share
            || now >= self.request_at
            || self.others.needs_request();
        if !is_due {
            return None;
        }
        // Periodic requests replace lost acknowledgments, and detect a stall on an idle link.
        self.request_at = now + self.election_timeout;
        if self.requests.len() < MAX_REQUESTS {
            self.last_request += 1;
            // The last fragment can exceed the window.
            let is_minimal = self.in_flight <= 2 * MIN_WINDOW * self.segment
                && self.size == MIN_WINDOW * self.segment;
            let measures_base = if self.others.is_draining() {
                is_minimal && self.others.is_drained()
            } else {
                (self.requests.is_empty() || is_minimal)
                    && (self.others.is_alone() || !self.has_base)
            };
            self.requests.push_back(Request {
                id: self.last_request,
                position,
                sent_at: now,
                bytes: 0,
                in_flight: self.in_flight,
                measures_base,
                measures_others: measures_base && !self.is_busy() && self.others.is_uplink_idle(),
            });
        }
        let request = self.requests.back_mut()?;
        request.bytes += core::mem::take(&mut self.unrequested);
        self.others.on_request(request.id);
        Some(request.id)
    }

    /// Returns the position that the peer has reached, unless the acknowledgment is stale.
    pub(crate) fn on_ack(&mut self, ack: Ack, now: Duration) -> Option<Position> {
        let index = self.requests.iter().position(|request| request.id == ack.id)?;
        let request = self.requests[index];
        let bytes = self.requests.drain(..=index).map(|request| request.bytes).sum();
        self.in_flight -= bytes;
        self.delivered = self.delivered.saturating_add(bytes);
        let rtt = now.saturating_sub(request.sent_at);
        self.round_trip = Some(rtt);
        if request.measures_base || rtt < self.base_rtt {
            self.base_rtt = rtt.min(2 * self.election_timeout);
        }
        let delay = Delay(i128::from(ack.micros) - request.sent_at.as_micros().cast_signed());
        if request.measures_base || delay < self.base_delay {
            self.base_delay = delay;
        }
        self.has_base |= request.measures_base;
        if request.measures_others {
            self.others.record(delay, now);
        }
        let flight = Flight { bytes: request.in_flight, rtt: rtt.max(Duration::from_micros(1)) };
        let queue = delay.above(self.base_delay).min(flight.rtt);
        let path = flight.rtt.saturating_sub(queue);
        self.allowance = self.others.allowance(self.base_delay, path);
        self.resize(flight, queue, bytes, now);
        let sample = Sample {
            request: request.id,
            delay,
            path,
            drain_target: flight.carried_in(path.saturating_sub(self.max_queue()).max(path / 2)),
            has_queue: queue > self.max_queue() / 4,
            window: self.size,
            is_held_back: !self.is_nearly_empty(queue),
            allowance: self.allowance,
            uses_allowance: (self.max_queue() / 4..queue).contains(&self.allowance),
        };
        self.others.on_sample(sample, now);
        Some(request.position)
    }

    /// Moves toward the size that just fills the queue, by at most the `acknowledged` bytes.
    fn resize(&mut self, flight: Flight, queue: Duration, acknowledged: usize, now: Duration) {
        let limit = self.allowance + self.max_queue();
        let fitting = if self.is_nearly_empty(queue) {
            // Growth overshoots until the queue shows, which takes longer on a long link.
            // On a busy one, that queue displaces other traffic's.
            let overshoot = self.election_timeout / 3 + self.others.fair_queue(self.base_delay);
            let growth = flight.rtt.min(overshoot.max(limit.saturating_sub(queue)));
            self.delivered.max(flight.carried_in(flight.rtt + growth))
        } else {
            flight.carried_in(flight.rtt.saturating_sub(queue) + limit)
        };
        let excess = queue.saturating_sub(limit);
        if !excess.is_zero() {
            self.excess_recent_until = now + self.period();
        }
        let size = if excess.is_zero() {
            self.excess_since = None;
            let was_ack_delayed = flight.rtt.saturating_sub(queue) > self.period();
            let is_between_bursts = was_ack_delayed && now < self.excess_recent_until;
            // In these cases the queue is short, however large the window is.
            let growth =
                if self.others.is_draining() || is_between_bursts { 0 } else { acknowledged };
            fitting.clamp(self.size, self.size + growth)
        } else if now + excess >= *self.excess_since.get_or_insert(now) + self.period() {
            fitting.clamp(self.size.saturating_sub(acknowledged), self.size)
        } else {
            self.size
        };
        self.size = size.clamp(MIN_WINDOW * self.segment, MAX_WINDOW * self.segment);
    }

    fn is_nearly_empty(&self, queue: Duration) -> bool {
        queue <= self.allowance + self.max_queue() / 2
    }

    pub(crate) fn uplink(&self) -> Uplink {
        self.others.uplink(self.in_flight, self.is_busy())
    }

    fn is_busy(&self) -> bool {
        self.in_flight >= self.segment / 2 || self.others.is_draining()
    }

    pub(crate) fn tick(&mut self, uplink: Uplink, now: Duration) {
        self.others.tick(uplink, self.in_flight, now);
    }

    /// Shrinks a window of which less than half was used in the last period.
    pub(crate) fn decay(&mut self, now: Duration) {
        if now < self.period_end || self.others.is_draining() {
            return;
        }
        self.period_end = now + self.period();
        let used = core::mem::take(&mut self.delivered).max(self.in_flight).saturating_mul(2);
        let size = used.max(IDLE_WINDOW * self.segment).max(self.size / 2);
        if size < self.size {
            self.size = size;
            self.others.on_decay(size);
        }
    }

    /// Returns the round trip with a full queue.
    fn period(&self) -> Duration {
        self.distance() + self.max_queue()
    }

    /// Returns the round trip without a queue of ours.
    fn distance(&self) -> Duration {
        self.base_rtt + self.allowance
    }

    /// Channels that share a link mistake each other's queues for distance, so a very long round
    /// trip allows a shorter queue. It must still hold a few packets, or the window cannot grow.
    fn max_queue(&self) -> Duration {
        let share = if self.distance() <= self.election_timeout * 2 / 3 { 8 } else { 16 };
        (self.election_timeout / share).min(MAX_QUEUE.max(self.distance() / 2))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLI: Duration = Duration::from_millis(1);

    /// Data in the other direction delays acknowledgments, so they arrive together.
    #[test]
    fn the_window_does_not_grow_just_after_a_burst_has_exceeded_the_limit() {
        for (since_excess, grows) in [(10, false), (200, true)] {
            let mut window = Window::new(1000 * MILLI, 1024);
            let (size, start) = (window.size, 1000 * MILLI);
            let flight = Flight { bytes: size, rtt: 300 * MILLI };
            window.resize(flight, 130 * MILLI, 1024, start);
            window.resize(flight, Duration::ZERO, 1024, start + since_excess * MILLI);
            assert_eq!(window.size > size, grows, "after {since_excess} ms");
        }
    }
}
