//! Validates the flags and builds the configuration.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZero;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use quorate_common::net::hosts::Hosts;
use quorate_common::net::listener::Http2;
use quorate_common::url::Url;
use quorate_core::request::{LARGEST_REQUEST_BYTES, RequestLimits};
use quorate_core::types::Ticks;

use super::features::Features;
use super::flags::Misuse;
use super::{Config, Flags, Remark};

/// A larger `--max-request-bytes` causes a warning, as in etcd.
const RECOMMENDED_REQUEST_BYTES: usize = 10 << 20;

/// Five times the minimum heartbeat interval. A shorter timeout would cause endless elections.
const SHORTEST_ELECTION: Ticks = Ticks(5);

/// Validates `flags`, and appends any warnings to the given notices.
pub fn check(flags: Flags, mut remarks: Vec<Remark>) -> Result<Config, Misuse> {
    let (heartbeat, election) = (flags.heartbeat_interval, flags.election_timeout);
    check_times(heartbeat, election)?;
    remarks.extend(check_request_bytes(flags.max_request_bytes));
    let advertise_peer = flags.initial_advertise_peer_urls;
    let founders_given = flags.initial_cluster.is_some();
    let founders = match &flags.initial_cluster {
        Some(text) => founders_of(text)?,
        None => BTreeMap::from([(flags.name.clone(), advertise_peer.clone())]),
    };
    let mut listen_client = flags.listen_client_urls;
    listen_client.extend(flags.listen_client_http_urls);
    let listen_client = without_repetition(listen_client);
    check_apart("--listen-metrics-urls", &flags.listen_metrics_urls, &listen_client)?;
    let all = [&listen_client[..], &flags.listen_metrics_urls].concat();
    check_apart("--listen-peer-urls", &flags.listen_peer_urls, &all)?;
    if flags.listen_metrics_urls.iter().any(Url::is_secure) && !flags.tls.has_server_certificate() {
        return Err(Misuse::new(
            "--listen-metrics-urls: client TLS key/cert (--cert-file, --key-file) must be \
                    provided for metrics secure url",
        ));
    }
    let takes_certificates = flags.tls.client_cert_auth;
    let (client_tls, peer_tls) = flags.tls.check(&all, &flags.listen_peer_urls)?;
    let discovery = flags.discovery.check(founders_given, &mut remarks)?;
    let features = Features::read(&flags.feature_gates, &mut remarks)?;
    let peer_source =
        features.sets_local_address.then(|| local_address(&advertise_peer, &mut remarks)).flatten();
    Ok(Config {
        data_dir: flags.data_dir.unwrap_or_else(|| PathBuf::from(format!("{}.etcd", flags.name))),
        wal_dir: flags.wal_dir,
        listen_client,
        listen_metrics: flags.listen_metrics_urls,
        extensive_metrics: flags.metrics == "extensive",
        profiles: flags.enable_pprof,
        gateway: flags.enable_grpc_gateway,
        v2: flags.enable_v2,
        client_tls,
        peer_tls,
        auth: flags.auth.check(takes_certificates, &mut remarks)?,
        member_changes: flags.membership.check()?,
        force_new_cluster: flags.membership.force_new_cluster,
        migrate_from_etcd: flags.membership.migrate_from_etcd,
        space: flags.space.check(features, &mut remarks)?,
        compared: flags.comparisons.check(features)?,
        remarks,
        advertise_client: flags.advertise_client_urls,
        listen_peer: without_repetition(flags.listen_peer_urls),
        advertise_peer,
        peer_source,
        founders,
        listed_as: flags.name.clone(),
        founders_given,
        discovery,
        may_found: flags.initial_cluster_state == "new",
        token: flags.initial_cluster_token,
        heartbeat: Ticks::from_millis(heartbeat),
        election: Ticks::from_millis(election).max(SHORTEST_ELECTION),
        snapshot_count: flags.snapshot_count,
        watch_progress: progress(
            flags
                .experimental_watch_progress_notify_interval
                .unwrap_or(flags.watch_progress_notify_interval),
        ),
        catchup_entries: flags
            .experimental_snapshot_catchup_entries
            .unwrap_or(flags.snapshot_catchup_entries),
        requests: RequestLimits {
            bytes: flags.max_request_bytes.min(LARGEST_REQUEST_BYTES),
            txn_ops: flags.max_txn_ops,
        },
        http2: Http2 {
            streams: NonZero::new(flags.max_concurrent_streams).map_or(u32::MAX, NonZero::get),
            ping: Some(flags.grpc_keepalive_interval).filter(|ping| !ping.is_zero()),
            patience: flags.grpc_keepalive_timeout.max(Duration::from_secs(1)),
        },
        workers: flags.workers.map_or_else(processors, usize::from),
        hosts: Hosts::new(flags.host_whitelist),
        origins: flags.cors.into_iter().filter(|origin| origin != "*").collect(),
        slow: flags.log.thresholds(),
        log_requests: flags.log.log_requests,
        log: flags.log.check()?,
        name: flags.name,
    })
}

