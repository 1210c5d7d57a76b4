//! Serves a member's ports while its startup waits for peers.
//!
//! ```text
//!   ports are bound --> startup queries the peers .. .. .. .. --> the member runs
//!                       after 500 ms, the ports report why        the ports serve
//! ```
//!
//! Earlier connections simply wait, because most startups finish by then. `transport/starting.rs`
//! has the responses.

use std::sync::Arc;
use std::time::Duration;

use quorate_common::descriptors;
use quorate_common::net::connections::Connections;
use quorate_common::net::hosts::Hosts;
use quorate_common::net::listener::{Handler, Port, Settings};
use quorate_common::tls::server::SharedServer;
use quorate_core::limits;
use tokio::sync::watch;
use tokio::time::sleep;

use super::security::{Security, tls_client, tls_server};
use crate::config::{Config, PortTls};
use crate::diagnostics::waiting::Waiting;
use crate::error::Error;
use crate::link::Dialer;
use crate::transport::sockets::{Ports, Runtimes};
use crate::transport::starting::{PortKind, StartingPort};

/// The delay before the ports start reporting the wait.
const REPORT_DELAY: Duration = Duration::from_millis(500);
/// How long these connections may take to close once startup continues.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The bound ports, and what is needed to serve them before the member exists.
pub(crate) struct StartupListeners<'a> {
    pub ports: &'a Ports,
    pub runtimes: &'a Runtimes,
    pub config: &'a Config,
    /// The certificates loaded so far.
    pub security: &'a Security,
}

/// Keeps the ports reporting the wait until it is dropped.
pub(crate) struct ReportGuard(
    #[expect(dead_code, reason = "the ports wait for its end")] watch::Sender<bool>,
);

impl StartupListeners<'_> {
    /// Starts reporting the wait on all ports.
    pub(crate) fn report(&self, waiting: &Arc<Waiting>) -> Result<ReportGuard, Error> {
        let peers = StartingPort::new(Arc::clone(waiting), PortKind::Peers(None));
        self.open(waiting, peers, REPORT_DELAY)
    }

    /// Starts reporting a wait for DNS. An error recurs when the member opens its ports.
    pub(crate) fn report_lookups(&self) -> Option<ReportGuard> {
        self.report(&Waiting::new("it is resolving the host names of peer URLs", None)).ok()
    }

    /// Starts reporting the wait to clients, and immediately serves the peer port with `peers`.
    pub(crate) fn report_to_clients(
        &self,
        waiting: &Arc<Waiting>,
        peers: impl Handler,
    ) -> Result<ReportGuard, Error> {
        self.open(waiting, peers, Duration::ZERO)
    }

    /// Returns a dialer for peers. `needs_tls` says whether any of their URLs requires TLS.
    pub(crate) fn dialer(&self, needs_tls: bool) -> Result<Dialer, Error> {
        let mut tls = self.security.to_members.clone();
        if needs_tls && tls.is_none() {
            tls = Some(tls_client(&self.config.peer_tls, &self.config.data_dir)?);
        }
        Ok(Dialer::new(self.config, tls))
    }

    fn open(
        &self,
        waiting: &Arc<Waiting>,
        peers: impl Handler,
        delay: Duration,
    ) -> Result<ReportGuard, Error> {
        let (stop, stopped) = watch::channel(false);
        let Self { ports, runtimes, config, security } = self;
        let shares = descriptors::shares();
        let settings = |tls, hosts| Settings {
            metrics: None,
            tls,
            http2: config.http2,
            hosts,
            origins: config.origins.clone(),
        };
        let tls = self.certificate(&security.clients, &config.client_tls, "client")?;
        for (port, kind, hosts) in [
            (&ports.clients, PortKind::Clients, config.hosts.clone()),
            (&ports.metrics, PortKind::Metrics, Hosts::default()),
        ] {
            let handler = StartingPort::new(Arc::clone(waiting), kind);
            let service = (handler, shares.clients, settings(tls.clone(), hosts));
            runtimes.clients.spawn(serve(port.clone(), service, REPORT_DELAY, stopped.clone()));
        }
        let tls = self.certificate(&security.members, &config.peer_tls, "peer")?;
        let service = (peers, shares.members, settings(tls, Hosts::default()));
        runtimes.peers.spawn(serve(ports.peers.clone(), service, delay, stopped));
        Ok(ReportGuard(stop))
    }

    fn certificate(
        &self,
        loaded: &Option<SharedServer>,
        tls: &PortTls,
        name: &str,
    ) -> Result<Option<SharedServer>, Error> {
        if loaded.is_some() || !tls.is_used {
            return Ok(loaded.clone());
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
        // The guard was dropped, so startup has continued.
        _ = stopped.changed() => return,
    }
    let connections = limits::Connections::of_clients(max_connections);
    let connections = Connections::new("a starting member", connections);
    port.serve(handler, connections, settings, (stopped, DRAIN_TIMEOUT)).await;
}
