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
//!
//! A member's channels may share its [`Uplink`], and must not take each other's queues for other
//! traffic. So all that have a queue drain together. Repeated drains start at multiples of a period
//! on the member's clock, so that one serves them all.

use core::time::Duration;

use super::window::Delay;

/// The election timeouts between two drains.
const PERIOD_TIMEOUTS: u32 = 20;
/// The pause between probes starts at an election timeout, and doubles this often.
const PROBE_DOUBLINGS: u32 = 4;
/// At a fair share, a router's queue is twice as long as the other traffic's part of it. That part
/// is also measured at any point between two of its backoffs.
const QUEUE_PER_OTHERS_PART: u32 = 3;

/// The state of some channels of one member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Uplink {
    /// One has data in flight, or soon will.
    is_busy: bool,
    /// How many have measured that their data waits in a queue.
    queues: usize,
    /// One waits until none has.
    is_awaited: bool,
}

impl Uplink {
    /// Combines the states of all channels.
    pub fn of(channels: impl IntoIterator<Item = Self>) -> Self {
        channels.into_iter().fold(Self::default(), |all, channel| Self {
            is_busy: all.is_busy || channel.is_busy,
            queues: all.queues + channel.queues,
            is_awaited: all.is_awaited || channel.is_awaited,
        })
    }
}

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
    /// The latest sample and its time, unless the channel has stalled since.
    latest: Option<(Sample, Duration)>,
    /// The uplink at the last tick, without this channel's queue.
    uplink: Uplink,
}

#[derive(Debug)]
struct Drain {
    /// The bytes in flight that leave no queue of ours.
    target: usize,
    /// Each acknowledgment prompts a request, to sample the delay as it falls.
    is_request_due: bool,
    phase: Phase,
    /// When it stops waiting for other channels, whose links may be separate and much slower.
    deadline: Duration,
    shortest: Delay,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// This channel is above its target, or another one has a queue.
    Waiting,
    /// The next request meets none of our data.
    Empty,
    /// That request is sent. Data waits for a tick, to follow the requests of the other channels.
    Requested(u64),
    Resumed(u64),
}

impl Drain {
    fn new(sample: Sample, deadline: Duration) -> Self {
        let (target, shortest) = (sample.drain_target, sample.delay);
        Self { target, is_request_due: true, phase: Phase::Waiting, deadline, shortest }
    }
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
    /// Whether the queue is long enough to matter to the member's other channels.
    pub has_queue: bool,
    /// The size of the window after this acknowledgment.
    pub window: usize,
    /// Whether the queue keeps the window from doubling.
    pub is_held_back: bool,
    pub allowance: Duration,
    /// Whether there is a sizable allowance, and the queue fills it.
    pub uses_allowance: bool,
}

impl OtherTraffic {
    pub(crate) fn new(election_timeout: Duration) -> Self {
        Self { election_timeout, ..Self::default() }
    }

    /// Returns the queue that the window must tolerate in addition to its own, given the `base`
    /// delay and the round trip of the `path`. Only delay that was really measured may take the
    /// round trip beyond the supported one.
    pub(crate) fn allowance(&self, base: Delay, path: Duration) -> Duration {
        let Some((_, longest)) = self.extremes else { return Duration::ZERO };
        let fair = self.fair_queue(base).min(self.max_allowance(path));
        fair.max(longest.above(base).min(self.election_timeout / 2))
    }

    /// Returns the queue at which we would have our share beside the other traffic.
    pub(crate) fn fair_queue(&self, base: Delay) -> Duration {
        let Some((shortest, longest)) = self.extremes else { return Duration::ZERO };
        // The base includes the other traffic's queue if that was there when it was measured.
        QUEUE_PER_OTHERS_PART * longest.above(shortest.min(base))
    }

    /// Supported round trips end at half of an election timeout.
    fn max_allowance(&self, path: Duration) -> Duration {
        (self.election_timeout / 2).saturating_sub(path)
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.drain.is_some()
    }

    pub(crate) fn pauses_data(&self) -> bool {
        self.drain.as_ref().is_some_and(|drain| !matches!(drain.phase, Phase::Resumed(_)))
    }

