//! A member's listening sockets and the runtimes that serve them.

use std::net::{SocketAddr, TcpListener};

use quorate_common::net::listener::Port;
use quorate_common::url::Url;
use quorate_core::link::TimeoutScale;
use tokio::runtime::Runtime;

use crate::config::{Config, url_strings};
use crate::error::{Classify, Error, ErrorKind};

/// The runtimes that serve connections. Peer traffic has its own single-threaded runtime: its
/// messages are sequential, so multiple threads would only wake each other for every message.
pub(crate) struct Runtimes {
    pub clients: Runtime,
    pub peers: Runtime,
}

/// The bound client, metrics and peer ports.
pub(crate) struct Ports {
    pub clients: Port,
    pub metrics: Port,
    pub peers: Port,
}

impl Ports {
    /// Binds each port in the runtime that will serve it.
    pub(crate) fn bind(
        config: &Config,
        runtimes: &Runtimes,
        peer_listener: Option<TcpListener>,
    ) -> Result<Self, Error> {
        let (clients, metrics) = {
            let _guard = runtimes.clients.enter();
            (
                Port::bind(&config.listen_client, "--listen-client-urls")
                    .or_kind(ErrorKind::Listen)?,
                Port::bind(&config.listen_metrics, "--listen-metrics-urls")
                    .or_kind(ErrorKind::Listen)?,
            )
        };
        let _guard = runtimes.peers.enter();
        let peers = match peer_listener {
            Some(socket) => Port::adopt(socket, config.listen_peer.iter().any(Url::is_secure))
                .map_err(|error| ErrorKind::Listen.wrap("cannot use the peer listener", error))?,
            None => {
                Port::bind(&config.listen_peer, "--listen-peer-urls").or_kind(ErrorKind::Listen)?
            }
        };
        let peers = peers.for_peers(TimeoutScale::new(config.election));
        Ok(Self { clients, metrics, peers })
    }

    /// Replaces port 0 in the URLs that the member advertises.
    pub(crate) fn assign_free_ports(&self, config: &mut Config) {
        let listed = config.founders.get_mut(&config.listed_as).into_iter().flatten();
        let peers = config.advertise_peer.iter_mut().chain(listed).map(|url| (url, &self.peers));
        let clients = config.advertise_client.iter_mut().map(|url| (url, &self.clients));
        for (url, bound) in peers.chain(clients) {
            if let Some(first) = bound.addresses().first() {
                url.assign_port(bound.port_of(url).unwrap_or(first.port()));
            }
        }
    }

    pub(crate) fn addresses(&self, config: &Config) -> Addresses {
        Addresses {
            client_urls: url_strings(&config.advertise_client),
            clients: self.clients.addresses(),
            peers: self.peers.addresses(),
            metrics: self.metrics.addresses(),
        }
    }
}

/// Where a member can be reached.
#[derive(Debug)]
pub(crate) struct Addresses {
    pub client_urls: Vec<String>,
    pub clients: Vec<SocketAddr>,
    pub peers: Vec<SocketAddr>,
    pub metrics: Vec<SocketAddr>,
}
