//! Error messages for failed discovery, with their remedies.

use quorate_common::shell;
use quorate_core::discovery::DiscoveryError;

use super::registry::{prefix, size_key};
use crate::config::discovery::Discovery;
use crate::config::{Config, url_strings};

/// Names the discovery service, as the prefix of an error.
pub(crate) fn source(discovery: &Discovery) -> String {
    match discovery {
        Discovery::Domain(_) => "--discovery-srv".to_owned(),
        Discovery::Registry(registry) => {
            let endpoints = registry.client.endpoints.join(",");
            format!("discovery with token {} at {endpoints}", registry.token)
        }
        Discovery::Service(service) => format!("discovery at {}", service.url()),
    }
}

/// Explains why the registration failed and how to fix it.
pub(crate) fn rejected(config: &Config, discovery: &Discovery, reason: &DiscoveryError) -> String {
    let advice = match reason {
        DiscoveryError::NoSize | DiscoveryError::BadSize(_) => {
            format!(
                "if the token is correct, set the cluster size first, for example to 3: {}",
                set_size(discovery)
            )
        }
        DiscoveryError::Full(members) => {
            let (source, members, advice) =
                (source(discovery), members.join(", "), how_to_add(config));
            // The first words are etcd's.
            return format!("discovery: cluster is full: {source} lists {members}; {advice}");
        }
        DiscoveryError::SameName(..) => {
            "give each member a unique --name, and start all members with a new token".to_owned()
        }
        DiscoveryError::OtherValue(_) => {
            "start it with that name and those URLs, or start all members with a new token"
                .to_owned()
        }
        DiscoveryError::SeveralMembers(_) => "start all members with a new token".to_owned(),
        DiscoveryError::Refused(_) => match discovery {
            Discovery::Registry(registry) => format!(
                "--discovery-user needs read and write permission on the prefix {}",
                prefix(&registry.token)
            ),
            Discovery::Domain(_) | Discovery::Service(_) => {
                "no cluster was bootstrapped".to_owned()
            }
        },
    };
    format!("{}: {reason}; {advice}", source(discovery))
}

/// Explains that discovery cannot be used with `--initial-cluster-state existing`.
pub(crate) fn cannot_join(config: &Config) -> String {
    format!(
        "--initial-cluster-state is existing, but discovery can only bootstrap a new cluster: {}",
        how_to_add(config)
    )
}

fn how_to_add(config: &Config) -> String {
    format!(
        "to add this member, run quorate ctl member add {} --peer-urls={} against the cluster's \
         --endpoints, and start it with the printed --initial-cluster and \
         --initial-cluster-state instead of the discovery flags",
        shell::quote(&config.name),
        shell::quote(url_strings(&config.advertise_peer).join(","))
    )
}

fn set_size(discovery: &Discovery) -> String {
    match discovery {
        Discovery::Service(service) => {
            let url = shell::quote(format!("{}/_config/size", service.url()));
            format!("curl -X PUT {url} -d value=3")
        }
        Discovery::Registry(registry) => format!(
            "quorate ctl --endpoints={} put {} 3",
            shell::quote(registry.client.endpoints.join(",")),
            shell::quote(size_key(&registry.token))
        ),
        Discovery::Domain(_) => String::new(),
    }
}
