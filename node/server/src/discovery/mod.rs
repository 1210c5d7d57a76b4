//! How a member finds those with whom it founds a cluster, if `--initial-cluster` does not name them.
//!
//! ```text
//!   no data yet --+-- --discovery-srv ------- DNS (dns.rs, records.rs) ----------+--> founding members
//!                 +-- --discovery-endpoints - another cluster (registry.rs) -----+
//!                 +-- --discovery ----------- etcd's v2 API (v2_discovery.rs) --------+
//! ```
//! A member that has data asks nobody.
//!
//! Not here: the flags (`config/discovery.rs`); who is asked what, again, and for how long (core's
//! `discovery/`); the founding itself (`startup/`).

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

/// How long a service of the v2 API may take to answer.
const SERVICE_PATIENCE: Duration = Duration::from_secs(5);

/// The flags with the founding members in them. However long it takes: `waiting` says what for.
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

/// The flags as if they had named these members, this one under that name.
fn with_founders(
    config: &Config,
    founders: BTreeMap<String, Vec<Url>>,
    (own, token): (&str, &str),
) -> Config {
    let (listed_as, token) = (own.to_owned(), token.to_owned());
    Config { founders, listed_as, token, ..config.clone() }
}
