//! Logs a member's configuration and identity at startup.
//!
//! Field names match etcd's flags or log fields.

use std::time::Duration;

use quorate_common::clock::TICK;
use quorate_common::url::Url;
use quorate_common::version;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::types::Ticks;
use quorate_core::version::ClusterVersion;
use quorate_core::wal::Identity;
use tracing::field::display;

use crate::config::{Config, url_strings};

/// Logs the effective configuration.
pub(crate) fn configuration(config: &Config) {
    let wal_dir = config.wal_dir.as_deref().map(|path| display(path.display()));
    tracing::info!(
        version = version::OWN,
        "etcd-version" = version::ETCD,
        name = config.name,
        "data-dir" = %config.data_dir.display(),
        "wal-dir" = wal_dir,
        "heartbeat-interval" = ?to_duration(config.heartbeat),
        "election-timeout" = ?to_duration(config.election),
        "snapshot-count" = config.snapshot_count,
        "snapshot-catchup-entries" = config.catchup_entries,
        "max-request-bytes" = config.requests.bytes,
        "v2-deprecation" = if config.v2 { "not-yet" } else { "write-only" },
        "starting a member"
    );
    let urls = |urls: &[Url]| (!urls.is_empty()).then(|| url_strings(urls).join(","));
    tracing::info!(
        "listen-client-urls" = urls(&config.listen_client),
        "advertise-client-urls" = urls(&config.advertise_client),
        "listen-peer-urls" = urls(&config.listen_peer),
        "listen-metrics-urls" = urls(&config.listen_metrics),
        "configured URLs"
    );
    for notice in &config.remarks {
        match notice.is_warning {
            true => tracing::warn!("{}", notice.text),
            false => tracing::info!("{}", notice.text),
        }
    }
}

/// Logs the member's identity, once its data is loaded.
pub(crate) fn identity(identity: Identity, members: &[Member], version: ClusterVersion) {
    let own = members.iter().find(|member| member.id == identity.member.0);
    tracing::info!(
        "local-member-id" = %identity.member,
        "cluster-id" = %identity.cluster,
        "cluster-version" = version.release.to_semver(),
        members = members.len(),
        // Use the stored URLs, because the flag takes effect only at bootstrap.
        "advertise-peer-urls" = own.map(|own| own.peer_ur_ls.join(",")),
        "read the data directory"
    );
}

/// Logs etcd's line for each listen URL, once the member is ready.
pub(crate) fn serving(config: &Config) {
    for url in &config.listen_peer {
        tracing::info!(address = %url, "serving peer traffic");
    }
    for url in &config.listen_metrics {
        tracing::info!(address = %url, "serving metrics");
    }
    for url in &config.listen_client {
        let how =
            if url.is_secure() { "securely" } else { "insecurely; this is strongly discouraged!" };
        tracing::info!(address = %url, "serving client traffic {how}");
    }
}

fn to_duration(ticks: Ticks) -> Duration {
    TICK * u32::try_from(ticks.0).unwrap_or(u32::MAX)
}
