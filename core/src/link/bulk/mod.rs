//! Carries entries, forwarded proposals and snapshots to one peer without delaying other messages.
//!
//! ```text
//!   bulk messages --> queue --window--> fragment | heartbeat | fragment | request --> reassembly
//!                       ^                                                   |
//!                       +--------------------- acknowledgment --------------+
//! ```
//! The driver writes all other messages at once. They wait only for the fragments that are already
//! on the connection, and the window keeps those to one round trip plus a small queue.
//!
//! A channel connects two processes, and outlives their connections: on a new route it resumes from
//! the last acknowledged byte. It gives up after a minute without progress. Until then its status
//! keeps Raft from resending anything that is still in transit.
//!
//! Invariants:
//! - Bulk messages arrive whole, in order and at most once. Any may be dropped, or merged.
//! - Fragments of different processes are never combined.

mod other_traffic;
mod queue;
mod reassembly;
#[cfg(test)]
mod tests;
mod window;

use alloc::borrow::Cow;
use core::time::Duration;

use quorate_raft::Transit;

pub use self::other_traffic::Uplink;
use self::queue::Queue;
use self::reassembly::Reassembly;
pub use self::reassembly::{MAX_MESSAGE_BYTES, Oversized};
use self::window::Window;
use super::TimeoutScale;
use crate::member::{RETRY_INTERVAL, request_timeout};
use crate::raft::{Custom, Envelope, Message};
use crate::types::{Ticks, duration};

/// The server's smallest fragment, which fits one packet.
pub const SEGMENT_BYTES: usize = 1024;
/// The bytes that framing adds to a fragment.
pub const FRAGMENT_OVERHEAD: usize = 25;
/// The longest outage after which a transfer resumes.
const MAX_OUTAGE: Duration = Duration::from_secs(60);
/// The additional time to notice that the outage is over, and to reconnect.
const RECONNECT_TIME: Duration = Duration::from_secs(10);

/// A byte of a bulk message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Position {
    /// The number of the message. It increases, with gaps where messages were dropped.
    pub message: u64,
    /// The offset in its encoding.
    pub offset: u32,
}

/// A part of an encoded bulk message, or all of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fragment<'a> {
    /// Where it starts.
    pub start: Position,
    /// Whether it completes the message.
    pub is_last: bool,
    /// The data.
    pub bytes: &'a [u8],
}

/// A frame for the current route.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BulkFrame<'a> {
    /// For the peer's [`Channel::on_fragment`].
    Fragment(Fragment<'a>),
    /// The peer responds with an [`Ack`], over its own route.
    AckRequest(u64),
}

/// The response to a [`BulkFrame::AckRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ack {
    /// The number in the request.
    pub id: u64,
    /// When the request arrived, on the clock of its recipient.
    pub micros: u64,
}

impl Ack {
    /// Responds to a request that has just arrived.
    #[must_use]
    pub fn new(id: u64, now: Duration) -> Self {
        Self { id, micros: now.as_micros() as u64 }
    }
}

/// What consensus needs to know about a channel.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ChannelStatus {
    pub(crate) transit: Option<Transit>,
    /// Whether a proposal that is due for a resend, or its entry, may still be in transit.
    pub(crate) is_congested: bool,
    pub(crate) is_connected: bool,
    /// The latest measurement since the previous tick.
    pub(crate) round_trip: Option<Duration>,
    /// How long the oldest message has been in transit.
    pub(crate) oldest: Duration,
}

/// Both directions of the bulk traffic with one peer. Times are those of any monotonic clock.
#[derive(Debug)]
pub struct Channel {
    election_timeout: Duration,
    resume_timeout: Duration,
    /// The peer's process, once there has been a route to it.
    process: Option<u64>,
    is_connected: bool,
    queue: Queue,
    window: Window,
    reassembly: Reassembly,
    /// When the peer last acknowledged a request, which shows that both directions work.
    progressed_at: Duration,
}

/// Whether a message goes through the channel. Even an empty AppendEntries does, because its
/// rejection must prove that the earlier ones were lost.
#[must_use]
pub fn is_bulk(message: &Message) -> bool {
    matches!(
        message,
        Message::AppendEntries(_)
            | Message::Custom(Custom::Forward { .. })
            | Message::Custom(Custom::Returned { .. })
            | Message::InstallSnapshot { .. }
            | Message::RecoveryChunk { .. }
    )
}

impl Channel {
    /// Creates a channel without a route. Windows and fragments scale with `segment_bytes`.
    #[must_use]
    pub fn new(election_timeout: Ticks, segment_bytes: usize) -> Self {
        Self {
            election_timeout: duration(election_timeout),
            resume_timeout: MAX_OUTAGE + TimeoutScale::new(election_timeout).time(RECONNECT_TIME),
            process: None,
            is_connected: false,
            queue: Queue::new(duration(request_timeout(election_timeout))),
            window: Window::new(duration(election_timeout), segment_bytes),
            reassembly: Reassembly::default(),
            progressed_at: Duration::ZERO,
        }
    }

