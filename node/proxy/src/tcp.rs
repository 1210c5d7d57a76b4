//! The gateway: a TCP proxy that forwards each client connection to a member.
//!
//! ```text
//!   client ---> accept ---> connect: a failed, b failed, c works ---> bytes both ways
//!                              |                                      until both are done
//!                              +--> failed ones are tried again in the background
//! ```
//! TLS is not terminated, so clients and members see each other's certificates.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_common::net::listener::KEEPALIVE;
use quorate_common::runtime::{runtime, wait_for_signal};
use quorate_common::url::{dial_address, listen_address};
use quorate_common::{descriptors, systemd};
use quorate_core::proxy::{Endpoint, Endpoints};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{interval, sleep, timeout};

use crate::clock::{Clock, ticks};
use crate::discovery;
use crate::flags::GatewayFlags;

const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The retry delay if the flag is 0, as in etcd.
const DEFAULT_RETRY_DELAY: Duration = Duration::from_secs(5 * 60);
/// The maximum interval between checks for endpoints to retry.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The state that all connections share.
struct Gateway {
    endpoints: Mutex<Endpoints>,
    clock: Clock,
    retry_delay: Duration,
}

/// Runs the gateway until SIGTERM or SIGINT.
pub(crate) fn run(flags: &GatewayFlags) -> Result<(), String> {
    let listen_addresses = resolve(&listen_address(&flags.listen_addr), "--listen-addr")?;
    let found = discovery::discover(&flags.discovery, flags.trusted_ca_file.clone())?;
    let given = || flags.endpoints.iter().map(|address| Endpoint::new(address)).collect();
    let mut endpoints: Vec<Endpoint> = found.unwrap_or_else(given);
    for endpoint in &mut endpoints {
        endpoint.address = Arc::from(without_scheme(&endpoint.address));
        let address = &endpoint.address;
        if resolve(address, "--endpoints")?.iter().any(|found| listen_addresses.contains(found)) {
            return Err(format!(
                "--endpoints: {address} is the gateway's own address; list the members instead"
            ));
        }
    }
    descriptors::raise()?;
    let retry_delay =
        if flags.retry_delay.is_zero() { DEFAULT_RETRY_DELAY } else { flags.retry_delay };
    let addresses: Vec<String> = endpoints.iter().map(|it| it.address.to_string()).collect();
    let endpoints = Endpoints::new(endpoints, ticks(retry_delay), u64::from(std::process::id()));
    let gateway = Gateway { endpoints: Mutex::new(endpoints), clock: Clock::start(), retry_delay };
    let runtime = runtime("gateway", 2)?;
    let served = runtime.block_on(serve(Arc::new(gateway), listen_addresses, &addresses.join(",")));
    // Open connections close when the process exits.
    runtime.shutdown_background();
    served
}

async fn serve(
    gateway: Arc<Gateway>,
    listen_addresses: Vec<SocketAddr>,
    shown: &str,
) -> Result<(), String> {
    let listener = TcpListener::bind(&listen_addresses[..]).await;
    let listener = listener.map_err(|error| {
        format!("--listen-addr: cannot listen on {}: {error}", listen_addresses[0])
    })?;
    tracing::info!(endpoints = shown, "ready to proxy client requests");
    systemd::notify(systemd::READY);
    tokio::spawn(systemd::watchdog());
    tokio::spawn(Arc::clone(&gateway).probe_failed());
    tokio::select! {
        signal = wait_for_signal() => tracing::info!("stopping after {}", signal?),
        () = accept(&listener, &gateway) => {}
    }
    systemd::notify(systemd::STOPPING);
    Ok(())
}

async fn accept(listener: &TcpListener, gateway: &Arc<Gateway>) {
    loop {
        match listener.accept().await {
            Ok((client, _)) => drop(tokio::spawn(Arc::clone(gateway).forward(client))),
            Err(error) => {
                // The next attempt is likely to fail as well: without a pause this would be a busy
                // loop.
                tracing::warn!("cannot accept a connection: {error}");
                sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

impl Gateway {
    async fn forward(self: Arc<Self>, mut client: TcpStream) {
        // If no member is reachable, close the client's connection.
        let Some(mut member) = self.connect().await else { return };
        for stream in [&client, &member] {
            let _ = stream.set_nodelay(true);
            let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
            let _ = SockRef::from(stream).set_tcp_keepalive(&keepalive);
        }
        if let Err(error) = copy_bidirectional(&mut client, &mut member).await {
            tracing::debug!("connection closed: {error}");
        }
    }

    async fn connect(&self) -> Option<TcpStream> {
        let mut tried = Vec::new();
        loop {
            let address = self.endpoints().next(&tried)?;
            match dial(&address).await {
                Ok(stream) => {
                    self.activate(&address);
                    return Some(stream);
                }
                Err(error) => {
                    if self.endpoints().failed(&address, self.clock.now()) {
                        let retry_delay = self.retry_delay;
                        tracing::warn!(
                            address = &*address,
                            "deactivated endpoint; retrying in {retry_delay:?}: {error}"
                        );
                    }
                    tried.push(address);
                }
            }
        }
    }

    /// Periodically probes failed endpoints, and reactivates those that recovered.
    async fn probe_failed(self: Arc<Self>) {
        let mut clock = interval(self.retry_delay.min(CHECK_INTERVAL));
        loop {
            clock.tick().await;
            let due = self.endpoints().due(self.clock.now());
            for address in due {
                let gateway = Arc::clone(&self);
                tokio::spawn(async move {
                    match dial(&address).await {
                        Ok(_) => gateway.activate(&address),
                        Err(error) => tracing::debug!("{address} is still unreachable: {error}"),
                    }
                });
            }
        }
    }

    fn activate(&self, address: &str) {
        if self.endpoints().worked(address) {
            tracing::info!(address, "activated");
        }
    }

    fn endpoints(&self) -> MutexGuard<'_, Endpoints> {
        self.endpoints.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn dial(address: &str) -> io::Result<TcpStream> {
    timeout(DIAL_TIMEOUT, TcpStream::connect(address)).await?
}

fn resolve(address: &str, flag: &str) -> Result<Vec<SocketAddr>, String> {
    let found = address.to_socket_addrs().map(Iterator::collect);
    let found: Vec<SocketAddr> = found.map_err(|error| {
        format!("{flag}: \"{address}\" is not a valid address: {error}; expected HOST:PORT")
    })?;
    if found.is_empty() {
        return Err(format!("{flag}: \"{address}\" does not resolve"));
    }
    Ok(found)
}

fn without_scheme(text: &str) -> String {
    dial_address(text.split_once("://").map_or(text, |(_, address)| address))
}
