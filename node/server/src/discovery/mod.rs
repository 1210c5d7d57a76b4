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

use self::drive::{Registrar, drive};
use crate::config::discovery::Discovery;
use crate::config::ids::member_id;
use crate::config::{Config, named_founders, texts};
use crate::diagnostics::waiting::Waiting;
use crate::error::{Classify, Error, ErrorKind};

/// The timeout of a request to a v2 discovery service.
const SERVICE_PATIENCE: Duration = Duration::from_secs(5);

/// Returns `config` with the discovered initial members. Waits indefinitely, and reports progress
/// to `waiting`.
pub async fn find(
    config: &Config,
    discovery: &Discovery,
    waiting: &Waiting,
) -> Result<Config, Error> {
    let (registrar, token, patience) = match discovery {
        Discovery::Domain(domain) => return records::find(config, domain).await,
        Discovery::Registry(registry) => {
            let patience = registry.client.dial_timeout + registry.client.command_timeout;
            let asked = registry::Asked::new(registry)?;
            (Registrar::Cluster(asked, &registry.token), registry.token.as_str(), patience)
        }
        Discovery::Service(service) => {
            (Registrar::Service(service), service.url(), SERVICE_PATIENCE)
        }
    };
    if !config.may_found {
        return Err(ErrorKind::Startup.with(errors::joins_by_registry(config)));
    }
    let id = member_id(&texts(&config.advertise_peer), token).to_string();
    let mut value: Vec<String> =
        config.advertise_peer.iter().map(|url| format!("{}={url}", config.name)).collect();
    value.sort_unstable();
    tracing::info!(id, "registering {} with the discovery service", value.join(","));
    let patience = u64::try_from(patience.as_millis()).unwrap_or(u64::MAX / 2);
    let machine = Registration::new(id, value.join(","), Ticks::from_millis(patience));
    let found = drive(machine, &registrar, waiting).await;
    let values = found
        .map_err(|refusal| errors::refused(config, discovery, &refusal))
        .or_kind(ErrorKind::Startup)?;
    let founders = named_founders(&values.join(","), "the discovery service")
        .map_err(|why| format!("{}: {why}; use a new token", errors::source(discovery)))
        .or_kind(ErrorKind::Startup)?;
    tracing::info!("the initial members are {}", values.join(", "));
    Ok(with_founders(config, founders, (&config.name, token)))
}

/// Returns a copy of `config` with the given initial members, own name and token.
fn with_founders(
    config: &Config,
    founders: BTreeMap<String, Vec<Url>>,
    (own, token): (&str, &str),
) -> Config {
    let (listed_as, token) = (own.to_owned(), token.to_owned());
    Config { founders, listed_as, token, ..config.clone() }
}
