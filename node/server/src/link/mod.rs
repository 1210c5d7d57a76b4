//! Sends Raft messages to each peer, or drops and counts them.
//!
//! ```text
//!   consensus --> send() --------------------------> active connection --> peer
//!                   +--> the core's bulk channel --------^
//! ```
//!
//! `peer/connections.rs` selects the active connection.

mod dialer;
pub(crate) mod frames;
mod outbound;
pub(crate) mod writer;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Instant;

use quorate_core::api::diagnosispb::Observation;
use quorate_core::diagnosis::Observer;
use quorate_core::link::bulk::{Ack, ChannelStatus, Fragment, Oversized, Uplink};
use quorate_core::maintenance::StateMessage;
use quorate_core::member::DiskReport;
use quorate_core::raft::Envelope;
use quorate_core::types::NodeId;

pub use self::dialer::Dialer;
use self::outbound::Outbound;
pub(crate) use self::outbound::Route;
use crate::metrics::peers::PeerMetrics;

/// The first peer protocol with the messages of the state check.
const STATE_CHECK_PROTOCOL: u64 = 7;

/// The links by member.
type Links = BTreeMap<NodeId, Arc<Link>>;

/// The links to the current peers.
pub(crate) struct Peers {
    own: NodeId,
    links: RwLock<Arc<Links>>,
    /// Opens connections to peers.
    pub dialer: Dialer,
    created: Instant,
}

/// The link to one peer.
pub(crate) struct Link {
    pub peer: NodeId,
    /// The peer's URLs, or empty if they are not known yet.
    urls: RwLock<Vec<String>>,
    pub dialer: Dialer,
    outbound: Mutex<Outbound>,
    /// The start of the clock that all channels share.
    created: Instant,
    pub metrics: PeerMetrics,
}

impl Peers {
    /// Creates a link for each member ID and its URLs.
    pub(crate) fn new(
        own: NodeId,
        members: impl IntoIterator<Item = (NodeId, Vec<String>)>,
        dialer: Dialer,
    ) -> Self {
        let created = Instant::now();
        let link =
            |(peer, urls)| (peer, Arc::new(Link::new(own, peer, urls, dialer.clone(), created)));
        let links = RwLock::new(Arc::new(members.into_iter().map(link).collect()));
        Self { own, links, dialer, created }
    }

    /// Adds a peer or updates its URLs, and returns its link.
    pub(crate) fn add(&self, peer: NodeId, urls: Vec<String>) -> Arc<Link> {
        if let Some(link) = self.link(peer) {
            *link.urls.write().unwrap_or_else(PoisonError::into_inner) = urls;
            return link;
        }
        let link = Arc::new(Link::new(self.own, peer, urls, self.dialer.clone(), self.created));
        self.change(|links| links.insert(peer, Arc::clone(&link)));
        link
    }

    pub(crate) fn remove(&self, peer: NodeId) {
        self.change(|links| links.remove(&peer));
    }

    fn change<T>(&self, change: impl FnOnce(&mut Links) -> T) {
        let mut links = self.links.write().unwrap_or_else(PoisonError::into_inner);
        change(Arc::make_mut(&mut links));
    }

    /// Sends the messages of one round.
    pub(crate) fn send(&self, mut envelopes: Vec<Envelope>) {
        if envelopes.is_empty() {
            return;
        }
        for (peer, link) in &*self.links() {
            if envelopes.iter().any(|envelope| envelope.to == *peer) {
                link.send(envelopes.extract_if(.., |envelope| envelope.to == *peer));
            }
        }
    }

    /// Returns the combined state of the bulk channels.
    pub(crate) fn uplink(&self) -> Uplink {
        Uplink::of(self.links().values().map(|link| link.lock().channel.uplink()))
    }

    /// Returns a peer's URLs, or `None` if it is unknown.
    pub(crate) fn urls(&self, peer: NodeId) -> Option<Vec<String>> {
        self.link(peer).map(|link| link.urls())
    }

