//! The gRPC proxy: it answers clients as a member would, and asks the members as little as it can.
//!
//! ```text
//!   port.rs   paths --> kv.rs       calls of one message
//!                   \-> watch.rs    watches, joined               --> upstream.rs --> a member
//!                   \-> lease.rs    keep-alives, joined
//!                   \-> cluster.rs  the list of members: the proxies
//!                   \-> endpoints.rs    health and metrics
//! ```
//! Not here: every decision (core's `proxy/`).

mod bytes;
mod cluster;
mod endpoints;
mod flags;
mod kv;
mod lease;
mod metrics;
mod port;
mod shared_streams;
mod upstream;
mod watch;

pub use self::flags::{Config, GrpcProxyFlags, PATIENCE_OF_PING, PING};

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_common::grpc::protocol::status;
use quorate_common::grpc::request_body::AllReceived;
use quorate_common::net::connections::Connections;
use quorate_common::net::hosts::Hosts;
use quorate_common::net::listener::{Port, Settings};
use quorate_common::runtime::{runtime, wait_for_signal};
use quorate_common::tls::server::Server;
use quorate_common::tls::{client, names};
use quorate_common::url::Url;
use quorate_common::{descriptors, systemd};
use quorate_core::api::Unavailable;
use quorate_core::limits;
use quorate_core::proxy::{Cache, Namespace};
use tokio::sync::{Semaphore, watch as signal};
use tonic::Status;

use self::cluster::Registered;
use self::lease::KeepAliveLines;
use self::metrics::GrpcProxy;
use self::port::{PagesPort, ProxyPort};
use self::upstream::Upstream;
use self::watch::WatchLines;
use crate::clock::Clock;

/// How long calls may take to end when the proxy stops.
const PATIENCE: Duration = Duration::from_secs(2);
/// Streamed ranges and backups at a time. Each one that is not read takes 2 MiB of the 2 GiB that the connection to a member
/// may hold.
const DOWNLOADS: usize = 256;

/// What all calls share.
pub struct Proxy {
    upstream: Upstream,
    cache: Mutex<Cache>,
    namespace: Namespace,
    clock: Clock,
    watches: WatchLines,
    keep_alives: KeepAliveLines,
    registered: Registered,
    metrics: GrpcProxy,
    /// True when the proxy ends.
    stopped: signal::Receiver<bool>,
    /// Whether a serializable read never shows an older state than another one before.
    is_ordered: bool,
    /// Whether nothing may be changed through this proxy.
    is_readonly: bool,
    /// Bytes that a message of a client may have.
    limit: usize,
    /// The large requests that are under way.
    received: AllReceived,
    /// Places for streamed ranges and backups.
    downloads: Arc<Semaphore>,
}

impl Proxy {
    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the proxy stops. Returns what ends the calls that would not end by themselves.
    async fn stop(&self) -> Status {
        // An error: whoever would say so has gone.
        let _ = self.stopped.clone().wait_for(|stopped| *stopped).await;
        status(Unavailable::Stopped)
    }

    /// The result of a call that may wait for ever, unless the proxy stops first.
    async fn until_stop<T>(
        &self,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        tokio::select! {
            biased; // A lock that was granted is told.
            result = call => result,
            status = self.stop() => Err(status),
        }
    }
}

/// Runs until a signal comes.
pub fn run(config: Config) -> Result<(), String> {
    descriptors::raise()?;
    let runtime = runtime("proxy", 2)?;
    let served = runtime.block_on(serve(config));
    runtime.shutdown_background();
    served
}

/// Fails if clients would act as the user in the proxy's certificate, or warns if that is allowed.
fn check_identity(Config { members, .. }: &Config) -> Result<(), String> {
    let is_secure = |text: &String| Url::of_endpoint(text, false).is_ok_and(|url| url.is_secure());
    if (members.is_secure || members.endpoints.iter().any(is_secure))
        && let Some(identity) = client::identity(&members.tls)?
        && let Some(name) = names::common_name(&identity.cert[0]).filter(|name| !name.is_empty())
    {
        tracing::warn!(
            "the proxy's client certificate has the common name {name}: if that user exists, \
             every client without a token gets its permissions"
        );
    }
    Ok(())
}

async fn serve(config: Config) -> Result<(), String> {
    config.remarks.iter().for_each(|remark| tracing::warn!("{remark}"));
    check_identity(&config)?;
    let port = Port::bind(&config.listen, "--listen-addr")?;
    let metrics = Port::bind(&config.listen_metrics, "--metrics-addr")?;
    let tls = config.tls.clone().map(Server::new).transpose()?.map(Arc::new);
    let clock = Clock::start();
    let (stop, stopped) = signal::channel(false);
    let proxy = Arc::new(Proxy {
        upstream: Upstream::new(config.members.clone(), config.messages, config.pause, clock)?,
        cache: Mutex::default(),
        namespace: Namespace::new(&config.namespace),
        clock,
        watches: WatchLines::default(),
        keep_alives: KeepAliveLines::default(),
        registered: config.registered.clone(),
        metrics: GrpcProxy::default(),
        stopped: stopped.clone(),
        is_ordered: config.is_ordered,
        is_readonly: config.is_readonly,
        limit: config.http.message,
        received: AllReceived::default(),
        downloads: Arc::new(Semaphore::new(DOWNLOADS)),
    });
    let connections = limits::Connections::of_clients(descriptors::shares().clients);
    let connections = Connections::new("clients", connections);
    let end = (stopped, PATIENCE);
    let settings =
        Settings { metrics: None, tls, http2: config.http.limits, hosts: Hosts::default() };
    let pages = PagesPort::new(&proxy, config.profiles, config.forwards_pages);
    let pages_server =
        metrics.serve(pages.clone(), Arc::clone(&connections), settings.clone(), end.clone());
    tokio::spawn(pages_server);
    let clients = ProxyPort::new(Arc::clone(&proxy), pages);
    let clients = tokio::spawn(port.serve(clients, connections, settings, end));
    tokio::spawn(cluster::follow(Arc::clone(&proxy), config.follow));
    let registration = tokio::spawn(cluster::register(Arc::clone(&proxy)));
    let listen: Vec<String> = config.listen.iter().map(ToString::to_string).collect();
    tracing::info!(address = listen.join(","), "started gRPC proxy");
    systemd::notify(systemd::READY);
    tokio::spawn(systemd::watchdog());
    tracing::info!("stopping after {}", wait_for_signal().await?);
    systemd::notify(systemd::STOPPING);
    let _ = stop.send(true);
    // There are no errors to see: a panic has ended the process.
    let _ = (registration.await, clients.await);
    Ok(())
}