/// Returns the first IP address advertised to peers, preferring one that is not loopback.
fn local_address(advertised: &[Url], remarks: &mut Vec<Remark>) -> Option<IpAddr> {
    let hosts = advertised.iter().filter(|url| !url.is_file()).map(|url| url.address().0);
    let addresses = hosts.filter_map(|host| host.parse::<IpAddr>().ok());
    let address = addresses.filter(|it| !it.is_unspecified()).min_by_key(IpAddr::is_loopback);
    let text = match address {
        Some(address) => format!("setting member local address {address}"),
        None => "SetMemberLocalAddr has no effect: --initial-advertise-peer-urls has no IP address"
            .to_owned(),
    };
    remarks.push(Remark { is_warning: address.is_none(), text });
    address
}

/// Returns the number of available CPUs, but at least 2, so that one busy connection cannot block
/// the others.
fn processors() -> usize {
    thread::available_parallelism().map_or(2, usize::from).max(2)
}

/// Rejects invalid combinations of explicitly set flags.
pub fn check_given(is_given: impl Fn(&str) -> bool) -> Result<(), Misuse> {
    if is_given("listen_client_urls") && !is_given("advertise_client_urls") {
        return Err(Misuse::new(
            "--advertise-client-urls is required when --listen-client-urls is set \
                    explicitly",
        ));
    }
    for name in [
        "snapshot-catchup-entries",
        "watch-progress-notify-interval",
        "warning-apply-duration",
        "warning-unary-request-duration",
        "corrupt-check-time",
        "compact-hash-check-time",
        "peer-skip-client-san-verification",
    ] {
        let id = name.replace('-', "_");
        if is_given(&id) && is_given(&format!("experimental_{id}")) {
            return Err(Misuse::new(format!(
                "cannot set --experimental-{name} and --{name} at the same time, please use \
                 --{name} only"
            )));
        }
    }
    Ok(())
}

fn check_times(heartbeat: u64, election: u64) -> Result<(), Misuse> {
    if heartbeat == 0 {
        return Err(Misuse::new("--heartbeat-interval must be >0 (set to 0ms)"));
    }
    if election < heartbeat.saturating_mul(5) {
        return Err(Misuse::new(format!(
            "--election-timeout[{election}ms] should be at least as 5 times as \
             --heartbeat-interval[{heartbeat}ms]"
        )));
    }
    if election > 50_000 {
        return Err(Misuse::new(format!(
            "--election-timeout[{election}ms] is too long, and should be set less than 50000ms"
        )));
    }
    Ok(())
}

/// Warns about a large limit, as etcd does, and about one that exceeds a peer message.
fn check_request_bytes(bytes: usize) -> Option<Remark> {
    let text = if bytes > LARGEST_REQUEST_BYTES {
        format!(
            "--max-request-bytes={bytes} exceeds the maximum of {LARGEST_REQUEST_BYTES} (32 MiB), \
             which applies instead: larger requests are rejected"
        )
    } else {
        format!(
            "--max-request-bytes={bytes} is more than the recommended {RECOMMENDED_REQUEST_BYTES}: \
             a large request delays all others and uses several times its size in memory"
        )
    };
    (bytes > RECOMMENDED_REQUEST_BYTES).then_some(Remark { is_warning: true, text })
}

/// Rejects a URL that is already in `taken`. Binding it would misleadingly blame another process.
fn check_apart(flag: &str, urls: &[Url], taken: &[Url]) -> Result<(), Misuse> {
    match urls.iter().find(|url| taken.contains(url) && !url.wants_free_port()) {
        Some(url) => Err(Misuse::new(format!(
            "{flag}: {url} is already a client listen URL: use another port"
        ))),
        None => Ok(()),
    }
}

/// Returns the progress interval, which is at least 100 ms. Zero selects the default.
fn progress(interval: Duration) -> Ticks {
    let interval = if interval.is_zero() { Duration::from_mins(10) } else { interval };
    let interval = interval.max(Duration::from_millis(100));
    Ticks::from_millis(u64::try_from(interval.as_millis()).unwrap_or(u64::MAX / 2))
}

/// Parses `--initial-cluster` into peer URLs by member name.
pub fn founders_of(text: &str) -> Result<BTreeMap<String, Vec<Url>>, String> {
    named_founders(text, "--initial-cluster")
}

/// Parses a `name=url,..` list. Errors are prefixed with `source`.
pub fn named_founders(text: &str, source: &str) -> Result<BTreeMap<String, Vec<Url>>, String> {
    let mut founders: BTreeMap<String, Vec<Url>> = BTreeMap::new();
    for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        let Some((name, url)) = pair.split_once('=') else {
            return Err(format!("{source}: \"{pair}\" is not of the form name=url"));
        };
        let url: Url = url.parse().map_err(|error| format!("{source}: {error}"))?;
        if let Some(taken) = owner(&founders, &url) {
            return Err(format!("{source}: {url} is listed for {taken} and for {name}"));
        }
        founders.entry(name.to_owned()).or_default().push(url);
    }
    Ok(founders)
}

fn owner<'a>(founders: &'a BTreeMap<String, Vec<Url>>, url: &Url) -> Option<&'a str> {
    let mut with = founders.iter().filter(|(_, urls)| urls.contains(url));
    with.next().map(|(name, _)| name.as_str())
}

fn without_repetition(urls: Vec<Url>) -> Vec<Url> {
    let mut once: Vec<Url> = Vec::with_capacity(urls.len());
    for url in urls {
        if !once.contains(&url) {
            once.push(url);
        }
    }
    once
}
