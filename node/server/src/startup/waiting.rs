//! A start that needs other members, and what this one tells meanwhile.
//!
//! ```text
//!   ports are bound --> the start asks other members .. .. .. --> the member runs
//!                       after half a second, the ports say why    the ports serve
//! ```
//! Whoever connects earlier waits, as before any other start: most of them are over by then.
//!
//! Not here: whom the start asks (`existing.rs`), what the ports answer (`transport/starting.rs`).

use std::sync::Arc;
use std::time::Duration;

use quorate_common::descriptors;
use quorate_common::net::connections::Connections;
use quorate_common::net::hosts::Hosts;
use quorate_common::net::listener::{Handler, Port, Settings};
use quorate_common::net::tcp::Dialer;
use quorate_common::tls::server::SharedServer;
use quorate_core::limits;
use tokio::sync::watch;
use tokio::time::sleep;

use super::security::{Security, tls_client, tls_server};
use crate::config::{Config, PortTls};
use crate::diagnostics::waiting::Waiting;
use crate::error::Error;
use crate::transport::sockets::{Ports, Runtimes};
use crate::transport::starting::{StartingPort, Whose};

/// How long nobody is told anything.
const SILENCE: Duration = Duration::from_millis(500);
/// How long connections may take to end when the member serves.
const PATIENCE: Duration = Duration::from_secs(1);

/// The ports, and what it takes to serve on them before there is a member.
pub struct Doors<'a> {
    /// They are bound.
    pub ports: &'a Ports,
    /// In which they are served.
    pub runtimes: &'a Runtimes,
    /// How.
    pub config: &'a Config,
    /// Has the certificates that were read.
    pub security: &'a Security,
}

/// Has the ports tell what the start waits for, until it is dropped.
pub struct Telling(#[expect(dead_code, reason = "the ports wait for its end")] watch::Sender<bool>);

impl Doors<'_> {
    /// Begins to tell it on all ports.
    pub fn tell(&self, waiting: &Arc<Waiting>) -> Result<Telling, Error> {
        let peers = StartingPort::new(Arc::clone(waiting), Whose::Members, &self.config.origins);
        self.open(waiting, peers, SILENCE)
    }

    /// Begins to tell it to clients, and serves the peer port with `peers` at once.
    pub fn tell_clients(
        &self,
        waiting: &Arc<Waiting>,
        peers: impl Handler,
    ) -> Result<Telling, Error> {
        self.open(waiting, peers, Duration::ZERO)
    }

    /// How to connect to peers. `needs_tls`: whether any of their URLs requires it.
    pub fn dialer(&self, needs_tls: bool) -> Result<Dialer, Error> {
        let mut tls = self.security.to_members.clone();
        if needs_tls && tls.is_none() {
            tls = Some(tls_client(&self.config.peer_tls, &self.config.data_dir)?);
        }
        Ok(Dialer { tls, source: self.config.peer_source })
    }

    fn open(
        &self,
        waiting: &Arc<Waiting>,
        peers: impl Handler,
        delay: Duration,
    ) -> Result<Telling, Error> {
        let (stop, stopped) = watch::channel(false);
        let Self { ports, runtimes, config, security } = self;
        let shares = descriptors::shares();
        let settings = |tls, hosts| Settings { metrics: None, tls, http2: config.http2, hosts };
        let tls = self.certificate(&security.clients, &config.client_tls, "client")?;
        for (port, whose, hosts) in [
            (&ports.clients, Whose::Clients, config.hosts.clone()),
            (&ports.metrics, Whose::Pages, Hosts::default()),
        ] {
            let handler = StartingPort::new(Arc::clone(waiting), whose, &config.origins);
            let service = (handler, shares.clients, settings(tls.clone(), hosts));
            runtimes.clients.spawn(serve(port.clone(), service, SILENCE, stopped.clone()));
        }
        let tls = self.certificate(&security.members, &config.peer_tls, "peer")?;
        let service = (peers, shares.members, settings(tls, Hosts::default()));
        runtimes.members.spawn(serve(ports.members.clone(), service, delay, stopped));
        Ok(Telling(stop))
    }

    fn certificate(
        &self,
        read: &Option<SharedServer>,
        tls: &PortTls,
        name: &str,
    ) -> Result<Option<SharedServer>, Error> {
        if read.is_some() || !tls.is_used {
            return Ok(read.clone());
        }
        tls_server(tls, &self.config.data_dir, name).map(Some)
    }
}

async fn serve(
    port: Port,
    (handler, max_connections, settings): (impl Handler, usize, Settings),
    delay: Duration,
    mut stopped: watch::Receiver<bool>,
) {
    tokio::select! {
        () = sleep(delay) => {}
        // Its sender is gone: the start goes on.
        _ = stopped.changed() => return,
    }
    let connections = limits::Connections::of_clients(max_connections);
    let connections = Connections::new("a starting member", connections);
    port.serve(handler, connections, settings, (stopped, PATIENCE)).await;
}
