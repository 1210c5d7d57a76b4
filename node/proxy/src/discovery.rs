//! Discovers the members' client URLs from DNS SRV records (`--discovery-srv`).
//!
//! Without `--insecure-discovery`, only TLS endpoints are used. A member with an untrusted
//! certificate is dropped, but an unreachable one is kept, since it may recover.
//!
//! Difference from etcd: if no endpoint remains, etcd falls back to `--endpoints`, which defaults
//! to localhost. Quorate fails.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use quorate_client::dns::{Domain, Record, SrvService, server_of};
use quorate_common::go::parse_bool;
use quorate_common::runtime::runtime;
use quorate_common::stream::Stream;
use quorate_common::tls::Options;
use quorate_common::tls::client::Client;
use quorate_core::proxy::Endpoint;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Where endpoints are looked up instead.
#[derive(Args, Debug)]
pub(crate) struct DiscoveryFlags {
    /// Domain whose DNS SRV records list the endpoints
    #[arg(long, value_name = "DOMAIN", default_value = "", hide_default_value = true)]
    pub discovery_srv: String,
    /// Suffix of the SRV service name for --discovery-srv
    #[arg(long, value_name = "SUFFIX", default_value = "", hide_default_value = true)]
    pub discovery_srv_name: String,
    /// DNS server for --discovery-srv, instead of the system resolver
    #[arg(long, value_name = "ADDRESS", default_value = "", hide_default_value = true)]
    pub discovery_dns: String,
    /// Accept discovered endpoints without TLS or certificate verification
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    pub insecure_discovery: bool,
}

/// The timeout for connecting to a member, and for its TLS handshake.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Discovers the endpoints if `--discovery-srv` is set. `trusted` is the CA file for their
/// certificates.
pub(crate) fn discover(
    flags: &DiscoveryFlags,
    trusted: Option<PathBuf>,
) -> Result<Option<Vec<Endpoint>>, String> {
    let DiscoveryFlags { discovery_srv, discovery_srv_name, discovery_dns, .. } = flags;
    if discovery_srv.is_empty() {
        return Ok(None);
    }
    let server = Some(discovery_dns).filter(|server| !server.is_empty());
    let server = server.map(|server| server_of(server)).transpose()?;
    let domain = Domain::new(discovery_srv, discovery_srv_name, server)?;
    let runtime = runtime("discovery", 1)?;
    let found = runtime.block_on(search(&domain, flags, trusted));
    runtime.shutdown_background();
    found.map(Some).map_err(|reason| format!("--discovery-srv: {reason}"))
}

async fn search(
    domain: &Domain,
    flags: &DiscoveryFlags,
    trusted: Option<PathBuf>,
) -> Result<Vec<Endpoint>, String> {
    let records = domain.records(SrvService::Clients).await?;
    let mut found = Vec::with_capacity(records.len());
    let options = Options { trusted, ..Options::default() };
    let client = Client::new(options, b"h2")?;
    for record in records {
        let rejection = match (flags.insecure_discovery, record.is_secure) {
            (true, _) => None,
            (false, false) => {
                Some("it does not use TLS, and --insecure-discovery is not set".to_owned())
            }
            (false, true) => verification_error(&client, &record, &flags.discovery_srv).await,
        };
        match rejection {
            Some(reason) => tracing::warn!("ignoring endpoint {}: {reason}", record.url()),
            None => found.push(Endpoint {
                address: Arc::from(record.url()),
                priority: record.priority,
                weight: record.weight,
            }),
        }
    }
    if found.is_empty() {
        let services = domain.services(SrvService::Clients);
        return Err(format!(
            "no endpoint in {services} passed TLS verification; set --insecure-discovery to skip \
             it"
        ));
    }
    tracing::info!("discovered {} endpoints in DNS", found.len());
    Ok(found)
}

/// Returns the TLS error if a reachable member fails verification. Its certificate may name either
/// its host or the discovery domain.
async fn verification_error(client: &Client, record: &Record, domain: &str) -> Option<String> {
    let mut rejection = None;
    for name in [&*record.host, domain] {
        let connected = TcpStream::connect((record.host.as_str(), record.port));
        let Ok(Ok(stream)) = timeout(PROBE_TIMEOUT, connected).await else { return None };
        match timeout(PROBE_TIMEOUT, client.connect(Stream::Tcp(stream), name)).await {
            Ok(Ok(_)) | Err(_) => return None,
            Ok(Err(error)) => rejection = Some(error.to_string()),
        }
    }
    rejection
}
