//! Each direction of a connection as an ordered byte stream, as with TCP.
//!
//! ```text
//!   write --> congestion window --> the link's bandwidth --> latency --> in order
//!                 ^                                            | lost
//!                 +---------- retransmission, with backoff ----+
//! ```
//! The window starts at ten packets, doubles with each round trip in which it is full, and halves
//! after a loss or when it is unused. All streams on a link share its bandwidth. A lost or late
//! frame delays all later ones, and a stream that stays blocked times out.
//!
//! TCP's minimum retransmission timeout is a fifth of the default election timeout, and keeps that
//! ratio in plans with shorter ones.

use std::collections::VecDeque;

use super::Network;
use super::connections::End;
use crate::base::counters::{Counter, Counters};
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::Settings;

const INITIAL_PACKETS: usize = 10;
const MIN_RETRANSMIT_TIMEOUT: Micros = 200 * MILLI;
/// The server's TCP user timeout, with the default election timeout.
const USER_TIMEOUT: Micros = 4 * SECOND;

/// All streams of a run, which carry frames of type `T`.
pub(crate) struct Streams<T> {
    by_end: Vec<Stream<T>>,
    packet: usize,
    retransmit_timeout: Micros,
    user_timeout: Micros,
}

struct Stream<T> {
    link: (usize, usize),
    frames: VecDeque<Written<T>>,
    /// The arrival times of the first frames. The others wait for a retransmission.
    arrivals: VecDeque<Micros>,
    transmissions: u64,
    window: CongestionWindow,
    stall: Option<Stall>,
    /// The time of the pending event. An earlier event was replaced.
    due: Option<Micros>,
    is_closed: bool,
}

/// A frame, its size, and when it was written.
pub(crate) struct Written<T> {
    pub frame: T,
    pub bytes: usize,
    pub at: Micros,
}

#[derive(Clone, Copy)]
struct Stall {
    since: Micros,
    backoff: Micros,
}

#[derive(Default)]
struct CongestionWindow {
    size: usize,
    /// When the current round trip began, and the bytes sent in it.
    round: Micros,
    used: usize,
}

/// What happens at a stream's event.
pub(crate) enum Step<T> {
    Arrives(Written<T>),
    Waits,
    TimesOut,
}

impl CongestionWindow {
    /// Returns when the last of these bytes may be sent.
    fn admit(&mut self, now: Micros, bytes: usize, rtt: Micros, initial: usize) -> Micros {
        if now >= self.round + rtt {
            let idle = (now - self.round) / (rtt + MIN_RETRANSMIT_TIMEOUT);
            let size = (2 * self.used).max(self.size / 2) >> idle.min(16);
            *self = Self { size, round: now, used: 0 };
        }
        self.size = self.size.max(initial);
        self.used += bytes;
        while self.used > self.size {
            self.used -= self.size;
            (self.size, self.round) = (2 * self.size, self.round + rtt);
        }
        self.round.max(now)
    }
}

