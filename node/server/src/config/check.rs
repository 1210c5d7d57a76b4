//! Validates the flags and builds the configuration.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZero;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use quorate_common::command_line::check_path_or_name;
use quorate_common::net::hosts::Hosts;
use quorate_common::net::listener::Http2;
use quorate_common::platform::cgroup;
use quorate_common::url::Url;
use quorate_core::request::{LARGEST_REQUEST_BYTES, RequestLimits};
use quorate_core::types::Ticks;

use super::features::Features;
use super::flags::UsageError;
use super::{Config, ConfigNotice, DEFAULT_CLIENT_URL, Flags};

/// A larger `--max-request-bytes` causes a warning, as in etcd.
const RECOMMENDED_REQUEST_BYTES: usize = 10 << 20;

/// Five times the minimum heartbeat interval. A shorter timeout would cause endless elections.
const MIN_ELECTION_TIMEOUT: Ticks = Ticks(5);

/// Validates `flags`, and appends any warnings to the given notices.
pub(crate) fn check(flags: Flags, mut notices: Vec<ConfigNotice>) -> Result<Config, UsageError> {
    let (heartbeat, election) = (flags.heartbeat_interval, flags.election_timeout);
    check_times(heartbeat, election)?;
    notices.extend(check_request_bytes(flags.max_request_bytes));
    let origins = flags.origins();
    let advertise_peer = flags.initial_advertise_peer_urls;
    let has_initial_cluster = flags.initial_cluster.is_some();
    let initial_members = match &flags.initial_cluster {
        Some(text) => parse_initial_cluster(text)?,
        None => BTreeMap::from([(flags.name.clone(), advertise_peer.clone())]),
    };
    let mut listen_client = flags.listen_client_urls;
    listen_client.extend(flags.listen_client_http_urls);
    let listen_client = deduplicate(listen_client);
    check_distinct("--listen-metrics-urls", &flags.listen_metrics_urls, &listen_client)?;
    let all = [&listen_client[..], &flags.listen_metrics_urls].concat();
    check_distinct("--listen-peer-urls", &flags.listen_peer_urls, &all)?;
    if flags.listen_metrics_urls.iter().any(Url::is_secure) && !flags.tls.has_server_certificate() {
        return Err(UsageError::new(
            "--listen-metrics-urls: client TLS key/cert (--cert-file, --key-file) must be \
                    provided for metrics secure url",
        ));
    }
    let client_cert_auth = flags.tls.client_cert_auth;
    let (client_tls, peer_tls) =
        flags.tls.check(&listen_client, &flags.listen_metrics_urls, &flags.listen_peer_urls)?;
    let discovery = flags.discovery.check(has_initial_cluster, &mut notices)?;
    let features = Features::read(&flags.feature_gates, &mut notices)?;
    let peer_source =
        features.sets_local_address.then(|| local_address(&advertise_peer, &mut notices)).flatten();
    let data_dir = flags.data_dir.unwrap_or_else(|| PathBuf::from(format!("{}.etcd", flags.name)));
    Ok(Config {
        backup: flags.backup.check(&data_dir, flags.wal_dir.as_deref())?,
        data_dir,
        wal_dir: flags.wal_dir,
        listen_client,
        listen_metrics: flags.listen_metrics_urls,
        extensive_metrics: flags.metrics == "extensive",
        profiles: flags.enable_pprof,
        gateway: flags.enable_grpc_gateway,
        v2: flags.enable_v2,
        client_tls,
        peer_tls,
        auth: flags.auth.check(client_cert_auth, &mut notices)?,
        member_changes: flags.membership.check()?,
        force_new_cluster: flags.membership.force_new_cluster,
        bootstrap_with_quorum: flags.membership.bootstrap_with_quorum,
        force_without_peer_check: flags.membership.force_without_peer_check,
        migrate_from_etcd: flags.membership.migrate_from_etcd,
        migrate_drop_v2_keys: flags.membership.migrate_drop_v2_keys,
        space: flags.space.check(features, cgroup::memory_limit(), &mut notices)?,
        compared: flags.comparisons.check(features)?,
        remarks: notices,
        advertise_client: flags.advertise_client_urls,
        listen_peer: deduplicate(flags.listen_peer_urls),
        advertise_peer,
        peer_source,
        founders: initial_members,
        listed_as: flags.name.clone(),
        founders_given: has_initial_cluster,
        discovery,
        may_found: flags.initial_cluster_state == "new",
        token: flags.initial_cluster_token,
        heartbeat: Ticks::from_millis(heartbeat),
        election: Ticks::from_millis(election).max(MIN_ELECTION_TIMEOUT),
        snapshot_count: flags.snapshot_count,
        watch_progress: progress_interval(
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
        workers: flags.workers.map_or_else(default_workers, usize::from),
        hosts: Hosts::new(flags.host_whitelist),
        origins,
        slow: flags.log.thresholds(),
        log_requests: flags.log.log_requests,
        log: flags.log.check()?,
        name: flags.name,
    })
}

/// Returns the first IP address advertised to peers, preferring one that is not loopback.
fn local_address(advertised: &[Url], notices: &mut Vec<ConfigNotice>) -> Option<IpAddr> {
    let hosts = advertised.iter().filter(|url| !url.is_file()).map(|url| url.address().0);
    let addresses = hosts.filter_map(|host| host.parse::<IpAddr>().ok());
    let address = addresses.filter(|it| !it.is_unspecified()).min_by_key(IpAddr::is_loopback);
    let text = match address {
        Some(address) => format!("setting member local address {address}"),
        None => "SetMemberLocalAddr has no effect: --initial-advertise-peer-urls has no IP address"
            .to_owned(),
    };
    notices.push(ConfigNotice { is_warning: address.is_none(), text });
    address
}

/// Returns the number of available CPUs, but at least 2, so that one busy connection cannot block
/// the others.
fn default_workers() -> usize {
    thread::available_parallelism().map_or(2, usize::from).max(2)
}

/// Checks that a member with its own client URLs advertises them. As in etcd, a file need not.
pub(crate) fn check_advertised_urls(
    is_given: impl Fn(&str) -> bool,
    is_from_file: bool,
) -> Result<Option<ConfigNotice>, UsageError> {
    if !is_given("listen_client_urls") || is_given("advertise_client_urls") {
        return Ok(None);
    }
    if !is_from_file {
        return Err(UsageError::new(
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        ));
    }
    let text = format!(
        "the configuration file sets listen-client-urls but not advertise-client-urls, so this \
         member advertises {DEFAULT_CLIENT_URL}"
    );
    Ok(Some(ConfigNotice { is_warning: true, text }))
}

/// Rejects invalid combinations of explicitly set flags.
pub(crate) fn check_explicit_flags(is_given: impl Fn(&str) -> bool) -> Result<(), UsageError> {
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
            return Err(UsageError::new(format!(
                "cannot set --experimental-{name} and --{name} at the same time, please use \
                 --{name} only"
            )));
        }
    }
    Ok(())
}

