//! Sends Raft messages to each peer, or drops and counts them.
//!
//! ```text
//!   consensus --> send() --> bytes per peer --> active connection --> peer
//!                              |
//!                              no connection, or its backlog is full: dropped and counted
//! ```
//!
//! A round's messages to one peer are written as one bundle, unless they are very large.
//! `peer/connections.rs` selects the active connection.

pub mod frames;
pub mod writer;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use quorate_common::net::tcp::Dialer;
use quorate_core::link::DISK_REPORTS;
use quorate_core::member::DiskReport;
use quorate_core::raft::Envelope;
use quorate_core::types::NodeId;

use self::writer::Writer;
use crate::metrics::peers::PeerMetrics;

/// The size at which a new bundle starts. A full backlog drops whole bundles.
const BUNDLE_BYTES: usize = 4 << 20;

/// The links by member.
type Links = BTreeMap<NodeId, Arc<Link>>;

/// The links to the current peers.
pub struct Peers {
    links: RwLock<Arc<Links>>,
    /// Opens connections to peers.
    pub dialer: Dialer,
}

/// The link to one peer.
pub struct Link {
    pub peer: NodeId,
    /// The peer's URLs, or empty if they are not known yet.
    urls: RwLock<Vec<String>>,
    pub dialer: Dialer,
    /// The active connection, if any.
    route: Mutex<Option<Route>>,
    pub metrics: PeerMetrics,
}

/// A connection and its negotiated protocol version.
#[derive(Clone)]
pub struct Route {
    pub writer: Arc<Writer>,
    pub protocol: u64,
}

/// Framed envelopes that are written together.
#[derive(Default)]
struct Bundle {
    bytes: Vec<u8>,
    /// The number of envelopes.
    count: u64,
    /// Their size, excluding framing.
    size: usize,
}

impl Peers {
    /// Creates a link for each member ID and its URLs.
    pub fn new(members: impl IntoIterator<Item = (NodeId, Vec<String>)>, dialer: Dialer) -> Self {
        let link = |(peer, urls)| (peer, Arc::new(Link::new(peer, urls, dialer.clone())));
        Self { links: RwLock::new(Arc::new(members.into_iter().map(link).collect())), dialer }
    }

    /// Adds a peer or updates its URLs, and returns its link.
    pub fn add(&self, peer: NodeId, urls: Vec<String>) -> Arc<Link> {
        if let Some(link) = self.link(peer) {
            *link.urls.write().unwrap_or_else(PoisonError::into_inner) = urls;
            return link;
        }
        let link = Arc::new(Link::new(peer, urls, self.dialer.clone()));
        self.change(|links| links.insert(peer, Arc::clone(&link)));
        link
    }

    pub fn remove(&self, peer: NodeId) {
        self.change(|links| links.remove(&peer));
    }

    fn change<T>(&self, change: impl FnOnce(&mut Links) -> T) {
        let mut links = self.links.write().unwrap_or_else(PoisonError::into_inner);
        change(Arc::make_mut(&mut links));
    }

    /// Sends the messages of one round.
    pub fn send(&self, envelopes: &[Envelope]) {
        if envelopes.is_empty() {
            return;
        }
        for (peer, link) in &*self.links() {
            link.send(envelopes.iter().filter(|envelope| envelope.to == *peer));
        }
    }

    /// Returns a peer's URLs, or `None` if it is unknown.
    pub fn urls(&self, peer: NodeId) -> Option<Vec<String>> {
        self.link(peer).map(|link| link.urls())
    }

    /// Returns the link to a peer, or `None` if it is unknown.
    pub fn link(&self, peer: NodeId) -> Option<Arc<Link>> {
        self.links().get(&peer).cloned()
    }

    /// Returns a snapshot of all links.
    pub fn links(&self) -> Arc<Links> {
        Arc::clone(&self.links.read().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Link {
    fn new(peer: NodeId, urls: Vec<String>, dialer: Dialer) -> Self {
        let (urls, route) = (RwLock::new(urls), Mutex::new(None));
        Self { peer, urls, dialer, route, metrics: PeerMetrics::default() }
    }

    pub fn urls(&self) -> Vec<String> {
        self.urls.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Whether there is a connection.
    pub fn is_active(&self) -> bool {
        self.lock().is_some()
    }

    /// Replaces the active connection.
    pub fn set_route(&self, route: Option<Route>) {
        let mut current = self.lock();
        if current.is_some() && route.is_none() {
            self.metrics.connections.lost.add(1);
        }
        *current = route;
    }

    /// Sends a report if the peer can read it. A dropped one is replaced by the next.
    pub fn send_disk_report(&self, report: DiskReport) {
        let route = self.lock().clone();
        if let Some(route) = route.filter(|route| route.protocol >= DISK_REPORTS) {
            let _ = route.writer.send(frames::disk_report(report));
        }
    }

    fn send<'a>(&self, envelopes: impl Iterator<Item = &'a Envelope>) {
        let mut bundle = Bundle::default();
        for envelope in envelopes {
            bundle.count += 1;
            bundle.size += frames::put(envelope, &mut bundle.bytes);
            if bundle.size >= BUNDLE_BYTES {
                self.send_bundle(std::mem::take(&mut bundle));
            }
        }
        if bundle.count > 0 {
            self.send_bundle(bundle);
        }
    }

    fn send_bundle(&self, bundle: Bundle) {
        let route = self.lock().clone();
        if route.is_some_and(|route| route.writer.send(bundle.bytes).is_ok()) {
            self.metrics.sent.bytes.add(bundle.size as u64);
        } else {
            self.metrics.sent.dropped.add(bundle.count);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Route>> {
        self.route.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
