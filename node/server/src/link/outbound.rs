//! Frames the messages to one peer, and writes them to its active connection.
//!
//! A round's messages share one write, with fragments of bulk messages last.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::link::bulk::{BulkFrame, Channel, SEGMENT_BYTES, is_bulk};
use quorate_core::raft::Envelope;
use quorate_core::types::Ticks;

use super::frames;
use super::writer::Writer;
use crate::metrics::peers::Sent;

/// The size at which a new bundle starts. A full backlog drops whole bundles.
const BUNDLE_BYTES: usize = 4 << 20;

/// The sending side of a connection.
#[derive(Clone)]
pub(crate) struct Route {
    pub writer: Arc<Writer>,
    /// Identifies the process at the other end.
    pub process: u64,
    /// The peer protocol of the connection.
    pub protocol: u64,
}

/// The active connection, and the channel that outlives it.
pub(crate) struct Outbound {
    route: Option<Route>,
    pub spare: Option<Route>,
    pub channel: Channel,
}

/// Frames that are written together.
#[derive(Default)]
struct Bundle {
    bytes: Vec<u8>,
    /// The number of envelopes that are lost if the write fails.
    count: u64,
    /// The size of envelopes and fragments, excluding framing.
    size: usize,
}

impl Route {
    /// Returns whether anything was written or queued.
    fn write(&self, bundle: &mut Bundle, metrics: &Sent) -> bool {
        let Bundle { bytes, count, size } = std::mem::take(bundle);
        let is_sent = !bytes.is_empty() && self.writer.send(bytes).is_ok();
        if is_sent {
            metrics.bytes.inc_by(size as u64);
        } else if count > 0 {
            metrics.dropped.inc_by(count);
        }
        is_sent
    }
}

impl Outbound {
    pub(crate) fn new(election_timeout: Ticks) -> Self {
        Self { route: None, spare: None, channel: Channel::new(election_timeout, SEGMENT_BYTES) }
    }

    pub(crate) fn route(&self) -> Option<&Route> {
        self.route.as_ref()
    }

    /// Returns the connection for everything but bulk data.
    pub(crate) fn control_route(&self, now: Duration) -> Option<&Route> {
        self.detour(now).or(self.route())
    }

    fn detour(&self, now: Duration) -> Option<&Route> {
        let process = self.route()?.process;
        self.spare.as_ref().filter(|it| self.channel.is_blocked(now) && it.process == process)
    }

    pub(crate) fn set_route(&mut self, route: Option<Route>, now: Duration) {
        match &route {
            Some(route) => self.channel.connect(route.process, now),
            None => self.channel.disconnect(),
        }
        self.route = route;
    }

    pub(crate) fn send(
        &mut self,
        envelopes: impl IntoIterator<Item = Envelope>,
        metrics: &Sent,
        now: Duration,
    ) {
        let mut bundle = Bundle::default();
        for envelope in envelopes {
            if is_bulk(&envelope.message) {
                if !self.channel.push(envelope, now) {
                    metrics.dropped.inc();
                }
                continue;
            }
            self.channel.on_bypass(&envelope);
            let Some(route) = self.control_route(now) else {
                metrics.dropped.inc();
                continue;
            };
            bundle.count += 1;
            bundle.size += frames::put(&envelope, &mut bundle.bytes);
            if bundle.size >= BUNDLE_BYTES {
                route.write(&mut bundle, metrics);
            }
        }
        if let Some(detour) = self.detour(now) {
            detour.write(&mut bundle, metrics);
        }
        self.write_with_fragments(bundle, metrics, now);
    }

    /// Writes until the window or the socket is full. The connection's task continues from there.
    fn write_with_fragments(&mut self, mut bundle: Bundle, metrics: &Sent, now: Duration) {
        let Some(route) = &self.route else { return };
        loop {
            let mut capacity = route.writer.capacity();
            while bundle.bytes.len() < capacity
                && let Some(frame) = self.channel.next_frame(now)
            {
                if let BulkFrame::Fragment(fragment) = frame {
                    bundle.size += fragment.bytes.len();
                }
                frames::put_bulk(frame, &mut bundle.bytes);
                // TLS delivers only whole records, so later fragments would delay the request.
                if matches!(frame, BulkFrame::AckRequest(_)) {
                    capacity = 0;
                }
            }
            let is_complete = bundle.bytes.len() < capacity;
            if !route.write(&mut bundle, metrics) || is_complete {
                return;
            }
        }
    }
}
