//! What a start says that ends because of a registry: what was asked, what came, what to do.

use quorate_core::discovery::Refusal;

use super::registry::{prefix, size_key};
use crate::config::discovery::Discovery;
use crate::config::{Config, texts};

/// Which registry was asked.
pub fn source(discovery: &Discovery) -> String {
    match discovery {
        Discovery::Domain(_) => "--discovery-srv".to_owned(),
        Discovery::Registry(registry) => {
            let endpoints = registry.client.endpoints.join(",");
            format!("discovery with token {} at {endpoints}", registry.token)
        }
        Discovery::Service(service) => format!("discovery at {}", service.url()),
    }
}

/// Why the registry is of no use for this member.
pub fn refused(config: &Config, discovery: &Discovery, why: &Refusal) -> String {
    let advice = match why {
        Refusal::NoSize | Refusal::BadSize(_) => {
            format!("if the token is right, set it first, here to 3: {}", set_size(discovery))
        }
        Refusal::Full(_) => how_to_add(config),
        Refusal::SameName(..) => {
            "give each member a --name of its own, and start all of them with a new token"
                .to_owned()
        }
        Refusal::OtherValue(_) => {
            "start it with that name and those URLs, or all members with a new \
                                   token"
                .to_owned()
        }
        Refusal::SeveralMembers(_) => "start all members with a new token".to_owned(),
        Refusal::Refused(_) => match discovery {
            Discovery::Registry(registry) => format!(
                "--discovery-user must be somebody who may read and write below {}",
                prefix(&registry.token)
            ),
            Discovery::Domain(_) | Discovery::Service(_) => "no cluster was founded".to_owned(),
        },
    };
    format!("{}: {why}; {advice}", source(discovery))
}

/// For a member that is told to join, and not whom.
pub fn joins_by_registry(config: &Config) -> String {
    format!(
        "--initial-cluster-state is existing, but discovery only finds members that found a cluster: {}",
        how_to_add(config)
    )
}

fn how_to_add(config: &Config) -> String {
    format!(
        "to add this member, run quorate ctl member add {} --peer-urls={} with --endpoints of the cluster, \
         and start it with the --initial-cluster and --initial-cluster-state that this prints, instead of \
         discovery",
        config.name,
        texts(&config.advertise_peer).join(",")
    )
}

fn set_size(discovery: &Discovery) -> String {
    match discovery {
        Discovery::Service(service) => {
            format!("curl -X PUT {}/_config/size -d value=3", service.url())
        }
        Discovery::Registry(registry) => format!(
            "quorate ctl --endpoints={} put {} 3",
            registry.client.endpoints.join(","),
            size_key(&registry.token)
        ),
        Discovery::Domain(_) => String::new(),
    }
}
