//! The legacy `--proxy` mode: a gRPC proxy that is configured with peer URLs.
//!
//! ```text
//!   --initial-cluster --> member list from a peer port --> client URLs --> grpc/
//! ```
//! HTTP requests other than gRPC are forwarded unchanged, as by etcd's v2 proxy.

use std::sync::Arc;
use std::time::Duration;

use quorate_client::settings::Settings;
use quorate_common::logging;
use quorate_common::net::listener::Http2;
use quorate_common::net::tcp;
use quorate_common::runtime::{runtime, wait_for_signal};
use quorate_common::tls::client::Client;
use quorate_core::types::Ticks;
use quorate_server::internal::{Dialer, ProxyConfig, fetch_members};
use tokio::time::sleep;

use crate::grpc::{self, Config};

/// The pause between attempts to get the member list.
const PAUSE: Duration = Duration::from_secs(1);
/// A proxy has no election timeout, so its requests to peers use the timeouts of the default.
const ELECTION_TIMEOUT: Ticks = Ticks::from_millis(1000);
/// The dial timeout if the flag is 0.
const NO_LIMIT: Duration = Duration::from_secs(24 * 60 * 60);
/// The largest request size that a member can be configured with, plus overhead.
const MAX_MESSAGE_BYTES: usize = 33 << 20;

/// Runs the proxy until SIGTERM or SIGINT.
pub fn run(config: &ProxyConfig) -> Result<(), String> {
    logging::start(&config.log)?;
    logging::outputs::abort_on_panic();
    config.remarks.iter().for_each(|remark| tracing::info!("{}", remark.text));
    let mut peer_tls = config.peer_tls.complete(&config.data_dir, "peer")?;
    peer_tls.anonymous_unless =
        (!config.allows_common_name).then_some("--proxy-allow-cert-common-name");
    let runtime = runtime("search", 1)?;
    let found = runtime.block_on(async {
        tokio::select! {
            found = fetch_client_urls(config) => found.map(Some),
            signal = wait_for_signal() => signal.map(|_| None),
        }
    })?;
    runtime.shutdown_background();
    let Some(endpoints) = found else { return Ok(()) };
    let client_tls = &config.client_tls;
    let tls = client_tls.is_used.then(|| client_tls.complete(&config.data_dir, "client"));
    let dial = if config.dial.is_zero() { NO_LIMIT } else { config.dial };
    let members = Settings {
        endpoints,
        tls: peer_tls,
        is_secure: false,
        dial_timeout: dial,
        command_timeout: dial,
        is_timeout_given: false,
        plaintext_needs: None,
        keepalive_time: grpc::PING_INTERVAL,
        keepalive_timeout: grpc::PING_TIMEOUT,
        login: None,
    };
    let limits = Http2 {
        streams: u32::MAX,
        ping: Some(Duration::from_secs(2 * 60 * 60)),
        patience: grpc::PING_TIMEOUT,
    };
    let listen = config.listen.clone();
    grpc::run(Config {
        retry_delay: config.failure_wait,
        sync_interval: Some(config.refresh.max(PAUSE)),
        is_readonly: config.is_readonly,
        forwards_http: true,
        origins: config.origins.clone(),
        ..Config::plain(listen, tls.transpose()?, members, (limits, MAX_MESSAGE_BYTES))
    })
}

/// Polls the peers until one returns the members' client URLs.
async fn fetch_client_urls(config: &ProxyConfig) -> Result<Vec<String>, String> {
    let is_secure = config.peers.iter().any(quorate_common::url::Url::is_secure);
    let options = config.peer_tls.options.clone();
    let tls = is_secure.then(|| Client::new(options, b"").map(Arc::new)).transpose()?;
    let dialer =
        Dialer { tcp: tcp::Dialer { tls, source: None }, election_timeout: ELECTION_TIMEOUT };
    let mut has_warned = false;
    loop {
        for peer in &config.peers {
            match fetch_members(peer, &dialer).await {
                Ok((cluster, _)) => {
                    let urls = cluster.members.into_iter().flat_map(|member| member.client_ur_ls);
                    let urls: Vec<String> = urls.collect();
                    if !urls.is_empty() {
                        return Ok(urls);
                    }
                }
                Err(error) if !has_warned => {
                    tracing::warn!("cannot get the member list from {peer}: {error}");
                }
                Err(_) => {}
            }
        }
        has_warned = true;
        sleep(PAUSE).await;
    }
}
