//! The gRPC proxy. It serves the etcd API, and sends as few requests to the members as it can.
//!
//! ```text
//!   port.rs   paths --> kv.rs         unary calls
//!                   \-> watch.rs      coalesced watches        --> upstream.rs --> a member
//!                   \-> lease.rs      coalesced keep-alives
//!                   \-> cluster.rs    MemberList, which lists the proxies
//!                   \-> endpoints.rs  health and metrics
//! ```

mod bytes;
mod cluster;
mod endpoints;
mod failures;
mod flags;
mod kv;
mod lease;
mod metrics;
mod pool;
mod port;
mod shared_streams;
mod targets;
mod upstream;
mod waiting_calls;
mod watch;

pub(crate) use self::flags::{Config, GrpcProxyFlags, PING_INTERVAL, PING_TIMEOUT};

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prometheus::Registry;
use quorate_common::grpc::protocol::status;
use quorate_common::grpc::request_body::RequestBudget;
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

use self::cluster::ResolverConfig;
use self::lease::KeepAliveGroups;
use self::metrics::GrpcProxy;
use self::port::{HttpPort, ProxyPort};
use self::upstream::Upstream;
use self::watch::WatchGroups;
use crate::clock::Clock;

/// How long calls may take to finish at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// The limit for concurrent streamed ranges and snapshots. Each unread one uses 2 MiB of the
/// upstream connection's 2 GiB window.
const MAX_DOWNLOADS: usize = 256;

/// The state that all calls share.
pub(crate) struct Proxy {
    upstream: Upstream,
    cache: Mutex<Cache>,
    namespace: Namespace,
    clock: Clock,
    watches: WatchGroups,
    keep_alives: KeepAliveGroups,
    resolver: ResolverConfig,
    registry: Registry,
    metrics: GrpcProxy,
    /// Becomes true at shutdown.
    stopped: signal::Receiver<bool>,
    /// Whether serializable reads must never return an older revision than an earlier response.
    is_ordered: bool,
    /// Whether writes are rejected.
    is_readonly: bool,
    /// The maximum size of a client's message.
    max_message_bytes: usize,
    /// The memory budget for large requests.
    request_budget: RequestBudget,
    /// Permits for streamed ranges and snapshots.
    downloads: Arc<Semaphore>,
}

impl Proxy {
    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for shutdown, and returns the status for the calls that it cancels.
    async fn wait_for_shutdown(&self) -> Status {
        // An error means that the sender was dropped, which also implies shutdown.
        let _ = self.stopped.clone().wait_for(|stopped| *stopped).await;
        status(Unavailable::Stopped)
    }

    /// Runs a call that may block indefinitely, and cancels it at shutdown.
    async fn until_stop<T>(
        &self,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        tokio::select! {
            biased; // An acquired lock must be reported.
            result = call => result,
            status = self.wait_for_shutdown() => Err(status),
        }
    }
}

/// Runs the proxy until SIGTERM or SIGINT.
pub(crate) fn run(config: Config) -> Result<(), String> {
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
        && let Ok(Some(name)) = names::common_name(&identity.cert[0])
    {
        tracing::warn!(
            "the proxy's client certificate has the common name {name}: if that user exists, \
             every client without a token gets its permissions"
        );
    }
    Ok(())
}

async fn serve(config: Config) -> Result<(), String> {
    config.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    check_identity(&config)?;
    let port = Port::bind(&config.listen, "--listen-addr")?;
    let metrics = Port::bind(&config.listen_metrics, "--metrics-addr")?;
    let tls = config.tls.clone().map(Server::new).transpose()?.map(Arc::new);
    let clock = Clock::start();
    let (stop, stopped) = signal::channel(false);
    let registry = Registry::new();
    let proxy = Arc::new(Proxy {
        upstream: Upstream::new(
            config.members.clone(),
            config.messages,
            config.retry_delay,
            clock,
        )?,
        cache: Mutex::default(),
        namespace: Namespace::new(&config.namespace),
        clock,
        watches: WatchGroups::default(),
        keep_alives: KeepAliveGroups::default(),
        resolver: config.registered.clone(),
        metrics: GrpcProxy::new(&registry, &[]),
        registry,
        stopped: stopped.clone(),
        is_ordered: config.is_ordered,
        is_readonly: config.is_readonly,
        max_message_bytes: config.http.max_message_bytes,
        request_budget: RequestBudget::default(),
        downloads: Arc::new(Semaphore::new(MAX_DOWNLOADS)),
    });
    let connections = limits::Connections::of_clients(descriptors::shares().clients);
    let connections = Connections::new("clients", connections);
    let shutdown = (stopped, SHUTDOWN_TIMEOUT);
    let settings = Settings {
        metrics: None,
        tls,
        http2: config.http.limits,
        hosts: Hosts::default(),
        origins: config.origins.clone(),
    };
    let http = HttpPort::new(&proxy, config.profiles, config.forwards_http);
    let metrics_server =
        metrics.serve(http.clone(), Arc::clone(&connections), settings.clone(), shutdown.clone());
    tokio::spawn(metrics_server);
    let clients = ProxyPort::new(Arc::clone(&proxy), http);
    let clients = tokio::spawn(port.serve(clients, connections, settings, shutdown));
    tokio::spawn(cluster::sync_endpoints(Arc::clone(&proxy), config.sync_interval));
    let checking = Arc::clone(&proxy);
    tokio::spawn(async move { checking.upstream.check_after_abandoned_calls().await });
    let probing = Arc::clone(&proxy);
    tokio::spawn(async move { probing.upstream.waiting.monitor(&probing.upstream).await });
    let registration = tokio::spawn(cluster::register(Arc::clone(&proxy)));
    let listen: Vec<String> = config.listen.iter().map(ToString::to_string).collect();
    tracing::info!(address = listen.join(","), "started gRPC proxy");
    systemd::notify(systemd::READY);
    tokio::spawn(systemd::watchdog());
    tracing::info!("stopping after {}", wait_for_signal().await?);
    systemd::notify(systemd::STOPPING);
    let _ = stop.send(true);
    // Joining cannot fail, because a panic terminates the process.
    let _ = (registration.await, clients.await);
    Ok(())
}
