//! `--proxy` and its settings: instead of a member, this process is to be a proxy of the cluster.
//!
//! ```text
//!   --proxy on --listen-client-urls http://127.0.0.1:2379 --initial-cluster a=http://10.0.0.1:2380,..
//! ```
//! So it was with etcd up to 3.5, whose proxy was one of the v2 API. This one is the gRPC proxy.
//!
//! Not here: who the members are (`node/proxy/src/legacy.rs`).

use std::time::Duration;

use clap::ArgMatches;
use quorate_common::logging::LogConfig;
use quorate_common::url::Url;

use super::check::founders_of;
use super::flags::Misuse;
use super::{Flags, PortTls, Remark, bool_of};

/// What the proxy is told.
#[derive(Debug)]
pub struct ProxyConfig {
    /// Whether nothing may be changed through it.
    pub is_readonly: bool,
    /// Where clients reach it.
    pub listen: Vec<Url>,
    /// Where members reach each other.
    pub peers: Vec<Url>,
    /// How clients are served over TLS.
    pub client_tls: PortTls,
    /// How members are reached over TLS.
    pub peer_tls: PortTls,
    /// Whether the certificate for members may have a common name.
    pub allows_common_name: bool,
    /// Where a certificate is kept that it makes itself.
    pub data_dir: std::path::PathBuf,
    /// How long a failed member is left alone.
    pub failure_wait: Duration,
    /// How often the members are asked who they are.
    pub refresh: Duration,
    /// How long a member may take to accept a connection.
    pub dial: Duration,
    /// What is logged.
    pub log: LogConfig,
    /// What the log should say about the flags.
    pub remarks: Vec<Remark>,
}

/// Whether the flags ask for a proxy.
pub fn is_asked_for(matches: &ArgMatches) -> bool {
    mode(matches).is_some()
}

/// Some(true): for reading only.
fn mode(matches: &ArgMatches) -> Option<bool> {
    match matches.get_one::<String>("proxy").map(String::as_str) {
        Some("on") => Some(false),
        Some("readonly") => Some(true),
        Some(_) | None => None,
    }
}

/// Checks the flags of a proxy. Those about members have no effect.
pub fn check(
    flags: Flags,
    matches: &ArgMatches,
    remarks: Vec<Remark>,
) -> Result<ProxyConfig, Misuse> {
    let time = |name: &str, usual: u64| -> Result<Duration, Misuse> {
        let Some(text) = matches.get_one::<String>(name) else {
            return Ok(Duration::from_millis(usual));
        };
        let millis = text.parse().map_err(|_| {
            format!("--{name}={text}: expected a number of milliseconds, such as {usual}")
        })?;
        Ok(Duration::from_millis(millis))
    };
    let Some(cluster) = &flags.initial_cluster else {
        return Err(Misuse::new("--proxy needs --initial-cluster to locate the members"));
    };
    let peers: Vec<Url> = founders_of(cluster)?.into_values().flatten().collect();
    let mut listen = flags.listen_client_urls;
    listen.extend(flags.listen_client_http_urls);
    let (client_tls, peer_tls) = flags.tls.check(&listen, &[])?;
    let allows_common_name = (matches.get_one::<String>("proxy-allow-cert-common-name"))
        .map_or(Ok(false), |value| bool_of(value))
        .map_err(|reason| format!("--proxy-allow-cert-common-name: {reason}"))?;
    let name = flags.name;
    Ok(ProxyConfig {
        is_readonly: mode(matches).unwrap_or_default(),
        listen,
        peers,
        client_tls,
        peer_tls,
        allows_common_name,
        data_dir: flags.data_dir.unwrap_or_else(|| format!("{name}.etcd").into()),
        failure_wait: time("proxy-failure-wait", 5000)?,
        refresh: time("proxy-refresh-interval", 30_000)?,
        dial: time("proxy-dial-timeout", 1000)?,
        log: flags.log.check()?,
        remarks,
    })
}
