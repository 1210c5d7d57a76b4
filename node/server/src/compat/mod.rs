//! Released signatures, as adapters to the current functions.

pub mod renamed;

use std::path::Path;

use quorate_common::net::tcp::Dialer;
use quorate_common::url::Url;
use quorate_core::startup::RunningCluster;
use quorate_core::types::Ticks;
use quorate_core::version::ClusterVersion;

use crate::config::Config;
use crate::link;
use crate::migration::dry_run;
use crate::migration::unfence::unfence_with;
use crate::peer::members_request;

/// Performs a dry run of the migration from etcd, and returns its report.
pub async fn check_migration(config: &Config) -> Result<String, String> {
    dry_run::check(config).await.map_err(|error| error.to_string())
}

/// Requests the membership and the cluster version from the peer at `url`.
pub async fn fetch_members(
    url: &Url,
    dialer: &Dialer,
) -> Result<(RunningCluster, ClusterVersion), String> {
    let dialer = link::Dialer { tcp: dialer.clone(), election_timeout: Ticks::from_millis(1000) };
    members_request::send(url, &dialer).await.map_err(|error| error.to_string())
}

/// [`unfence_with`] the default WAL directory, and without force.
pub fn unfence(root: &Path) -> Result<(), String> {
    unfence_with(root, None, false).map(drop)
}