    pub(crate) fn needs_request(&self) -> bool {
        self.drain.as_ref().is_some_and(|drain| match drain.phase {
            Phase::Waiting => drain.is_request_due,
            Phase::Empty => true,
            Phase::Requested(_) | Phase::Resumed(_) => false,
        })
    }

    pub(crate) fn on_request(&mut self, id: u64) {
        if let Some(drain) = &mut self.drain {
            drain.is_request_due = false;
            if drain.phase == Phase::Empty {
                drain.phase = Phase::Requested(id);
            }
        }
    }

    /// Whether none of the member's other channels has a queue.
    pub(crate) fn is_alone(&self) -> bool {
        self.uplink.queues == 0
    }

    pub(crate) fn is_uplink_idle(&self) -> bool {
        !self.uplink.is_busy
    }

    /// Whether a drain awaits its last request.
    pub(crate) fn is_drained(&self) -> bool {
        self.drain.as_ref().is_some_and(|drain| drain.phase == Phase::Empty)
    }

    /// Returns this channel's part of the uplink's state.
    pub(crate) fn uplink(&self, in_flight: usize, is_busy: bool) -> Uplink {
        let queues = usize::from(self.has_queue(in_flight));
        // A stalled channel makes no other one join or wait.
        let is_awaited = self.latest.is_some() && self.waiting().is_some();
        Uplink { is_busy, queues, is_awaited }
    }

    fn waiting(&self) -> Option<&Drain> {
        self.drain.as_ref().filter(|drain| drain.phase == Phase::Waiting)
    }

    fn has_queue(&self, in_flight: usize) -> bool {
        self.latest.is_some_and(|(sample, _)| match self.waiting() {
            Some(drain) => in_flight > drain.target,
            None => sample.has_queue && in_flight > sample.drain_target,
        })
    }

    /// Joins the drain of another channel, or advances its own.
    pub(crate) fn tick(&mut self, uplink: Uplink, in_flight: usize, now: Duration) {
        let has_queue = self.has_queue(in_flight);
        let queues = uplink.queues.saturating_sub(usize::from(has_queue));
        self.uplink = Uplink { queues, ..uplink };
        self.latest.take_if(|(_, at)| now > *at + self.election_timeout / 2);
        if uplink.is_awaited && has_queue && !self.pauses_data() {
            self.drain =
                self.latest.map(|(sample, _)| Drain::new(sample, now + self.election_timeout));
        } else if let Some(drain) = &mut self.drain {
            let may_proceed = uplink.queues == 0 || now >= drain.deadline;
            drain.phase = match drain.phase {
                Phase::Waiting if in_flight <= drain.target && may_proceed => Phase::Empty,
                Phase::Requested(id) => Phase::Resumed(id),
                phase @ (Phase::Waiting | Phase::Empty | Phase::Resumed(_)) => phase,
            };
        }
    }

    /// Continues a drain, or starts one whose result can change the allowance.
    pub(crate) fn on_sample(&mut self, sample: Sample, now: Duration) {
        self.latest = Some((sample, now));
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
                self.drain = Some(Drain::new(sample, now + self.election_timeout));
            }
            return;
        };
        drain.is_request_due = true;
        drain.target = drain.target.min(sample.drain_target);
        drain.shortest = drain.shortest.min(sample.delay);
        if let Phase::Resumed(last) = drain.phase
            && sample.request >= last
        {
            let shortest = drain.shortest;
            (self.drain, self.largest_window) = (None, sample.window);
            self.next_probe = next_multiple(now, self.election_timeout * (1 << self.drains));
            (self.held_since, self.drains) = (None, PROBE_DOUBLINGS.min(self.drains + 1));
            self.record(shortest, now);
        }
    }

    /// Records that the window has shrunk because it was unused.
    pub(crate) fn on_decay(&mut self, window: usize) {
        (self.largest_window, self.drains, self.next_probe) = (window, 0, Duration::ZERO);
    }

    /// Records a delay without our data. The other traffic may just have backed off, so the
    /// extremes fade only by half per period.
    pub(crate) fn record(&mut self, delay: Delay, now: Duration) {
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
