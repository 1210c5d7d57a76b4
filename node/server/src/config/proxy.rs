//! The settings for `--proxy`, which runs a proxy instead of a member.
//!
//! ```text
//!   --proxy on --listen-client-urls http://127.0.0.1:2379 --initial-cluster a=http://10.0.0.1:2380,..
//! ```
//! etcd had this mode up to 3.5, for the v2 API. Here it runs the gRPC proxy.

use std::time::Duration;

use clap::ArgMatches;
use quorate_common::logging::LogConfig;
use quorate_common::net::origins::Origins;
use quorate_common::url::Url;

use super::check::parse_initial_cluster;
use super::flags::UsageError;
use super::{ConfigNotice, Flags, PortTls, parse_bool};

/// The validated configuration of a proxy.
#[derive(Debug)]
pub struct ProxyConfig {
    /// Whether to reject writes.
    pub is_readonly: bool,
    /// The URLs to listen on for clients.
    pub listen: Vec<Url>,
    /// The peer URLs from `--initial-cluster`.
    pub peers: Vec<Url>,
    /// The web pages that may send requests.
    pub origins: Origins,
    /// TLS for connections from clients.
    pub client_tls: PortTls,
    /// TLS for connections to members.
    pub peer_tls: PortTls,
    /// Whether the certificate presented to members may have a common name.
    pub allows_common_name: bool,
    /// Where generated certificates are stored.
    pub data_dir: std::path::PathBuf,
    /// How long to avoid a member after a failure.
    pub failure_wait: Duration,
    /// The interval between refreshes of the member list.
    pub refresh: Duration,
    /// The timeout for connecting to a member.
    pub dial: Duration,
    /// The log output settings.
    pub log: LogConfig,
    /// Messages about the flags, to log at startup.
    pub remarks: Vec<ConfigNotice>,
}

/// Whether `--proxy` is `on` or `readonly`.
pub(crate) fn is_enabled(matches: &ArgMatches) -> bool {
    mode(matches).is_some()
}

/// Returns whether the proxy is read-only, or `None` if it is off.
fn mode(matches: &ArgMatches) -> Option<bool> {
    match matches.get_one::<String>("proxy").map(String::as_str) {
        Some("on") => Some(false),
        Some("readonly") => Some(true),
        Some(_) | None => None,
    }
}

/// Validates the flags of a proxy. Member-only flags are ignored.
pub(crate) fn check(
    flags: Flags,
    matches: &ArgMatches,
    notices: Vec<ConfigNotice>,
) -> Result<ProxyConfig, UsageError> {
    let time = |name: &str, default: u64| -> Result<Duration, UsageError> {
        let Some(text) = matches.get_one::<String>(name) else {
            return Ok(Duration::from_millis(default));
        };
        let millis = text.parse().map_err(|_| {
            format!("--{name}={text}: expected a number of milliseconds, such as {default}")
        })?;
        Ok(Duration::from_millis(millis))
    };
    let Some(cluster) = &flags.initial_cluster else {
        return Err(UsageError::new("--proxy needs --initial-cluster to locate the members"));
    };
    let peers: Vec<Url> = parse_initial_cluster(cluster)?.into_values().flatten().collect();
    let origins = flags.origins();
    let mut listen = flags.listen_client_urls;
    listen.extend(flags.listen_client_http_urls);
    let (client_tls, peer_tls) = flags.tls.check(&listen, &[], &[])?;
    let allows_common_name = (matches.get_one::<String>("proxy-allow-cert-common-name"))
        .map_or(Ok(false), |value| parse_bool(value))
        .map_err(|reason| format!("--proxy-allow-cert-common-name: {reason}"))?;
    let name = flags.name;
    Ok(ProxyConfig {
        is_readonly: mode(matches).unwrap_or_default(),
        listen,
        peers,
        origins,
        client_tls,
        peer_tls,
        allows_common_name,
        data_dir: flags.data_dir.unwrap_or_else(|| format!("{name}.etcd").into()),
        failure_wait: time("proxy-failure-wait", 5000)?,
        refresh: time("proxy-refresh-interval", 30_000)?,
        dial: time("proxy-dial-timeout", 1000)?,
        log: flags.log.check()?,
        remarks: notices,
    })
}