impl<T> Streams<T> {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self {
            by_end: Vec::new(),
            packet: settings.packet_bytes as usize,
            retransmit_timeout: MIN_RETRANSMIT_TIMEOUT.min(settings.election_timeout / 5),
            user_timeout: settings.timeout_scale().number(USER_TIMEOUT),
        }
    }

    /// Writes a frame. Returns the time of the stream's next event, unless one is pending.
    pub(crate) fn write(
        &mut self,
        network: &mut Network,
        counters: &mut Counters,
        end: End,
        frame: Written<T>,
    ) -> Option<Micros> {
        let (stream, now) = (self.stream(end), frame.at);
        if stream.is_closed {
            return None;
        }
        stream.link = (network.connections.host(end), network.connections.host(end.other()));
        let (was_idle, is_flowing) =
            (stream.frames.is_empty(), stream.arrivals.len() == stream.frames.len());
        stream.frames.push_back(frame);
        if is_flowing {
            self.transmit(network, counters, end, now);
        }
        was_idle.then(|| self.next_event(network, counters, end, now)).flatten()
    }

    /// Handles the pending event of a stream. Returns its result, and the time of the next one.
    pub(crate) fn step(
        &mut self,
        network: &mut Network,
        counters: &mut Counters,
        end: End,
        now: Micros,
    ) -> (Step<T>, Option<Micros>) {
        let (timeout, stream) = (self.user_timeout, self.stream(end));
        let mut step = Step::Waits;
        if stream.due.take_if(|due| *due <= now).is_none() {
            return (step, None);
        }
        if stream.arrivals.pop_front().is_some() {
            stream.stall = None;
            step = stream.frames.pop_front().map_or(step, Step::Arrives);
        } else if let Some(stall) = stream.stall {
            if network.connections.owner(end).is_none() || now >= stall.since + timeout {
                (stream.frames, stream.is_closed) = (VecDeque::new(), true);
                return (Step::TimesOut, None);
            }
            stream.window = CongestionWindow::default();
            self.transmit(network, counters, end, now);
        }
        (step, self.next_event(network, counters, end, now))
    }

    /// Ends the backoff of stalled streams, and returns them. Each needs an event now.
    pub(crate) fn expire_timers(&mut self, now: Micros) -> Vec<End> {
        let mut ends = Vec::new();
        for (index, stream) in self.by_end.iter_mut().enumerate() {
            if stream.stall.is_some() && stream.arrivals.is_empty() && !stream.is_closed {
                stream.due = Some(now);
                ends.push(End { connection: index / 2, side: index % 2 });
            }
        }
        ends
    }

    /// Returns the frames in transit, each with its link.
    pub(crate) fn frames(&self) -> impl Iterator<Item = ((usize, usize), &Written<T>)> {
        self.by_end.iter().flat_map(|stream| stream.frames.iter().map(|it| (stream.link, it)))
    }

    /// Loses the frames in flight on these links. Returns how many there were.
    pub(crate) fn drop_in_flight(&mut self, links: &[(usize, usize)]) -> u64 {
        let streams = self.by_end.iter_mut().filter(|stream| links.contains(&stream.link));
        streams.map(|stream| stream.arrivals.drain(..).count() as u64).sum()
    }

    /// Sends the waiting frames, until one of them is lost twice.
    fn transmit(&mut self, network: &mut Network, counters: &mut Counters, end: End, now: Micros) {
        let (initial, stream) = (INITIAL_PACKETS * self.packet, self.stream(end));
        let (from, to) = stream.link;
        if network.is_cut(from, to) {
            return counters.count(Counter::DroppedByPartition);
        }
        let rtt = round_trip(network, stream.link);
        for frame in stream.frames.range(stream.arrivals.len()..) {
            stream.transmissions += 1;
            let rng = network.connections.rng(end).of(stream.transmissions);
            let disturbance = network.disturb(rng, from, to);
            let mut delay = disturbance.delay;
            counters.add(Counter::Delayed, u64::from(delay > 0));
            if disturbance.lost {
                counters.count(Counter::Lost);
                if network.disturbance(rng.named("retransmission"), from, to).lost {
                    return;
                }
                stream.window.size /= 2;
                delay += rtt;
            }
            let admitted = stream.window.admit(now, frame.bytes, rtt, initial);
            let link = network.link(from, to);
            let departure = network.departure(now, link, frame.bytes).max(admitted);
            let jitter = network.frame_jitter(rng, link, departure);
            let arrival = departure + network.latency(from, to) + jitter + delay;
            stream.arrivals.push_back(arrival.max(stream.arrivals.back().map_or(0, |at| at + 1)));
        }
    }

    fn next_event(
        &mut self,
        network: &Network,
        counters: &mut Counters,
        end: End,
        now: Micros,
    ) -> Option<Micros> {
        let (minimum, timeout, stream) =
            (self.retransmit_timeout, self.user_timeout, self.stream(end));
        if stream.frames.is_empty() || !stream.arrivals.is_empty() {
            stream.due = stream.arrivals.front().copied();
            return stream.due;
        }
        counters.add(Counter::StreamStalls, stream.stall.is_none().into());
        let first = Stall { since: now, backoff: minimum + round_trip(network, stream.link) };
        let stall = stream.stall.map_or(first, |it| Stall { backoff: 2 * it.backoff, ..it });
        stream.stall = Some(stall);
        stream.due = Some((now + stall.backoff).min(stall.since + timeout).max(now));
        stream.due
    }

    fn stream(&mut self, end: End) -> &mut Stream<T> {
        let index = 2 * end.connection + end.side;
        if index >= self.by_end.len() {
            self.by_end.resize_with(index + 1, || Stream {
                link: (0, 0),
                frames: VecDeque::new(),
                arrivals: VecDeque::new(),
                transmissions: 0,
                window: CongestionWindow::default(),
                stall: None,
                due: None,
                is_closed: false,
            });
        }
        &mut self.by_end[index]
    }
}

fn round_trip(network: &Network, (from, to): (usize, usize)) -> Micros {
    network.latency(from, to) + network.latency(to, from)
}
