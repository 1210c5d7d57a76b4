//! Measures the delay that other traffic and jitter add to a link, so that the window does not
//! yield to them.
//!
//! Delay is not ours if a request meets it without our data ahead. An idle link shows that by
//! itself. A busy one is *drained*: it gets no more data until our queue must be gone.
//!
//! ```text
//!   the window has shrunk by a third --> drain --> the shortest delay meanwhile is not ours
//!   a queue holds it back (a probe) ------^
//!   or the last result is old ------------^
//! ```
//! A drain keeps nearly a base round trip of data in flight, so it costs little.
//! Repeated drains start at multiples of a period on the member's clock. So its channels that share
//! a link drain together, and recognize each other's queues.

use core::time::Duration;

use super::window::Delay;

/// The election timeouts between two drains.
const PERIOD_TIMEOUTS: u32 = 20;
/// The pause between probes starts at an election timeout, and doubles this often.
const PROBE_DOUBLINGS: u32 = 4;
/// At a fair share, a router's queue is twice as long as the other traffic's part of it. That part
/// is also measured at any point between two of its backoffs.
const QUEUE_PER_OTHERS_PART: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct OtherTraffic {
    election_timeout: Duration,
    /// The shortest and the longest recent delay without our data.
    extremes: Option<(Delay, Delay)>,
    /// The largest window since the last drain.
    largest_window: usize,
    next_drain: Duration,
    /// Since when a queue has held the window back.
    held_since: Option<Duration>,
    /// The drains since the window was last unused.
    drains: u32,
    next_probe: Duration,
    drain: Option<Drain>,
}

#[derive(Debug)]
struct Drain {
    /// The bytes in flight that leave no queue of ours.
    target: usize,
    /// Each acknowledgment prompts a request, to sample the delay as it falls.
    is_request_due: bool,
    /// The request that was sent at the target. Data flows again after it.
    last_request: Option<u64>,
    shortest: Delay,
}

/// What an acknowledgment has shown.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub request: u64,
    pub delay: Delay,
    /// The round trip without a queue.
    pub path: Duration,
    /// Slightly fewer bytes than the link carries in that time, so a base that is too long falls.
    pub drain_target: usize,
    /// The size of the window after this acknowledgment.
    pub window: usize,
    /// Whether the queue keeps the window from doubling.
    pub is_held_back: bool,
    pub allowance: Duration,
    /// Whether there is a sizable allowance, and the queue fills it.
    pub uses_allowance: bool,
}

impl OtherTraffic {
    pub fn new(election_timeout: Duration) -> Self {
        Self { election_timeout, ..Self::default() }
    }

    /// Returns the queue that the window must tolerate in addition to its own, given the `base`
    /// delay and the round trip of the `path`. Only delay that was really measured may take the
    /// round trip beyond the supported one.
    pub fn allowance(&self, base: Delay, path: Duration) -> Duration {
        let Some((_, longest)) = self.extremes else { return Duration::ZERO };
        let fair = self.fair_queue(base).min(self.max_allowance(path));
        fair.max(longest.above(base).min(self.election_timeout / 2))
    }

    /// Returns the queue at which we would have our share beside the other traffic.
    pub fn fair_queue(&self, base: Delay) -> Duration {
        let Some((shortest, longest)) = self.extremes else { return Duration::ZERO };
        // The base includes the other traffic's queue if that was there when it was measured.
        QUEUE_PER_OTHERS_PART * longest.above(shortest.min(base))
    }

    /// Supported round trips end at half of an election timeout.
    fn max_allowance(&self, path: Duration) -> Duration {
        (self.election_timeout / 2).saturating_sub(path)
    }

    pub fn is_draining(&self) -> bool {
        self.drain.is_some()
    }

    pub fn pauses_data(&self) -> bool {
        self.drain.as_ref().is_some_and(|drain| drain.last_request.is_none())
    }

    pub fn needs_request(&self) -> bool {
        self.pauses_data() && self.drain.as_ref().is_some_and(|drain| drain.is_request_due)
    }

    pub fn on_request(&mut self, id: u64, in_flight: usize) {
        if let Some(drain) = &mut self.drain
            && drain.last_request.is_none()
        {
            drain.is_request_due = false;
            drain.last_request = (in_flight <= drain.target).then_some(id);
        }
    }

    /// Continues a drain, or starts one whose result can change the allowance.
    pub fn on_sample(&mut self, sample: Sample, now: Duration) {
        self.largest_window = self.largest_window.max(sample.window);
        let Some(drain) = &mut self.drain else {
            let has_yielded = 3 * sample.window <= 2 * self.largest_window;
            self.held_since = sample.is_held_back.then(|| self.held_since.unwrap_or(now));
            let is_probe_due = self
                .held_since
                .is_some_and(|since| now >= self.next_probe.max(since + sample.path));
            let room = self.max_allowance(sample.path).saturating_sub(sample.allowance);
            let may_rise = (has_yielded && !room.is_zero())
                || (is_probe_due && room > self.election_timeout / 16);
            let may_fall = sample.uses_allowance && now >= self.next_drain;
            if may_rise || may_fall {
                let (target, shortest) = (sample.drain_target, sample.delay);
                self.drain =
                    Some(Drain { target, is_request_due: true, last_request: None, shortest });
            }
            return;
        };
        drain.is_request_due = true;
        drain.target = drain.target.min(sample.drain_target);
        drain.shortest = drain.shortest.min(sample.delay);
        if drain.last_request.is_some_and(|last| sample.request >= last) {
            let shortest = drain.shortest;
            (self.drain, self.largest_window) = (None, sample.window);
            self.next_probe = next_multiple(now, self.election_timeout * (1 << self.drains));
            (self.held_since, self.drains) = (None, PROBE_DOUBLINGS.min(self.drains + 1));
            self.record(shortest, now);
        }
    }

    /// Records that the window has shrunk because it was unused.
    pub fn on_decay(&mut self, window: usize) {
        (self.largest_window, self.drains, self.next_probe) = (window, 0, Duration::ZERO);
    }

    /// Records a delay without our data. The other traffic may just have backed off, so the
    /// extremes fade only by half per period.
    pub fn record(&mut self, delay: Delay, now: Duration) {
        let (mut shortest, mut longest) = self.extremes.unwrap_or((delay, delay));
        if now >= self.next_drain {
            self.next_drain = next_multiple(now, PERIOD_TIMEOUTS * self.election_timeout);
            (shortest, longest) = (shortest.midpoint(delay), longest.midpoint(delay));
        }
        self.extremes = Some((shortest.min(delay), longest.max(delay)));
    }
}

fn next_multiple(now: Duration, period: Duration) -> Duration {
    let period = period.as_micros().max(1);
    Duration::from_micros((now.as_micros() + 1).next_multiple_of(period) as u64)
}
