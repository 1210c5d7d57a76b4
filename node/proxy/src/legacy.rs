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
use quorate_common::net::tcp::Dialer;
use quorate_common::runtime::{runtime, wait_for_signal};
use quorate_common::tls::client::Client;
use quorate_server::internal::{ProxyConfig, fetch_members};
use tokio::time::sleep;

use crate::grpc::{self, Config};

/// The pause between attempts to get the member list.
const PAUSE: Duration = Duration::from_secs(1);
/// The dial timeout if the flag is 0.
const NO_LIMIT: Duration = Duration::from_secs(24 * 60 * 60);
/// The largest request size that a member can be configured with, plus overhead.
const MESSAGE: usize = 33 << 20;

/// Runs the proxy until SIGTERM or SIGINT.
pub fn run(config: &ProxyConfig) -> Result<(), String> {
    logging::start(&config.log)?;
    config.remarks.iter().for_each(|remark| tracing::info!("{}", remark.text));
    let mut peer_tls = config.peer_tls.complete(&config.data_dir, "peer")?;
    peer_tls.anonymous_unless =
        (!config.allows_common_name).then_some("--proxy-allow-cert-common-name");
    let runtime = runtime("search", 1)?;
    let found = runtime.block_on(async {
        tokio::select! {
            found = members(config) => found.map(Some),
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
        keepalive_time: grpc::PING,
        keepalive_timeout: grpc::PATIENCE_OF_PING,
        login: None,
    };
    let limits = Http2 {
        streams: u32::MAX,
        ping: Some(Duration::from_secs(2 * 60 * 60)),
        patience: grpc::PATIENCE_OF_PING,
    };
    let listen = config.listen.clone();
    grpc::run(Config {
        pause: config.failure_wait,
        follow: Some(config.refresh.max(PAUSE)),
        is_readonly: config.is_readonly,
        forwards_pages: true,
        ..Config::plain(listen, tls.transpose()?, members, (limits, MESSAGE))
    })
}

/// Polls the peers until one returns the members' client URLs.
async fn members(config: &ProxyConfig) -> Result<Vec<String>, String> {
    let is_secure = config.peers.iter().any(quorate_common::url::Url::is_secure);
    let options = config.peer_tls.options.clone();
    let tls = is_secure.then(|| Client::new(options, b"").map(Arc::new)).transpose()?;
    let dialer = Dialer { tls, source: None };
    let mut is_told = false;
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
                Err(why) if !is_told => {
                    tracing::warn!("cannot get the member list from {peer}: {why}");
                }
                Err(_) => {}
            }
        }
        is_told = true;
        sleep(PAUSE).await;
    }
}
