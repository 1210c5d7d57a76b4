//! A member's listening sockets and the runtimes that serve them.

use quorate_common::net::listener::Port;
use tokio::runtime::Runtime;

use crate::config::Config;

/// The runtimes that serve connections. Members have one of their own, with a single thread:
/// several ones would wake each other for every message, and between members one message follows
/// the other.
pub struct Runtimes {
    pub clients: Runtime,
    pub members: Runtime,
}

/// The ports of clients and of members.
pub struct Ports {
    pub clients: Port,
    pub metrics: Port,
    pub members: Port,
}

impl Ports {
    /// Binds each port in the runtime that will serve it.
    pub fn bind(config: &Config, runtimes: &Runtimes) -> Result<Self, String> {
        let (clients, metrics) = {
            let _inside = runtimes.clients.enter();
            (
                Port::bind(&config.listen_client, "--listen-client-urls")?,
                Port::bind(&config.listen_metrics, "--listen-metrics-urls")?,
            )
        };
        let _inside = runtimes.members.enter();
        let members = Port::bind(&config.listen_peer, "--listen-peer-urls")?;
        Ok(Self { clients, metrics, members })
    }
}
