//! Discovers the initial members when `--initial-cluster` does not list them.
//!
//! ```text
//!   no data yet --+-- --discovery-srv ------- DNS (records.rs) ---------------+--> initial members
//!                 +-- --discovery-endpoints - another cluster (registry.rs) --+
//!                 +-- --discovery ----------- a v2 discovery service ---------+
//! ```
//!
//! A member that has data skips discovery. The protocol and its retries are in the core's
//! `discovery/`.

mod drive;
mod errors;
mod records;
mod registry;

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_common::url::Url;
use quorate_core::discovery::Registration;
use quorate_core::types::Ticks;

use self::drive::{DiscoveryService, drive};
use crate::config::discovery::Discovery;
use crate::config::ids::member_id;
use crate::config::{Config, parse_member_list, url_strings};
use crate::diagnostics::waiting::Waiting;
use crate::error::{Classify, Error, ErrorKind};

/// The timeout of a request to a v2 discovery service.
const V2_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns `config` with the discovered initial members. Waits indefinitely, and reports progress
/// to `waiting`.
pub(crate) async fn discover(
    config: &Config,
    discovery: &Discovery,
    waiting: &Waiting,
) -> Result<Config, Error> {
    let (registrar, token, timeout) = match discovery {
        Discovery::Domain(domain) => return records::discover(config, domain).await,
        Discovery::Registry(registry) => {
            let timeout = registry.client.dial_timeout + registry.client.command_timeout;
            let client = registry::RegistryClient::new(registry)?;
            (DiscoveryService::V3(client, &registry.token), registry.token.as_str(), timeout)
        }
        Discovery::Service(service) => (DiscoveryService::V2(service), service.url(), V2_TIMEOUT),
    };
    if !config.may_found {
        return Err(ErrorKind::Startup.with(errors::cannot_join(config)));
    }
    let id = member_id(&url_strings(&config.advertise_peer), token).to_string();
    let mut value: Vec<String> =
        config.advertise_peer.iter().map(|url| format!("{}={url}", config.name)).collect();
    value.sort_unstable();
    tracing::info!(id, "registering {} with the discovery service", value.join(","));
    let timeout = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX / 2);
    let machine = Registration::new(id, value.join(","), Ticks::from_millis(timeout));
    let found = drive(machine, &registrar, waiting).await;
    let values = found
        .map_err(|rejection| errors::rejected(config, discovery, &rejection))
        .or_kind(ErrorKind::Startup)?;
    let members = parse_member_list(&values.join(","), "the discovery service")
        .map_err(|error| format!("{}: {error}; use a new token", errors::source(discovery)))
        .or_kind(ErrorKind::Startup)?;
    tracing::info!("the initial members are {}", values.join(", "));
    Ok(with_initial_members(config, members, (&config.name, token)))
}

/// Returns a copy of `config` with the given initial members, own name and token.
fn with_initial_members(
    config: &Config,
    members: BTreeMap<String, Vec<Url>>,
    (own_name, token): (&str, &str),
) -> Config {
    let (listed_as, token) = (own_name.to_owned(), token.to_owned());
    Config { founders: members, listed_as, token, ..config.clone() }
}