fn check_times(heartbeat: u64, election: u64) -> Result<(), UsageError> {
    if heartbeat == 0 {
        return Err(UsageError::new("--heartbeat-interval must be >0 (set to 0ms)"));
    }
    if election < heartbeat.saturating_mul(5) {
        return Err(UsageError::new(format!(
            "--election-timeout[{election}ms] should be at least as 5 times as \
             --heartbeat-interval[{heartbeat}ms]"
        )));
    }
    if election > 50_000 {
        return Err(UsageError::new(format!(
            "--election-timeout[{election}ms] is too long, and should be set less than 50000ms"
        )));
    }
    Ok(())
}

/// Warns about a large limit, as etcd does, and about one that exceeds a peer message.
fn check_request_bytes(bytes: usize) -> Option<ConfigNotice> {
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
    (bytes > RECOMMENDED_REQUEST_BYTES).then_some(ConfigNotice { is_warning: true, text })
}

/// Rejects a URL that is already in `taken`. Binding it would misleadingly blame another process.
fn check_distinct(flag: &str, urls: &[Url], taken: &[Url]) -> Result<(), UsageError> {
    match urls.iter().find(|url| taken.contains(url) && !url.wants_free_port()) {
        Some(url) => Err(UsageError::new(format!(
            "{flag}: {url} is already another listen URL of this member: use another port"
        ))),
        None => Ok(()),
    }
}

/// Returns the progress interval, which is at least 100 ms. Zero selects the default.
fn progress_interval(interval: Duration) -> Ticks {
    let interval = if interval.is_zero() { Duration::from_mins(10) } else { interval };
    let interval = interval.max(Duration::from_millis(100));
    Ticks::from_millis(u64::try_from(interval.as_millis()).unwrap_or(u64::MAX / 2))
}

/// Parses `--initial-cluster` into peer URLs by member name.
pub fn parse_initial_cluster(text: &str) -> Result<BTreeMap<String, Vec<Url>>, String> {
    parse_member_list(text, "--initial-cluster")
}

/// Parses a `name=url,..` list. Errors are prefixed with `source`.
pub(crate) fn parse_member_list(
    text: &str,
    source: &str,
) -> Result<BTreeMap<String, Vec<Url>>, String> {
    let mut initial_members: BTreeMap<String, Vec<Url>> = BTreeMap::new();
    for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        let Some((name, url)) = pair.split_once('=') else {
            return Err(format!("{source}: \"{pair}\" is not of the form name=url"));
        };
        check_path_or_name(source, name)?;
        let url: Url = url.parse().map_err(|error| format!("{source}: {error}"))?;
        if let Some(taken) = owner(&initial_members, &url) {
            return Err(format!("{source}: {url} is listed for {taken} and for {name}"));
        }
        initial_members.entry(name.to_owned()).or_default().push(url);
    }
    Ok(initial_members)
}

fn owner<'a>(initial_members: &'a BTreeMap<String, Vec<Url>>, url: &Url) -> Option<&'a str> {
    let mut owners = initial_members.iter().filter(|(_, urls)| urls.contains(url));
    owners.next().map(|(name, _)| name.as_str())
}

fn deduplicate(urls: Vec<Url>) -> Vec<Url> {
    let mut unique: Vec<Url> = Vec::with_capacity(urls.len());
    for url in urls {
        if !unique.contains(&url) {
            unique.push(url);
        }
    }
    unique
}