    /// Handles a new route to `process`.
    pub fn connect(&mut self, process: u64, now: Duration) {
        if self.process != Some(process) || !self.is_resumable(now) {
            self.queue.clear();
            self.progressed_at = now;
        }
        self.process = Some(process);
        self.is_connected = true;
        self.queue.rewind();
        self.window.restart(now);
    }

    /// Handles the loss of the last route.
    pub fn disconnect(&mut self) {
        self.is_connected = false;
    }

    /// Queues a [bulk](is_bulk) message. Returns false if it is dropped instead.
    #[must_use]
    pub fn push(&mut self, envelope: Envelope, now: Duration) -> bool {
        let is_useful = self.is_connected || queue::has_data(&envelope.message);
        is_useful && self.is_resumable(now) && self.queue.push(envelope, now)
    }

    /// Observes a message that bypasses the channel. Its term may make queued ones obsolete.
    pub fn on_bypass(&mut self, envelope: &Envelope) {
        if !matches!(envelope.message, Message::PreVote { .. }) {
            self.queue.observe_term(envelope.term);
        }
    }

    /// Returns the next frame to write. Call it after any other input, whenever the connection can
    /// take more.
    pub fn next_frame(&mut self, now: Duration) -> Option<BulkFrame<'_>> {
        if !self.is_connected {
            return None;
        }
        self.window.decay(now);
        if let Some(id) = self.window.request_ack(self.queue.position(), now) {
            return Some(BulkFrame::AckRequest(id));
        }
        if self.queue.is_all_sent() {
            return None; // The common case.
        }
        let fragment = self.queue.next_fragment(self.window.fragment_bytes(now)?, now)?;
        self.window.on_sent(fragment.bytes.len() + FRAGMENT_OVERHEAD, fragment.is_last, now);
        Some(BulkFrame::Fragment(fragment))
    }

    /// Whether other messages should take the [spare route](super::Link::spare_route). Fragments
    /// cannot be recalled when a link suddenly slows down.
    #[must_use]
    pub fn is_blocked(&self, now: Duration) -> bool {
        self.window.is_blocked(now)
    }

    /// Handles the response to a [`BulkFrame::AckRequest`].
    pub fn on_ack(&mut self, ack: Ack, now: Duration) {
        if let Some(position) = self.window.on_ack(ack, now) {
            self.queue.acknowledge(position);
            self.progressed_at = now;
        }
    }

    /// Handles a fragment from `process`. Returns the encoded message if it is now complete.
    pub fn on_fragment<'a>(
        &mut self,
        process: u64,
        fragment: Fragment<'a>,
        now: Duration,
    ) -> Result<Option<Cow<'a, [u8]>>, Oversized> {
        self.reassembly.add(process, fragment, now)
    }

    /// Returns what the member's other channels need to know about this one.
    #[must_use]
    pub fn uplink(&self) -> Uplink {
        if self.is_connected { self.window.uplink() } else { Uplink::default() }
    }

    /// Gives up on a peer that has made no progress, and returns the status. Call it every tick.
    /// `uplink` combines the states of all the member's channels before any of them gets this tick.
    pub fn tick(&mut self, uplink: Uplink, now: Duration) -> ChannelStatus {
        self.window.tick(uplink, now);
        let status = ChannelStatus {
            is_connected: self.is_connected,
            round_trip: self.window.round_trip.take(),
            ..ChannelStatus::default()
        };
        if !self.is_resumable(now) {
            self.queue.clear();
            if !self.is_connected {
                self.reassembly.abandon();
            }
            return status;
        }
        let is_stalled = !self.is_connected
            || now.saturating_sub(self.progressed_at) > 2 * self.election_timeout;
        if is_stalled {
            self.reassembly.on_stall(now);
        }
        let is_receiving = self.reassembly.is_active(self.election_timeout, now);
        let oldest = self.queue.oldest().map_or(Duration::ZERO, |at| now.saturating_sub(at));
        ChannelStatus {
            transit: Some(Transit { is_sending: self.queue.has_data(), is_receiving, is_stalled }),
            // Consensus rounds its own times to ticks.
            is_congested: oldest >= duration(Ticks(RETRY_INTERVAL.0 - 2))
                || (is_receiving && self.reassembly.is_partial()),
            oldest,
            ..status
        }
    }

    fn is_resumable(&self, now: Duration) -> bool {
        self.process.is_some() && now.saturating_sub(self.progressed_at) <= self.resume_timeout
    }
}
