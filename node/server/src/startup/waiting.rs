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
use quorate_common::net::listener::{Port, Settings};
use quorate_common::tls::server::{Server, SharedServer};
use quorate_core::actors;
use tokio::sync::watch;
use tokio::time::sleep;

use super::security::Security;
use crate::config::{Config, PortTls};
use crate::datadir::DataDir;
use crate::diagnostics::waiting::Waiting;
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
    /// Where those are that the member makes itself.
    pub data: &'a DataDir,
}

/// Has the ports tell what the start waits for, until it is dropped.
pub struct Telling(#[expect(dead_code, reason = "the ports wait for its end")] watch::Sender<bool>);

impl Doors<'_> {
    /// Begins to tell it.
    pub fn tell(&self, waiting: &Arc<Waiting>) -> Result<Telling, String> {
        let (stop, stopped) = watch::channel(false);
        let Self { ports, runtimes, config, security, .. } = self;
        let shares = descriptors::shares();
        let clients = self.certificate(&security.clients, &config.client_tls, "client")?;
        let members = self.certificate(&security.members, &config.peer_tls, "peer")?;
        for (port, whose, tls, most, runtime) in [
            (&ports.clients, Whose::Clients, &clients, shares.clients, &runtimes.clients),
            (&ports.metrics, Whose::Pages, &clients, shares.clients, &runtimes.clients),
            (&ports.members, Whose::Members, &members, shares.members, &runtimes.members),
        ] {
            let handler = StartingPort::new(Arc::clone(waiting), whose, &config.origins);
            let connections = actors::Connections::of_clients(most);
            let connections = Connections::new("a starting member", connections);
            let hosts = match whose {
                Whose::Clients => config.hosts.clone(),
                Whose::Pages | Whose::Members => Hosts::default(),
            };
            let settings = Settings { metrics: None, tls: tls.clone(), http2: config.http2, hosts };
            runtime.spawn(serve(port.clone(), (handler, connections, settings), stopped.clone()));
        }
        Ok(Telling(stop))
    }

    fn certificate(
        &self,
        read: &Option<SharedServer>,
        tls: &PortTls,
        name: &str,
    ) -> Result<Option<SharedServer>, String> {
        if read.is_some() || !tls.is_used {
            return Ok(read.clone());
        }
        Ok(Some(Arc::new(Server::new(tls.complete(self.data.root(), name)?)?)))
    }
}

async fn serve(
    port: Port,
    (handler, connections, settings): (StartingPort, Arc<Connections>, Settings),
    mut stopped: watch::Receiver<bool>,
) {
    tokio::select! {
        () = sleep(SILENCE) => {}
        // Its sender is gone: the start goes on.
        _ = stopped.changed() => return,
    }
    port.serve(handler, connections, settings, (stopped, PATIENCE)).await;
}
