//! A link to each other member: it sends the messages of consensus, or drops and counts them.
//!
//! ```text
//!   consensus --> send() --> bytes per member --> the connection in use --> the member
//!                              |
//!                              no connection, or no room: dropped, and counted
//! ```
//! The messages of one round to one member leave as one bundle of bytes, unless they are very
//! large.
//!
//! Not here: how bytes are written (`writer.rs`), which connection is used (`peer/connections.rs`).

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

/// Bytes after which the next bundle is begun. What has no room is dropped a bundle at a time.
const BUNDLE: usize = 4 << 20;

/// The links by member.
type Links = BTreeMap<NodeId, Arc<Link>>;

/// The other members. They come and go.
pub struct Peers {
    links: RwLock<Arc<Links>>,
    /// How connections to them are opened.
    pub dialer: Dialer,
}

/// One other member.
pub struct Link {
    /// Who it is.
    pub peer: NodeId,
    /// Where it can be dialled; nowhere, if that is not known yet.
    urls: RwLock<Vec<String>>,
    /// How connections to it are opened.
    pub dialer: Dialer,
    /// The connection in use; none while there is no connection.
    route: Mutex<Option<Route>>,
    /// What is counted for it.
    pub metrics: PeerMetrics,
}

/// A connection, and the protocol that both sides speak on it.
#[derive(Clone)]
pub struct Route {
    pub writer: Arc<Writer>,
    pub protocol: u64,
}

/// Envelopes that leave together.
#[derive(Default)]
struct Bundle {
    bytes: Vec<u8>,
    /// How many envelopes there are.
    count: u64,
    /// Their bytes, without those of the frames.
    size: usize,
}

impl Peers {
    /// The links to `members`, by id, with their URLs.
    pub fn new(members: impl IntoIterator<Item = (NodeId, Vec<String>)>, dialer: Dialer) -> Self {
        let link = |(peer, urls)| (peer, Arc::new(Link::new(peer, urls, dialer.clone())));
        Self { links: RwLock::new(Arc::new(members.into_iter().map(link).collect())), dialer }
    }

    /// The link to a peer, which is made if there is none. It can be dialled at these URLs from here
    /// on.
    pub fn add(&self, peer: NodeId, urls: Vec<String>) -> Arc<Link> {
        if let Some(link) = self.link(peer) {
            *link.urls.write().unwrap_or_else(PoisonError::into_inner) = urls;
            return link;
        }
        let link = Arc::new(Link::new(peer, urls, self.dialer.clone()));
        self.change(|links| links.insert(peer, Arc::clone(&link)));
        link
    }

    /// Forgets a peer.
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

    /// Where a peer can be dialled; none if there is no such member.
    pub fn urls(&self, peer: NodeId) -> Option<Vec<String>> {
        self.link(peer).map(|link| link.urls())
    }

    /// The link to a peer; none if there is no such member.
    pub fn link(&self, peer: NodeId) -> Option<Arc<Link>> {
        self.links().get(&peer).cloned()
    }

    /// All links of this moment, by peer.
    pub fn links(&self) -> Arc<Links> {
        Arc::clone(&self.links.read().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Link {
    fn new(peer: NodeId, urls: Vec<String>, dialer: Dialer) -> Self {
        let (urls, route) = (RwLock::new(urls), Mutex::new(None));
        Self { peer, urls, dialer, route, metrics: PeerMetrics::default() }
    }

    /// Where it can be dialled.
    pub fn urls(&self) -> Vec<String> {
        self.urls.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Whether there is a connection.
    pub fn is_active(&self) -> bool {
        self.lock().is_some()
    }

    /// Sends over this connection from here on.
    pub fn set_route(&self, route: Option<Route>) {
        let mut present = self.lock();
        if present.is_some() && route.is_none() {
            self.metrics.connections.lost.add(1);
        }
        *present = route;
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
            if bundle.size >= BUNDLE {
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