    /// Returns the link to a peer, or `None` if it is unknown.
    pub(crate) fn link(&self, peer: NodeId) -> Option<Arc<Link>> {
        self.links().get(&peer).cloned()
    }

    /// Returns a snapshot of all links.
    pub(crate) fn links(&self) -> Arc<Links> {
        Arc::clone(&self.links.read().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Link {
    fn new(own: NodeId, peer: NodeId, urls: Vec<String>, dialer: Dialer, created: Instant) -> Self {
        Self {
            peer,
            urls: RwLock::new(urls),
            outbound: Mutex::new(Outbound::new(dialer.election_timeout)),
            dialer,
            created,
            metrics: PeerMetrics::new(own, peer),
        }
    }

    pub(crate) fn urls(&self) -> Vec<String> {
        self.urls.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Whether there is a connection.
    pub(crate) fn is_active(&self) -> bool {
        self.lock().route().is_some()
    }

    /// Replaces the active connection.
    pub(crate) fn set_route(&self, route: Option<Route>) {
        let (mut outbound, now) = (self.lock(), self.created.elapsed());
        if outbound.route().is_some() && route.is_none() {
            self.metrics.connections.lost.inc();
        }
        outbound.set_route(route, now);
        outbound.send([], &self.metrics.sent, now);
    }

    pub(crate) fn set_spare_route(&self, route: Option<Route>) {
        self.lock().spare = route;
    }

    /// Sends a report. A dropped one is replaced by the next.
    pub(crate) fn send_disk_report(&self, report: DiskReport) {
        let now = self.created.elapsed();
        if let Some(route) = self.lock().control_route(now) {
            let _ = route.writer.send(frames::disk_report(report));
        }
    }

    /// Like [`Self::send_disk_report`].
    pub(crate) fn send_observation(&self, observation: &Observation) {
        if let Some(route) = self.lock().control_route(self.created.elapsed())
            && let Some(frame) = frames::observation(observation)
        {
            let _ = route.writer.send(frame);
        }
    }

    /// Like [`Self::send_disk_report`]. A peer with an older protocol would close the connection.
    pub(crate) fn send_state_message(&self, message: StateMessage) {
        if let Some(route) = self.lock().control_route(self.created.elapsed())
            && route.protocol >= STATE_CHECK_PROTOCOL
        {
            let _ = route.writer.send(frames::state_message(message));
        }
    }

    /// Sends these messages, and any queued ones that the window allows.
    pub(crate) fn send(&self, envelopes: impl IntoIterator<Item = Envelope>) {
        self.lock().send(envelopes, &self.metrics.sent, self.created.elapsed());
    }

    /// Advances the channel's timers, and returns its status for consensus.
    pub(crate) fn tick(&self, uplink: Uplink, observer: &mut Observer) -> ChannelStatus {
        let (mut outbound, now) = (self.lock(), self.created.elapsed());
        let status = outbound.channel.tick(uplink, now);
        outbound.send([], &self.metrics.sent, now);
        observer.on_channel(self.peer, status);
        status
    }

    /// Returns the encoded message that a fragment from `process` completes, if any.
    pub(crate) fn on_fragment<'a>(
        &self,
        process: u64,
        fragment: Fragment<'a>,
    ) -> Result<Option<Cow<'a, [u8]>>, Oversized> {
        self.lock().channel.on_fragment(process, fragment, self.created.elapsed())
    }

    /// Responds over the route, because the request's connection may work in only one direction.
    pub(crate) fn on_ack_request(&self, process: u64, id: u64) {
        let now = self.created.elapsed();
        if let Some(route) = self.lock().control_route(now).filter(|it| it.process == process) {
            let _ = route.writer.send(frames::ack(Ack::new(id, now))); // The peer retries.
        }
    }

    pub(crate) fn on_ack(&self, ack: Ack) {
        let (mut outbound, now) = (self.lock(), self.created.elapsed());
        outbound.channel.on_ack(ack, now);
        outbound.send([], &self.metrics.sent, now);
    }

    fn lock(&self) -> MutexGuard<'_, Outbound> {
        self.outbound.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
