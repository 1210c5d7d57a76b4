//! The handle through which an application controls a member.

use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};

use crate::builder::Config;
use crate::error::{Error, ErrorKind};
use crate::supervisor::{Phase, ProcessHooks, Supervisor};
use crate::transport::sockets::Addresses;
use crate::{config, server};

/// The stack size of a main thread. Startup keeps large futures on its stack.
const STACK_BYTES: usize = 8 << 20;

/// A running member. Dropping it is like [`shutdown`](Self::shutdown), but discards the result.
#[derive(Debug)]
#[must_use = "dropping the handle stops the member"]
pub struct Server {
    supervisor: Arc<Supervisor>,
    addresses: Addresses,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// Starts a member on its own threads. It needs no async runtime, and may be called from one.
    ///
    /// Returns once the ports are bound and the data directory is locked. The member then loads its
    /// data and contacts its peers; [`ready`](Self::ready) reports the outcome.
    pub fn start(config: Config) -> Result<Self, Error> {
        let (config, peer_listener) = config.validate()?;
        Self::spawn(config, peer_listener, None)
    }

    fn spawn(
        config: config::Config,
        peer_listener: Option<TcpListener>,
        hooks: Option<ProcessHooks>,
    ) -> Result<Self, Error> {
        let supervisor = Supervisor::new(hooks);
        let (shared, (opened, addresses)) = (Arc::clone(&supervisor), mpsc::channel());
        let run = move || {
            shared.run(|| server::run(&shared, config, peer_listener, &opened));
            shared.advance(Phase::Stopped);
        };
        let thread = thread::Builder::new().name("member".to_owned()).stack_size(STACK_BYTES);
        let thread = thread.spawn(run).map_err(|error| ErrorKind::System.with_cause(error))?;
        let Ok(addresses) = addresses.recv() else {
            let _ = thread.join();
            return Err(supervisor.result().expect_err("only an error prevents the addresses"));
        };
        Ok(Self { supervisor, addresses, thread: Some(thread) })
    }

    /// Returns the advertised client URLs, with port 0 replaced. Pass them to an etcd client.
    pub fn client_urls(&self) -> &[String] {
        &self.addresses.client_urls
    }

    /// Returns the TCP addresses on which the member listens for clients.
    pub fn client_addrs(&self) -> &[SocketAddr] {
        &self.addresses.clients
    }

    /// Returns the addresses on which the member listens for peers.
    pub fn peer_addrs(&self) -> &[SocketAddr] {
        &self.addresses.peers
    }

    /// Returns the TCP addresses of `--listen-metrics-urls`.
    pub fn metrics_addrs(&self) -> &[SocketAddr] {
        &self.addresses.metrics
    }

    /// Waits until the member has joined a quorum and serves clients, or has failed.
    ///
    /// There is no timeout: a member waits for its peers indefinitely.
    pub async fn ready(&self) -> Result<(), Error> {
        self.supervisor.reached(Phase::Ready).await;
        self.supervisor.result()
    }

    /// Waits until the member has stopped because of a fatal error or its removal from the cluster.
    /// Its ports and its data directory are then free.
    pub async fn stopped(&self) -> Error {
        self.supervisor.reached(Phase::Stopped).await;
        self.supervisor.result().expect_err("a shutdown consumes the handle")
    }

    /// Transfers leadership, finishes pending requests and joins the member's threads. Returns the
    /// error that stopped the member, if there was one.
    ///
    /// This can block for seconds. In async code, call it through `spawn_blocking`.
    pub fn shutdown(self) -> Result<(), Error> {
        let supervisor = Arc::clone(&self.supervisor);
        drop(self);
        supervisor.result()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.supervisor.advance(Phase::Stopping);
        // The supervisor has recorded any panic.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Starts a member to which the process is dedicated.
pub fn start_dedicated(config: config::Config, hooks: ProcessHooks) -> Result<Server, Error> {
    Server::spawn(config, None, Some(hooks))
}

/// Whether the member is still loading its data or looking for its cluster.
pub fn is_loading(server: &Server) -> bool {
    server.supervisor.phase() == Phase::Loading
}

#[cfg(test)]
mod tests;
